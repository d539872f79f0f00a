// The arrow of a fallback read, from a device to the region that it asks. It lies over the devices
// and the map, because the player sends this request. The link between the regions has no part in it.

import { setText, svg } from "/console/text.js";

const LABELS = { moved: "fallback read", failed: "fallback read failed" };
// Distance in pixels between the end of the line and the middle of the region. The head fills most of it.
const GAP_PX = 20;

export class FallbackArrow {
  constructor(parent) {
    const head = svg("marker", { id: "arrow-head", orient: "auto", overflow: "visible" },
      svg("path", { d: "M-.5 -2L3.5 0L-.5 2z" }));
    this.line = svg("path", { class: "request", "marker-end": "url(#arrow-head)" });
    this.origin = svg("circle", { r: 6 });
    this.label = svg("text", { "text-anchor": "middle" });
    this.svg = svg("svg", { id: "fallback-read", "aria-hidden": "true" }, head, this.line, this.origin, this.label);
    parent.append(this.svg);
    new ResizeObserver(() => this.draw()).observe(parent);
  }

  // Shows a read that has `moved` the film or has `failed`. Any other outcome hides the arrow.
  // `device` and `region` are the elements at its ends.
  show(outcome, device, region) {
    if (!LABELS[outcome]) return this.hide();
    this.svg.dataset.outcome = outcome;
    this.ends = { device, region };
    setText(this.label, LABELS[outcome]);
    this.draw();
  }

  hide() {
    delete this.svg.dataset.outcome;
    this.ends = null;
  }

  draw() {
    if (!this.ends) return;
    const device = this.box(this.ends.device);
    const frame = this.box(this.ends.device.querySelector(".frame"));
    const region = this.box(this.ends.region);
    const target = { x: region.x + region.width / 2, y: region.y + region.height / 2 };
    const isLeftward = target.x < frame.x;
    let start, bend;
    if (target.y < frame.bottom) {
      // The map is between the devices. The arrow passes below the link and the device's own region.
      start = { x: isLeftward ? frame.left : frame.right, y: frame.y + 0.75 * frame.height };
      bend = { x: 0.35 * start.x + 0.65 * target.x, y: start.y + 0.05 * frame.height };
    } else {
      // The map is below the devices.
      start = { x: device.x + (isLeftward ? 0.3 : 0.7) * device.width, y: device.bottom + 7 };
      bend = { x: start.x, y: target.y + (isLeftward ? -0.8 : 0.8) * GAP_PX };
    }
    const share = GAP_PX / Math.hypot(bend.x - target.x, bend.y - target.y);
    const end = { x: target.x + share * (bend.x - target.x), y: target.y + share * (bend.y - target.y) };
    this.line.setAttribute("d", `M${start.x},${start.y} Q${bend.x},${bend.y} ${end.x},${end.y}`);
    this.origin.setAttribute("cx", start.x);
    this.origin.setAttribute("cy", start.y);
    this.label.setAttribute("x", 0.65 * start.x + 0.35 * target.x);
    this.label.setAttribute("y", start.y + 24);
  }

  // The box of an element, in the coordinates of the drawing.
  box(element) {
    const origin = this.svg.getBoundingClientRect();
    const { x, y, width, height } = element.getBoundingClientRect();
    return new DOMRect(x - origin.x, y - origin.y, width, height);
  }
}

// Plots the position of a title at each replica over the last minutes.

import { Chart, point } from "./chart.js";
import { formatDuration, formatPosition, html, svg } from "./text.js";

const SPAN_MAX_MS = 2 * 60_000;
const SPAN_MIN_MS = 30_000;
const CHANGES_MAX = 30;
// Room below and above the positions.
const MARGIN_MS = 5_000;
// Number of CSS classes for replicas.
const STYLES = 9;

export class Timeline {
  constructor(names) {
    this.replicas = names.map((name, index) => {
      const style = `replica-${index % STYLES}`;
      const path = svg("path", { class: style, "stroke-width": lineWidth(index, names.length) });
      return { name, style, path, points: [], dot: undefined };
    });
    this.changes = html("tbody");
    const legendItems = this.replicas.map(createLegendItem);
    const legend = html("ul", { class: "legend", "aria-label": "Replicas" }, ...legendItems);
    const headers = ["UTC", "Replica", "Position", "Event"].map((text) => html("th", { scope: "col" }, text));
    const table = html("table", {}, html("thead", {}, html("tr", {}, ...headers)), this.changes);
    this.chart = new Chart("Position at each replica over the last minutes", ...this.replicas.map(({ path }) => path));
    this.element = html("div", { class: "timeline" }, html("h3", {}, "History"), legend,
      this.chart.element,
      html("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": "Changes" }, table));
  }

  // Adds the responses of all replicas at this time.
  add(now, responses) {
    for (const replica of this.replicas) {
      const body = responses.find(({ node }) => node.name === replica.name)?.body;
      replica.points = replica.points.filter(([time]) => now - time <= SPAN_MAX_MS);
      // A replica that does not respond leaves a gap.
      replica.points.push([now, body ? body.position_ms ?? 0 : null]);
      if (body && body.dot !== replica.dot) this.addChange(now, replica, body);
    }
    this.draw(now);
  }

  addChange(now, replica, body) {
    replica.dot = body.dot;
    const position = body.dot ? formatPosition(body.position_ms) : "none";
    const event = body.dot ? [body.event, body.device].filter(Boolean).join(", ") : "erased";
    const cells = [new Date(now).toISOString().slice(11, 19), replica.name, position, event];
    this.changes.prepend(html("tr", {}, ...cells.map((text) => html("td", {}, text))));
    while (this.changes.rows.length > CHANGES_MAX) this.changes.deleteRow(-1);
  }

  draw(now) {
    const positions = this.replicas.flatMap(({ points }) => points.map(([, position]) => position));
    const known = positions.filter((position) => position !== null);
    if (!known.length) return;
    // The margins keep the line of a paused film off the axis.
    const min = Math.max(Math.min(...known) - MARGIN_MS, 0);
    const max = Math.max(...known) + MARGIN_MS;
    this.start ??= now;
    const span = Math.min(Math.max(now - this.start, SPAN_MIN_MS), SPAN_MAX_MS);
    this.chart.setLabels({ top: formatPosition(max), bottom: formatPosition(min), start: `${formatDuration(span)} ago` });
    const at = (time, position) => point((now - time) / span, (position - min) / (max - min));
    for (const { points, path } of this.replicas) {
      const isStart = (index) => index === 0 || points[index - 1][1] === null;
      const steps = points.map(([time, position], index) =>
        position === null ? "" : `${isStart(index) ? "M" : "L"}${at(time, position)}`);
      path.setAttribute("d", steps.join(""));
    }
  }
}

function createLegendItem({ name, style }) {
  const line = svg("path", { class: style, d: "M0,5H28", "stroke-width": 4 });
  const attributes = { viewBox: "0 0 28 10", class: "swatch", "aria-hidden": "true" };
  return html("li", {}, svg("svg", attributes, line), name);
}

// Lines at the back are wider, so that all stay visible if they overlap.
function lineWidth(index, count) {
  return 2 + 3 * Math.min(count - 1 - index, 4);
}

// The map: regions on an ellipse, their nodes inside, and links between them.

import { formatDuration, setText, svg } from "./text.js";

// Sizes in pixels. The map is drawn at the width of its parent, so its labels never shrink.
const SIZES = {
  // One or two regions, side by side.
  row: { height: 96, radius: 24 },
  few: { height: 210, radius: 24 },
  many: { height: 320, radius: 16 },
};
// Room for the name of a region, above or below its circle.
const NAME_HEIGHT = 22;
// With more regions, labels would overlap other links. The table below has the values.
const LABELLED_REGIONS_MAX = 4;

export class ClusterMap {
  // Calls `onLinkClick` with both regions and the state of the link.
  constructor(parent, onLinkClick) {
    this.onLinkClick = onLinkClick;
    this.svg = svg("svg", { role: "group", "aria-label": "Cluster map" });
    this.linkGroup = svg("g");
    this.regionGroup = svg("g");
    this.svg.append(this.linkGroup, this.regionGroup);
    parent.append(this.svg);
    this.parent = parent;
    // In the next frame, because a new height would notify the observer again in this one.
    const redraw = () => requestAnimationFrame(() => { if (this.overview) this.update(this.overview); });
    new ResizeObserver(redraw).observe(parent);
    this.key = "";
  }

  update(overview) {
    this.overview = overview;
    // A hidden map has no width.
    if (!this.parent.clientWidth) return;
    const regions = [...new Set(overview.nodes.map((node) => node.region))];
    const isClickable = Boolean(overview.local_cluster);
    const names = overview.nodes.map((node) => node.name);
    const key = JSON.stringify([regions, names, isClickable, this.parent.clientWidth]);
    // Rebuild only if regions, nodes or the width change, so that targets do not move before a click.
    if (key !== this.key) this.build(regions, overview.nodes, isClickable);
    this.key = key;
    for (const link of this.links) link.update(overview);
    for (const node of overview.nodes) this.updateNode(node);
  }

  build(regions, nodes, isClickable) {
    this.linkGroup.replaceChildren();
    this.regionGroup.replaceChildren();
    this.links = [];
    this.hasLabels = regions.length <= LABELLED_REGIONS_MAX;
    const size = regions.length <= 2 ? SIZES.row : this.hasLabels ? SIZES.few : SIZES.many;
    this.radius = size.radius;
    this.height = size.height;
    this.width = this.parent.clientWidth;
    this.svg.setAttribute("viewBox", `0 0 ${this.width} ${this.height}`);
    this.svg.classList.toggle("many", !this.hasLabels);
    const centres = ellipsePoints(regions.length, this.width, this.height, this.radius + NAME_HEIGHT);
    this.centres = Object.fromEntries(centres.map((centre, index) => [regions[index], centre]));
    regions.forEach((from, index) => {
      for (const to of regions.slice(index + 1)) this.links.push(this.createLink(from, to, isClickable));
    });
    for (const name of regions) this.addRegion(name, nodes.filter((node) => node.region === name));
  }

  addRegion(name, nodes) {
    const { x, y } = this.centres[name];
    const group = svg("g", { class: "region" }, svg("circle", { cx: x, cy: y, r: this.radius }));
    const labelY = y > this.height / 2 ? y + this.radius + 16 : y - this.radius - 6;
    group.append(svg("text", { class: "halo", x, y: labelY, "text-anchor": "middle" }, name));
    nodes.forEach((node, index) => {
      const angle = (2 * Math.PI * index) / nodes.length - Math.PI / 2;
      const distance = nodes.length > 1 ? this.radius * 0.52 : 0;
      const [cx, cy] = [x + distance * Math.cos(angle), y + distance * Math.sin(angle)];
      const circle = svg("circle", { cx, cy, r: this.radius / (nodes.length > 4 ? 5 : nodes.length > 1 ? 3.6 : 2.6) });
      group.append(svg("g", { class: "node", "data-node": node.name }, circle, svg("title")));
    });
    this.regionGroup.append(group);
  }

  updateNode(node) {
    const element = this.regionGroup.querySelector(`[data-node="${CSS.escape(node.name)}"]`);
    if (!element) return;
    element.dataset.state = node.state;
    setText(element.querySelector("title"), `${node.name}: ${node.state}, ${node.readiness}`);
  }

  createLink(from, to, isClickable) {
    const [a, b] = [this.centres[from], this.centres[to]];
    // Curved away from the centre, so that the links of many regions do not overlap.
    const [mx, my] = [(a.x + b.x) / 2, (a.y + b.y) / 2];
    const [cx, cy] = [mx + (mx - this.width / 2) * 0.18, my + (my - this.height / 2) * 0.18];
    const d = `M${a.x},${a.y} Q${cx},${cy} ${b.x},${b.y}`;
    const labelPosition = { x: (mx + cx) / 2, y: (my + cy) / 2 + 4, "text-anchor": "middle" };
    const label = svg("text", { class: "small halo", ...labelPosition });
    const title = svg("title");
    const role = isClickable ? "button" : "img";
    const group = svg("g", { class: "wan-link", "data-link": `${from} ${to}`, role },
      svg("path", { d, class: "hit-area" }, title), svg("path", { d }), label);
    if (isClickable) {
      group.setAttribute("tabindex", "0");
      const click = () => this.onLinkClick(from, to, group.dataset.state);
      group.addEventListener("click", click);
      group.addEventListener("keydown", (event) => {
        if (event.key === "Enter" || event.key === " ") { event.preventDefault(); click(); }
      });
    }
    this.linkGroup.append(group);
    const update = (overview) => {
      const { state, text } = linkState(overview, from, to);
      group.dataset.state = state;
      if (this.hasLabels) setText(label, text);
      setText(title, `${from} – ${to}: ${text}`);
      const action = state === "partitioned" || state === "partitioned-one-way" ? "heal" : "partition";
      const hint = isClickable ? `; press to ${action}` : "";
      group.setAttribute("aria-label", `${from} and ${to}: ${state}${hint}`);
    };
    return { update };
  }
}

// Positions on an ellipse, stretched to fill the map.
function ellipsePoints(count, width, height, margin) {
  if (count === 1) return [{ x: width / 2, y: height / 2 }];
  const start = count === 2 ? Math.PI : -Math.PI / 2;
  const points = [...Array(count).keys()].map((index) => {
    const angle = start + (2 * Math.PI * index) / count;
    return { x: Math.cos(angle), y: Math.sin(angle) };
  });
  return stretch(stretch(points, "x", margin, width - margin), "y", margin, height - margin);
}

function stretch(points, axis, from, to) {
  const values = points.map((point) => point[axis]);
  const [min, max] = [Math.min(...values), Math.max(...values)];
  if (max - min < 1e-6) return points.map((point) => ({ ...point, [axis]: (from + to) / 2 }));
  const scale = (value) => from + ((value - min) * (to - from)) / (max - min);
  return points.map((point) => ({ ...point, [axis]: scale(point[axis]) }));
}

// The state of the link between two regions, and its label.
function linkState(overview, one, other) {
  const regions = Object.fromEntries(overview.nodes.map((node) => [node.name, node.region]));
  const isBetween = (from, to) => (from === one && to === other) || (from === other && to === one);
  const conditions = overview.conditions.filter(({ from, to }) => isBetween(from, to));
  const links = overview.links.filter(({ from, to }) => isBetween(regions[from], regions[to]));
  const rtts = links.map((link) => link.rtt_ms).filter((rtt_ms) => typeof rtt_ms === "number");
  const text = rtts.length ? `RTT ${formatDuration(Math.min(...rtts))}` : "RTT unknown";
  const partitioned = conditions.filter((condition) => condition.partitioned);
  if (partitioned.length && partitioned.length === conditions.length) return { state: "partitioned", text: "partitioned" };
  if (partitioned.length) return { state: "partitioned-one-way", text: `partitioned ${partitioned[0].from} → ${partitioned[0].to}` };
  // A node knows only its own links.
  if (!links.length && !conditions.length) return { state: "unknown", text: "unknown" };
  const isDown = links.length && links.every((link) => link.state !== "up");
  if (isDown) return { state: "down", text: "disconnected" };
  const changed = conditions.filter((condition) => condition.slowed);
  const loss_percent = Math.max(0, ...changed.map((condition) => condition.loss_percent));
  if (loss_percent >= 1) return { state: "lossy", text: `${text}, ${loss_percent} % loss` };
  return { state: changed.length ? "slow" : "up", text };
}

// The frame of a chart: two axes with their labels, around a drawing that stretches to fit.

import { html, setText, svg } from "./text.js";

// Width and height of the drawing, in its own units.
const SIZE = 1_000;

export class Chart {
  // The labels are HTML. As text in the drawing, they would shrink with it on a narrow screen.
  constructor(description, ...paths) {
    this.top = html("span", { class: "top" });
    this.bottom = html("span", { class: "bottom" });
    this.start = html("span", { class: "start" });
    const drawing = svg("svg", { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: "none" }, ...paths);
    this.element = html("div", { class: "chart", role: "img", "aria-label": description },
      this.top, this.bottom, drawing, this.start, html("span", { class: "end" }, "now"));
  }

  setLabels({ top, bottom, start }) {
    setText(this.top, top);
    setText(this.bottom, bottom);
    setText(this.start, start);
  }
}

// Coordinates for a path. `age` is 0 for now and 1 for the start. `height` is 0 at the bottom and 1 at
// the top.
export function point(age, height) {
  return `${(SIZE * (1 - age)).toFixed(1)},${(SIZE * (1 - height)).toFixed(1)}`;
}

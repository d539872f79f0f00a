// A curve of one value over time, with its latest value.

import { Chart, point } from "./chart.js";
import { NO_VALUE, html, setText, svg } from "./text.js";

const SPAN_MIN_MS = 60_000;

export class Plot {
  // `format` formats values, and `top` is the minimum of the largest value on the axis. `absent`
  // replaces the chart until there is a value.
  constructor(parent, { id, title, format, top, absent }) {
    Object.assign(this, { format, top });
    this.output = html("span", { id, class: "value" }, NO_VALUE);
    this.area = svg("path", { class: "area" });
    this.curve = svg("path", { class: "curve" });
    this.chart = new Chart(`${title} over time`, this.area, this.curve);
    this.chart.element.hidden = true;
    this.note = html("p", { class: "muted" }, absent);
    this.element = html("article", { class: "plot" }, html("h3", {}, title), this.output, this.chart.element, this.note);
    parent.append(this.element);
  }

  // Draws pairs of a time and a value. A value that is `null` leaves a gap.
  draw(points, now) {
    const known = points.filter(([, value]) => value !== null);
    if (!known.length) return;
    this.chart.element.hidden = false;
    this.note.hidden = true;
    setText(this.output, this.format(known.at(-1)[1]));
    const top = roundUp(Math.max(...known.map(([, value]) => value)), this.top);
    const span = Math.max(now - points[0][0], SPAN_MIN_MS);
    this.chart.setLabels({ top: this.format(top), bottom: "0", start: `${Math.round(span / 60_000)} min ago` });
    const at = (time, value) => point((now - time) / span, value / top);
    let curve = "";
    let area = "";
    let previousTime = null;
    // The last point closes the area.
    for (const [time, value] of [...points, [now, null]]) {
      if (value === null) {
        if (previousTime !== null) area += `L${at(previousTime, 0)}Z`;
        previousTime = null;
        continue;
      }
      if (previousTime === null) {
        curve += `M${at(time, value)}`;
        area += `M${at(time, 0)}`;
      }
      // Draw a line even after a move, so that a single value shows as a dot.
      curve += `L${at(time, value)}`;
      area += `L${at(time, value)}`;
      previousTime = time;
    }
    this.curve.setAttribute("d", curve);
    this.area.setAttribute("d", area);
  }
}

// The smallest round value that is at least `value` and `top`.
function roundUp(value, top) {
  while (top < value) top *= String(top).match(/[1-9]/)[0] === "2" ? 2.5 : 2;
  return top;
}

// Creates elements and formats values.

const SVG_NAMESPACE = "http://www.w3.org/2000/svg";

// Creates an HTML element. Strings become text, not markup.
export function html(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

// Creates an SVG element.
export function svg(name, attributes = {}, ...children) {
  return fill(document.createElementNS(SVG_NAMESPACE, name), attributes, children);
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined) element.setAttribute(name, value);
  }
  element.append(...children);
  return element;
}

// Sets a text only if it differs, and keeps its node. A new node would cost selections, and two more
// events for screen readers, which drop announcements if there are too many.
export function setText(element, text) {
  if (element.textContent === text) return;
  if (element.firstChild) element.firstChild.data = text;
  else element.textContent = text;
}

// Lets screen readers speak a text after the current sentence.
export function announce(text) {
  document.getElementById("announcement").textContent = text;
}

export const NO_VALUE = "–";

export function formatNumber(value, digits = 0) {
  if (value === null || value === undefined) return NO_VALUE;
  return value.toLocaleString("en", { maximumFractionDigits: digits, minimumFractionDigits: digits });
}

// Formats a count with its noun, such as "1 node" or "2 nodes".
export function formatCount(count, noun) {
  return `${formatNumber(count)} ${noun}${count === 1 ? "" : "s"}`;
}

// Formats milliseconds in a suitable unit.
export function formatDuration(ms) {
  if (ms === null || ms === undefined) return NO_VALUE;
  if (ms < 1_000) return `${formatNumber(ms, ms < 10 && ms % 1 ? 1 : 0)} ms`;
  if (ms < 120_000) return `${formatNumber(ms / 1_000, 1)} s`;
  if (ms < 7_200_000) return `${formatNumber(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${formatNumber(ms / 3_600_000, 1)} h`;
  return `${formatNumber(Math.floor(ms / 86_400_000))} d`;
}

export function formatBytes(count) {
  if (count === null || count === undefined) return NO_VALUE;
  const units = ["B", "kB", "MB", "GB", "TB"];
  let unit = 0;
  while (count >= 1_000 && unit < units.length - 1) { count /= 1_000; unit += 1; }
  return `${formatNumber(count, unit && count < 10 ? 1 : 0)} ${units[unit]}`;
}

// Formats a playback position as players do.
export function formatPosition(ms) {
  const seconds = Math.floor(ms / 1_000);
  const pad = (value) => String(value).padStart(2, "0");
  const [hours, minutes] = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  return `${hours ? `${hours}:${pad(minutes)}` : minutes}:${pad(seconds % 60)}`;
}

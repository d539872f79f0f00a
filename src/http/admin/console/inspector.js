// Inspects a profile: titles, sessions, which one won, and each replica's answer.

import { authHeaders } from "./live.js";
import { NO_VALUE, announce, formatPosition, html } from "./text.js";
import { Timeline } from "./timeline.js";

const REQUEST_TIMEOUT_MS = 4_000;
const POLL_INTERVAL_MS = 1_000;

export class Inspector {
  constructor(form, profileInput, titleInput, parent) {
    [this.parent, this.nodes] = [parent, []];
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      if (titleInput.value) this.showTitle(profileInput.value, titleInput.value, parent);
      else this.showTitles(profileInput.value);
    });
  }

  update(overview) {
    this.nodes = overview.nodes.filter((node) => node.url);
  }

  async showTitles(profile) {
    this.parent.replaceChildren(html("p", { class: "muted" }, "loading …"));
    const responses = await this.getFromAll(`/v1/profiles/${encodeURIComponent(profile)}/history`);
    const titles = responses.flatMap(({ body }) => body?.titles ?? []);
    const contents = [...new Set(titles.map((title) => title.content))];
    const errors = responses.filter(({ error }) => error).map(({ node, error }) => `${node.name}: ${error}`);
    this.parent.replaceChildren();
    // With titles, the card of each node has its current error.
    if (errors.length && !contents.length) this.parent.append(html("p", { class: "warn" }, errors.join("; ")));
    // Without an answer, the profile may well have titles.
    if (errors.length === responses.length) return announce("Could not load titles.");
    announce(contents.length ? "Titles are listed below." : "No titles.");
    if (!contents.length) {
      const warnings = new Set(responses.flatMap(({ body }) => (body ? listWarnings(body) : [])));
      const summary = html("p", {}, `No titles for profile ${profile}${warnings.size ? " here" : ""}.`);
      return this.parent.append(summary, ...[...warnings].map((text) => html("p", { class: "warn" }, text)));
    }
    const list = html("ul", { class: "titles", "aria-label": "Titles" });
    const details = html("div");
    for (const content of contents) {
      const button = html("button", { type: "button" }, content);
      button.addEventListener("click", () => {
        for (const other of list.querySelectorAll("button")) other.setAttribute("aria-pressed", other === button);
        this.showTitle(profile, content, details);
      });
      list.append(html("li", {}, button));
    }
    this.parent.append(list);
    if (responses.some(({ body }) => body?.cursor)) {
      this.parent.append(html("p", { class: "muted" }, `These are the newest ${contents.length}. Enter a title to find another.`));
    }
    this.parent.append(details);
    list.querySelector("button").click();
  }

  // Polls a title at every node until another is selected.
  async showTitle(profile, content, parent) {
    const title = [profile, "resume-points", content].map(encodeURIComponent).join("/");
    const timeline = new Timeline();
    const replicas = html("div", { class: "replicas" });
    parent.replaceChildren(replicas, timeline.element);
    while (replicas.isConnected) {
      if (!document.hidden) {
        const responses = await this.getFromAll(`/v1/profiles/${title}?explain=true`);
        timeline.add(Date.now(), responses);
        const current = html("div", { class: "replicas" }, ...responses.map(createReplica));
        // Only after a change, because new elements lose the selected text.
        if (!current.isEqualNode(replicas)) replicas.replaceChildren(...current.children);
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
    }
  }

  getFromAll(path) {
    return Promise.all(this.nodes.map((node) => get(node, path)));
  }
}

// Shows the resume point of a replica, its warnings, and the sessions that it considered.
function createReplica({ node, body, error }) {
  const warnings = body ? listWarnings(body) : [`No response: ${error}`];
  const level = warnings.length ? "warn" : null;
  const element = html("article", { class: "replica", "data-replica": node.name, "data-level": level },
    html("h3", {}, node.name));
  if (body) element.append(...createResumePoint(body));
  if (body) element.append(...listReasons(body).map((text) => html("p", { class: "reason" }, text)));
  element.append(...warnings.map((text) => html("p", { class: "warn" }, text)));
  const sessions = body?.explanation.sessions ?? [];
  if (sessions.length) element.append(html("ul", { "aria-label": "Sessions" }, ...sessions.map(createSession)));
  return element;
}

function listWarnings({ stale, unreachable = [] }) {
  const warnings = stale ? ["Stale: other nodes have newer writes."] : [];
  for (const { region } of unreachable) {
    warnings.push(`Cannot reach ${region}, which may have a later position.`);
  }
  return warnings;
}

// What decides the answer besides the sessions.
function listReasons({ watched, plays, dismissed: isDismissed, explanation: { erased, marked, dismissed, row } }) {
  const reasons = [];
  const add = (stamp, text) => stamp && reasons.push(`${text} ${formatTime(stamp.time_ms)}.`);
  add(erased, "Erased up to");
  const howWatched = plays ? "Finished or marked as watched at" : "Marked as watched at";
  add(marked, watched ? howWatched : "Marked as unwatched at");
  add(dismissed, isDismissed ? "Removed from continue watching at" : "Played since its dismissal at");
  if (row === "hidden") reasons.push("Its player keeps it out of continue watching.");
  return reasons;
}

function createResumePoint({ position_ms, resume_position_ms, duration_ms, completed }) {
  if (position_ms === null) return [html("p", { class: "muted" }, completed ? "watched" : "no position")];
  const position = html("strong", { class: "value" }, formatPosition(resume_position_ms));
  const summary = html("p", { class: "muted" }, completed ? "watched, resumes at " : "resumes at ", position);
  if (!duration_ms) return [summary];
  return [summary, html("progress", { value: resume_position_ms, max: duration_ms, "aria-hidden": "true" })];
}

function createSession({ verdict, position, stamp }) {
  const activity = position ? `${position.device ?? "no device"}, ${position.event}` : "no position";
  return html("li", {},
    html("strong", { class: verdict === "won" ? "good" : "muted" }, verdict),
    html("span", { class: "number" }, position ? formatPosition(position.position_ms) : NO_VALUE),
    html("span", {}, activity, html("small", { class: "muted" }, formatTime(stamp.time_ms))));
}

function formatTime(ms) {
  return `${new Date(ms).toISOString().replace("T", " ").slice(0, 19)} UTC`;
}

// Returns the response of a node, or an error.
async function get(node, path) {
  if (/\/\.\.?([/?]|$)/.test(path)) return { node, error: "a browser cannot ask for the ids . and .." };
  try {
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const response = await fetch(node.url + path, { headers: authHeaders(), signal });
    const body = await response.json();
    return response.ok ? { node, body } : { node, error: body.detail ?? body.title };
  } catch (error) {
    return { node, error: error.name === "TimeoutError" ? "timed out" : "not reachable from this page" };
  }
}

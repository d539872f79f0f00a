// A device that plays the film, and reports its position to the nodes of one region.

import { Playmark } from "/sdk/playmark.js";
import { formatPosition, html, setText } from "/console/text.js";

const SEEK_S = 10;
// Longest wait for the last report of a session, and for a session of a node that does not respond.
const RESPONSE_TIMEOUT_MS = 2_000;
// Longest further wait for a slow session and its fallback read, for which the SDK allows 4 s.
const FALLBACK_READ_TIMEOUT_MS = 8_000;
// Time in which the browser pauses the film, and in which a report reaches the other region.
const [PAUSE_MS, REPLICATION_MS] = [50, 250];

let film;

// URL of the film. The page loads it once, so it plays even without a connection.
export function filmUrl() {
  film ??= fetch("/demo/film.webm").then((response) => response.blob()).then(URL.createObjectURL);
  return film;
}

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export class Player {
  // Calls `onToggle` if the viewer presses Play or Pause, `onReports` with reports that a node has
  // accepted, and `onResume` with the position at which the film resumes, after any fallback read.
  constructor(parent, name, label, { onToggle, onReports, onResume }) {
    Object.assign(this, { name, label, onReports, onResume, session: null });
    this.place = html("span", { class: "muted" });
    this.screen = html("div", { class: "screen" });
    this.notice = html("p", { class: "notice", hidden: "" });
    this.toggle = html("button", { type: "button", class: "play" });
    this.position = html("span", { class: "position" });
    this.status = html("p", { class: "status muted" });
    this.seekButtons = [-SEEK_S, SEEK_S].map((seconds) => {
      const label = `${Math.abs(seconds)} seconds ${seconds < 0 ? "back" : "forward"}`;
      const text = `${seconds < 0 ? "−" : "+"}${SEEK_S} s`;
      const button = html("button", { type: "button", "aria-label": label, disabled: "" }, text);
      button.addEventListener("click", () => { this.video.currentTime += seconds; });
      return button;
    });
    const title = label[0].toUpperCase() + label.slice(1);
    const controls = html("div", { class: "controls" }, this.toggle, ...this.seekButtons, this.position);
    const frame = html("div", { class: "frame" }, this.screen, this.notice);
    this.element = html("article", { class: "device", "data-device": name, "aria-label": title },
      html("h3", {}, title, " ", this.place), this.status, frame, controls);
    parent.append(this.element);
    this.toggle.addEventListener("click", () => onToggle(this));
    this.createVideo();
  }

  get isPlaying() {
    return Boolean(this.session) && !this.video.paused;
  }

  // The outcome of the fallback read that the film shows, if it shows one.
  get fallbackRead() {
    return this.notice.dataset.outcome;
  }

  get position_ms() {
    return this.video.currentTime * 1_000;
  }

  // Connects to the nodes of a region, for a new profile. `places` has all regions, for fallback reads.
  connect(profile, { region, city, urls }, places) {
    this.abandon();
    this.showStart();
    [this.region, this.city] = [region, city];
    setText(this.place, `in ${city}`);
    this.places = places;
    const regions = Object.fromEntries(places.map((place) => [place.region, place.urls[0]]));
    const options = { profile, device: this.name, servers: urls, regions, database: `console-${this.name}` };
    const playmark = new Playmark(options);
    this.playmark = playmark;
    // The last report of the previous profile may arrive later, or be sent by the new one's SDK.
    const connected_ms = Date.now();
    playmark.addEventListener("sent", ({ detail }) => {
      if (playmark !== this.playmark) return;
      if (this.isUnreachable) this.showStatus("reconnected");
      this.isUnreachable = false;
      this.onReports(this, detail.samples.filter((sample) => sample.taken_at_ms > connected_ms));
    });
    playmark.addEventListener("problem", ({ detail: { kind } }) => {
      this.isUnreachable = kind === "unreachable" || kind === "no-session";
      if (this.isUnreachable) this.showStatus("no response");
    });
  }

  // Shows the start of the film.
  async showStart() {
    this.screen.replaceChildren();
    const video = this.createVideo();
    delete this.element.dataset.used;
    this.showStatus("not started");
    this.hideNotice();
    const url = await filmUrl();
    if (video === this.video) video.src = url;
  }

  // Opens the film. The node knows where to resume.
  async play(content) {
    await this.close();
    const video = this.createVideo();
    const session = this.playmark.attach(video, content);
    this.session = session;
    this.element.dataset.used = "";
    delete this.element.dataset.resumedMs;
    const next = (name) => new Promise((resolve) => session.addEventListener(name, resolve, { once: true }));
    const opened = next("opened");
    const searched = next("fallback");
    const decided = opened.then(({ detail }) => detail.unreachable && searched);
    let start_ms = null;
    session.addEventListener("resume", ({ detail }) => {
      if (detail.cause === "fallback") this.showMove(start_ms ?? 0, detail.resume_position_ms);
      start_ms = detail.resume_position_ms;
      this.showStatus(`resumed at ${formatPosition(start_ms)}`);
    });
    session.addEventListener("fallback", ({ detail }) => this.showWarning(detail.unreachable));
    video.src = await filmUrl();
    await Promise.race([opened, sleep(RESPONSE_TIMEOUT_MS)]);
    if (this.session !== session) return;
    if (start_ms === null) this.showStatus("started at 0:00");
    await video.play().catch(() => this.showStatus("press Play again"));
    // The film plays already. Only the comparison waits for the fallback read.
    await Promise.race([decided, sleep(FALLBACK_READ_TIMEOUT_MS)]);
    if (this.session !== session) return;
    this.element.dataset.resumedMs = start_ms ?? 0;
    this.onResume(this, start_ms ?? 0);
  }

  showMove(from_ms, to_ms) {
    this.showNotice("moved", `Moved from ${formatPosition(from_ms)} to ${formatPosition(to_ms)}, where you stopped.`);
  }

  // Warns of the regions that neither the node nor this device can reach.
  showWarning(unreachable) {
    const places = this.places.filter((place) => unreachable.some(({ region }) => region === place.region));
    if (!places.length) return;
    const cities = places.map((place) => place.city).join(", ");
    // One region may have answered, and another not.
    if (this.fallbackRead === "moved") this.showNotice("moved", `${this.notice.textContent} Cannot reach ${cities}.`);
    else this.showNotice("failed", `Cannot reach ${cities}. You may have watched further.`);
  }

  pause() {
    this.video.pause();
  }

  // Pauses the film, and waits until the other region has the position.
  async finishReport() {
    if (!this.isPlaying) return;
    this.pause();
    await sleep(PAUSE_MS);
    await Promise.race([this.playmark.send(), sleep(RESPONSE_TIMEOUT_MS)]);
    await sleep(REPLICATION_MS);
  }

  // Closes the film. The player then reports its last position again.
  async close() {
    if (!this.session) return;
    this.abandon();
    this.showStatus("closed");
    await Promise.race([this.playmark.send(), sleep(RESPONSE_TIMEOUT_MS)]);
  }

  abandon() {
    this.video.pause();
    this.session?.detach();
    this.session = null;
    this.showState();
  }

  // Creates an element for each session, which ends with its source. The last picture of the
  // previous one stays until the new one plays.
  createVideo() {
    const attributes = { muted: "", playsinline: "", preload: "auto", "aria-hidden": "true" };
    const video = html("video", attributes);
    [video.muted, this.video] = [true, video];
    const removeOthers = () => [...this.screen.children].forEach((other) => other !== video && other.remove());
    video.addEventListener("playing", removeOthers, { once: true });
    for (const name of ["play", "pause", "ended"]) video.addEventListener(name, () => this.showState());
    for (const name of ["timeupdate", "seeked"]) {
      video.addEventListener(name, () => setText(this.position, formatPosition(this.position_ms)));
    }
    this.screen.append(video);
    setText(this.position, formatPosition(0));
    return video;
  }

  showState() {
    this.element.dataset.state = this.isPlaying ? "playing" : this.session ? "paused" : "closed";
    const action = this.isPlaying ? "Pause" : "Play";
    setText(this.toggle, action);
    this.toggle.setAttribute("aria-label", `${action} on the ${this.label}`);
    for (const button of this.seekButtons) button.disabled = !this.session;
  }

  // Shows a message on the film, as an app would. `outcome` is that of the fallback read: `moved` or
  // `failed`.
  showNotice(outcome, text) {
    this.notice.dataset.outcome = outcome;
    this.notice.hidden = false;
    setText(this.notice, text);
  }

  hideNotice() {
    delete this.notice.dataset.outcome;
    this.notice.hidden = true;
  }

  showStatus(text) {
    setText(this.status, text);
  }
}

// Shows where the film resumes with Playmark, and where it would resume with two simpler rules.

import { LastWriteWins } from "./baselines.js";
import { filmUrl } from "./players.js";
import { formatPosition, html, setText } from "/console/text.js";

// The clock of the television is wrong in one of the comparisons.
const CLOCK_OFFSETS_MS = { television: -5 * 60_000 };
// The next report can arrive before the last one has been replicated.
const TOLERANCE_S = 2;

const RULES = {
  playmark: ["Playmark", "Keeps the viewer's latest activity, whenever it arrives."],
  arrival: ["Last request wins", "A request that arrives late replaces a newer position."],
  clock: ["Device clock wins", "Each device timestamps its reports. The TV's clock is 5 min slow."],
};

const QUESTION = "Where does the film resume? Playmark, compared with two simpler rules:";

export class Answers {
  constructor(question, parent) {
    this.question = question;
    this.cards = Object.entries(RULES).map(([rule, texts]) => new Card(parent, rule, ...texts));
    this.reset();
  }

  reset() {
    this.baselines = {
      arrival: new LastWriteWins(() => Date.now()),
      clock: new LastWriteWins(({ device, taken_at_ms }) =>
        Math.min(taken_at_ms + (CLOCK_OFFSETS_MS[device] ?? 0), Date.now())),
    };
    this.held_until_ms = 0;
    setText(this.question, QUESTION);
    for (const card of this.cards) card.clear();
  }

  // Passes accepted reports to the other rules.
  accept(region, device, samples) {
    const reports = samples.filter((sample) => sample.position_ms !== undefined);
    for (const baseline of Object.values(this.baselines)) {
      for (const report of reports) baseline.accept(region, { ...report, device });
    }
  }

  replicate(one, other) {
    for (const baseline of Object.values(this.baselines)) baseline.replicate(one, other);
  }

  // Shows the answers of the regions that a player asks. `expected_ms` is the position where the viewer stopped.
  // `network` says whether the regions are connected, and whether Playmark's answer has a warning.
  show(question, regions, playmark_ms, expected_ms, network) {
    if (this.isHeld) return;
    setText(this.question, question);
    const positions = { playmark: playmark_ms };
    for (const [rule, baseline] of Object.entries(this.baselines)) positions[rule] = baseline.position_ms(regions);
    const isConnected = network.isConnected || regions.length > 1;
    for (const card of this.cards) card.show(positions[card.rule], expected_ms, { ...network, isConnected });
  }

  // Whether Playmark's answer is where the viewer stopped.
  get isRight() {
    return this.cards[0].element.dataset.level === "good";
  }

  get isHeld() {
    return Date.now() < this.held_until_ms;
  }

  // Keeps the current answers for this time.
  hold(duration_ms) {
    this.held_until_ms = Date.now() + duration_ms;
  }
}

class Card {
  constructor(parent, rule, title, description) {
    this.rule = rule;
    this.video = html("video", { muted: "", playsinline: "", preload: "auto", tabindex: "-1", "aria-hidden": "true" });
    this.position = html("span", { class: "position" });
    this.verdict = html("p", { class: "verdict" });
    this.element = html("article", { class: "answer", "data-rule": rule },
      this.video, html("h3", {}, title), this.position, this.verdict, html("p", { class: "muted" }, description));
    parent.append(this.element);
    filmUrl().then((url) => { this.video.src = url; });
  }

  clear() {
    delete this.element.dataset.level;
    setText(this.position, "–");
    setText(this.verdict, "nothing played yet");
    this.video.currentTime = 0;
  }

  show(position_ms, expected_ms, network) {
    // As displayed, in whole seconds.
    const [position_s, expected_s] = [position_ms, expected_ms].map((ms) => Math.floor(ms / 1_000));
    const { level, text } = this.compare(position_s - expected_s, network);
    this.element.dataset.level = level;
    this.element.dataset.ms = position_ms;
    setText(this.position, formatPosition(position_ms));
    setText(this.verdict, text);
    const second = Math.floor(position_ms / 1_000);
    if (Math.floor(this.video.currentTime) !== second) this.video.currentTime = second;
  }

  // Judges an answer by its distance in seconds from where the viewer stopped.
  compare(difference_s, { isConnected, hasWarning, isOver }) {
    const seconds = Math.abs(difference_s);
    if (seconds <= TOLERANCE_S) return { level: "good", text: isOver ? "✓ starts over" : "✓ where you stopped" };
    if (this.rule === "playmark") {
      if (hasWarning) return { level: "warn", text: `${seconds} s behind, with warning` };
      // A node needs some seconds to notice a partition.
      return { level: "warn", text: isConnected ? "synchronising …" : `${seconds} s behind for now` };
    }
    if (!isConnected) return { level: "warn", text: `${seconds} s behind until healed` };
    return { level: "bad", text: `✗ wrong: ${seconds} s ${difference_s < 0 ? "replayed" : "skipped"}` };
  }
}

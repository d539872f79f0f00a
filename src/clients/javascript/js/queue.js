import { monotonicNow } from "./clock.js";
import { SAVE_INTERVAL_MS } from "./database.js";
import {
  UNPLAYED,
  counts,
  isEnd,
  isEngaged,
  isGlance,
  isRestored,
  mayBeLastScene,
  sampleKey,
  timelineKey,
} from "./sample.js";

/** Maximum number of unsent samples. Playing needs only one, but each pause and seek adds one. */
const QUEUE_MAX = 4_096;
/** Maximum number of heartbeats or commands in a request. Nodes accept no more commands. */
const BATCH_MAX = 64;
/** Maximum size of a request, below a node's limit of 64 KiB. */
const BATCH_BYTES_MAX = 56 * 1_024;
/** Estimated size of a heartbeat without its token. */
const HEARTBEAT_BYTES = 320;
/** Maximum number of timelines in a request for tokens: below 64 KiB with the longest names. */
const TIMELINES_MAX = 32;
/** Maximum number of heartbeats that a session sends when its page closes. */
const BEACON_MAX = 16;

// Offline, the queue computes resume points itself. These constants repeat the rules of nodes, which
// are in docs/design/rules.md.

/** A player that runs on for less than this does not undo a mark. */
const MARK_GRACE_MS = 30_000;
/** An earlier position after an end or a mark is that of a player that has rewound. */
const REWOUND_MS = 10_000;

/**
 * Samples and commands that no node has accepted yet, in order. Unless they must not be recorded, they are also
 * in the database, as of the latest `save`. If there are more than `QUEUE_MAX`, the oldest are dropped.
 */
export class Queue {
  #samples = [];
  #unsaved = new Set(); // samples that were added, changed or removed since the latest `save`
  #saved_ms = -Infinity; // by the monotonic clock
  #database;
  #onDrop;

  constructor(database, onDrop) {
    this.#database = database;
    this.#onDrop = onDrop;
  }

  get length() {
    return this.#samples.length;
  }

  /** Adds a sample, in place of one that it continues. It may take a few seconds to reach the database. */
  add(sample) {
    const previous = this.#samples.filter((each) => each.session === sample.session).pop();
    if (previous && continues(sample, previous)) {
      // Only the first sample after a change has the state.
      if (sample.state === undefined) sample.state = previous.state;
      this.remove([previous]);
    }
    this.#samples.push(sample);
    this.#noteChanges([sample]);
    this.#dropExcess();
    if (monotonicNow() - this.#saved_ms >= SAVE_INTERVAL_MS) this.save();
  }

  /** Writes all changes to the database. */
  save() {
    if (!this.#unsaved.size) return;
    this.#database.updateSamples(this.#unsaved, this.#samples);
    this.#unsaved.clear();
    this.#saved_ms = monotonicNow();
  }

  /** Adds the samples of earlier pages. */
  restore(stored) {
    const known = new Set(this.#samples.map(sampleKey));
    for (const sample of this.#unsaved) known.add(sampleKey(sample));
    const older = stored.filter((sample) => !known.has(sampleKey(sample)));
    // The monotonic clock starts again with each page, so their readings mean nothing here.
    for (const sample of older) sample.monotonic_start_ms = null;
    older.sort((a, b) => a.taken_at_ms - b.taken_at_ms || a.seq - b.seq);
    this.#noteChanges(this.#samples); // added before the database was open
    this.#samples = [...older, ...this.#samples];
    this.#dropExcess();
    this.save();
  }

  remove(samples) {
    const removed = new Set(samples);
    this.#samples = this.#samples.filter((sample) => !removed.has(sample));
    this.#noteChanges(samples);
    // If this page's latest `playing` stays in the database, the next page only repeats it.
    if (samples.some((sample) => sample.event !== "playing" || isRestored(sample))) this.save();
  }

  /** The `heartbeats` or `commands` that have a token. */
  sendable(kind) {
    const wantsCommands = kind === "commands";
    return this.#samples.filter((sample) => sample.token && Boolean(sample.command) === wantsCommands);
  }

  /** The next batch of a kind: `heartbeats` with the token of the oldest one, or `commands`. */
  batch(kind) {
    const sendable = this.sendable(kind);
    const [first] = sendable;
    if (!first) return [];
    const { token, profile } = first;
    const fitsFirst = (sample) => (first.command ? sample.profile === profile : sample.token === token);
    const fitting = Math.floor(BATCH_BYTES_MAX / (token.length + HEARTBEAT_BYTES));
    // At least one, or a huge token would block the queue.
    const count = Math.min(BATCH_MAX, Math.max(1, fitting));
    const batch = sendable.filter(fitsFirst).slice(0, count);
    // Commands may belong to several sessions, whose `seq` cannot be compared.
    return first.command ? batch : batch.sort((a, b) => a.seq - b.seq);
  }

  /** The latest samples of a session that have a token. */
  latest(session) {
    const samples = this.sendable("heartbeats").filter((sample) => sample.session === session);
    return samples.slice(-BEACON_MAX);
  }

  /** The samples and commands of a profile, except incognito ones. */
  ofProfile(profile) {
    return this.#samples.filter((sample) => sample.profile === profile && !sample.incognito);
  }

  ofTitle(profile, content) {
    return this.ofProfile(profile).filter((sample) => sample.content === content);
  }

  /**
   * The resume point of a title, by the samples and commands that no node has accepted. Returns `null`
   * if there are none, or if they are too few to count.
   */
  position(profile, content) {
    let last = null; // the sample with the position
    let mark = null; // the latest one, if it says that the title is watched
    let completed = false;
    let watched = false;
    let dismissed = false;
    let series;
    let next;
    for (const sample of this.ofTitle(profile, content)) {
      const { command, position_ms, event } = sample;
      series = (command ?? sample).series ?? series;
      next = (command ?? sample).next ?? next;
      if (command?.dismissed !== undefined) {
        dismissed = command.dismissed;
      } else if (command) {
        watched = command.watched;
        completed = watched;
        mark = watched ? command : null;
      } else if (replaces(sample, last)) {
        if (position_ms !== last?.position_ms) dismissed = false;
        last = sample;
        const runsOn = event !== "seeked" && Math.abs(position_ms - mark?.position_ms) < MARK_GRACE_MS;
        const isRewound = position_ms < REWOUND_MS && event !== "restarted";
        completed = isEnd(sample) || (completed && (runsOn || isRewound));
        watched ||= completed;
      }
    }
    if (!last && !watched) return null;

    const { position_ms = null, duration_ms, session, device, state } = last ?? {};
    const startsOver = completed && (mark || !isEnd(last) || !mayBeLastScene(last));
    const resume_position_ms = startsOver ? 0 : (position_ms ?? 0);
    const position = { position_ms, resume_position_ms, duration_ms, session, device, state };
    return { profile, content, series, next, ...position, completed, watched, dismissed, local: true };
  }

  /** *Continue watching* by the samples and commands that no node has accepted, the latest first. */
  continueWatching(profile) {
    const titles = new Map();
    for (const content of new Set(this.#samples.map((sample) => sample.content).reverse())) {
      let point = this.position(profile, content);
      if (point?.completed && point.next && !point.dismissed) {
        const { next, series } = point;
        const unplayed = { content: next, series, ...UNPLAYED };
        point = { ...(this.position(profile, next) ?? unplayed), follows: content, local: true };
      }
      const isListed = point && !point.completed && !point.dismissed;
      if (isListed && !titles.has(point.content)) titles.set(point.content, point);
    }
    return [...titles.values()];
  }

  /** The samples and commands of a profile that have no token, grouped by timeline. */
  withoutToken(profile) {
    const timelines = new Map();
    for (const sample of this.#samples) {
      if (sample.token || sample.profile !== profile) continue;
      const key = timelineKey(sample);
      if (!timelines.has(key)) timelines.set(key, []);
      timelines.get(key).push(sample);
    }
    return [...timelines.values()].slice(0, TIMELINES_MAX);
  }

  /** Sets or clears the token of samples. */
  setToken(samples, token) {
    for (const sample of samples) sample.token = token;
    this.#noteChanges(samples);
    this.save();
  }

  #noteChanges(samples) {
    for (const sample of samples) {
      if (!sample.incognito && !sample.isUnrecorded) this.#unsaved.add(sample);
    }
  }

  #dropExcess() {
    const dropped = this.#samples.slice(0, -QUEUE_MAX);
    this.remove(dropped);
    dropped.forEach(this.#onDrop);
  }
}

/** Whether a sample makes the previous one of its session needless. */
function continues(sample, previous) {
  const isPlaying = sample.event === "playing" && previous.event === "playing";
  // Offline, several timelines have no token.
  const isSameTimeline = sample.token === previous.token && timelineKey(sample) === timelineKey(previous);
  const isAsCertain = isGlance(previous) || !isGlance(sample);
  // If the player has fallen back to 0, only the previous sample has the viewer's place, or the end.
  return isPlaying && isSameTimeline && isAsCertain && sample.position_ms >= previous.position_ms;
}

/** Whether a node would store a sample, and prefer it to an earlier one. */
function replaces(sample, earlier) {
  const carriesOn = !earlier || !counts(earlier) || earlier.position_ms <= sample.position_ms;
  return isEngaged(sample) && (counts(sample) || carriesOn);
}

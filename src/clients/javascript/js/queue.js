import { COMPLETED_SHARE, ENGAGED_MS, sampleKey, timelineKey } from "./sample.js";

/** Maximum number of unsent samples: more than an hour of playing. */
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

/** An earlier position replaces no later one, unless the viewer seeked there. */
const COUNTS_FROM_MS = 90_000;
/** A title with more than this time left is not completed. */
const CREDITS_MAX_MS = 600_000;
/** A player that runs on for less than this does not undo a mark. */
const MARK_GRACE_MS = 30_000;
/** An earlier position after an end or a mark is that of a player that has rewound. */
const REWOUND_MS = 10_000;

/**
 * Samples and commands that no node has accepted yet, in order. All except incognito ones are also
 * in the database. If there are more than `QUEUE_MAX`, the least important ones are dropped.
 */
export class Queue {
  #samples = [];
  #database;
  #onDrop;

  constructor(database, onDrop) {
    this.#database = database;
    this.#onDrop = onDrop;
  }

  get length() {
    return this.#samples.length;
  }

  add(sample) {
    this.#samples.push(sample);
    this.#store([sample]);
    this.#dropExcess();
  }

  /** Adds the samples of earlier pages. */
  restore(stored) {
    const known = new Set(this.#samples.map(sampleKey));
    const older = stored.filter((sample) => !known.has(sampleKey(sample)));
    // The monotonic clock starts again with each page, so their readings mean nothing here.
    for (const sample of older) sample.monotonic_start_ms = null;
    older.sort((a, b) => a.taken_at_ms - b.taken_at_ms || a.seq - b.seq);
    this.#store(this.#samples); // added before the database was open
    this.#samples = [...older, ...this.#samples];
    this.#dropExcess();
  }

  remove(samples) {
    const removed = new Set(samples);
    this.#samples = this.#samples.filter((sample) => !removed.has(sample));
    this.#database.deleteSamples(samples);
  }

  /** The next batch of a kind: `heartbeats` with the token of the oldest one, or `commands`. */
  batch(kind) {
    const wantsCommands = kind === "commands";
    const first = this.#samples.find((sample) => sample.token && Boolean(sample.command) === wantsCommands);
    if (!first) return [];
    const { token, profile } = first;
    const isSameKind = first.command
      ? (sample) => sample.command && sample.profile === profile
      : (sample) => !sample.command && sample.token === token;
    const fitting = Math.floor(BATCH_BYTES_MAX / (token.length + HEARTBEAT_BYTES));
    // At least one, or a huge token would block the queue.
    const count = Math.min(BATCH_MAX, Math.max(1, fitting));
    const batch = this.#samples.filter((sample) => sample.token && isSameKind(sample)).slice(0, count);
    // Commands may belong to several sessions, whose `seq` cannot be compared.
    return first.command ? batch : batch.sort((a, b) => a.seq - b.seq);
  }

  /** The latest samples of a session that have a token. */
  latest(session) {
    const isIncluded = (sample) => sample.session === session && sample.token && !sample.command;
    return this.#samples.filter(isIncluded).slice(-BEACON_MAX);
  }

  /** The samples and commands of a title, except incognito ones. */
  ofTitle(profile, content) {
    const isOfTitle = (sample) => sample.profile === profile && sample.content === content;
    return this.#samples.filter((sample) => isOfTitle(sample) && !sample.incognito);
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
      if (command?.dismissed) {
        dismissed = true;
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
    const resume_position_ms = completed ? 0 : (position_ms ?? 0);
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
        const unplayed = { content: next, series, position_ms: 0, resume_position_ms: 0, watched: false };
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
    this.#store(samples);
  }

  #store(samples) {
    this.#database.putSamples(samples.filter((sample) => !sample.incognito));
  }

  /** Drops the oldest superseded samples. If that is not enough, drops the oldest others. */
  #dropExcess() {
    const excess = this.#samples.length - QUEUE_MAX;
    if (excess <= 0) return;
    // A later sample of its session supersedes a `playing` one. But only one sample carries each new
    // state, so the last sample with a state stays too.
    const last = lastOfEachSession(this.#samples);
    const lastWithState = lastOfEachSession(this.#samples.filter((sample) => sample.state !== undefined));
    const isNeeded = (sample) => last.has(sample) || lastWithState.has(sample);
    const isSuperseded = (sample) => sample.event === "playing" && !isNeeded(sample);
    const superseded = this.#samples.filter(isSuperseded).slice(0, excess);
    const others = this.#samples.filter((sample) => !superseded.includes(sample));
    const dropped = [...superseded, ...others.slice(0, excess - superseded.length)];
    this.remove(dropped);
    dropped.forEach(this.#onDrop);
  }
}

/** Whether a node would store a sample, and prefer it to an earlier one. */
function replaces(sample, earlier) {
  const counts = (each) => each.deliberate || each.position_ms >= COUNTS_FROM_MS || isEnd(each);
  const isEngaged = sample.deliberate || sample.played_ms >= ENGAGED_MS;
  return isEngaged && (counts(sample) || !earlier || !counts(earlier));
}

/** Whether a sample has reached the credits, or else the last part of the length. */
function isEnd({ position_ms, duration_ms, credits_ms, live, event }) {
  if (live) return false;
  if (position_ms >= credits_ms) return true;
  if (credits_ms !== undefined && event !== "ended") return false;
  // Without a length, both comparisons are false.
  return position_ms >= duration_ms * COMPLETED_SHARE && duration_ms - position_ms <= CREDITS_MAX_MS;
}

/** The set of the last sample of each session. */
function lastOfEachSession(samples) {
  const bySession = new Map();
  for (const sample of samples) bySession.set(sample.session, sample);
  return new Set(bySession.values());
}

import { monotonicNow } from "./clock.js";
import { SAVE_INTERVAL_MS } from "./database.js";
import { COUNTS_FROM_MS, UNPLAYED, counts, isEnd, isEngaged, isProgress, mayBeLastScene, titleKey } from "./sample.js";

/** Number of opened titles that resume without a node. The device keeps as many that it has only seen in lists. */
const POSITIONS_MAX = 100;

/**
 * The latest position of each recent title. A title starts there if no node answers. An entry has these fields:
 *
 *   profile, content, position_ms, state
 *   time_ms   the latest event time that a node has confirmed. Unsent progress is later
 *   opened    greater for a title that the page has opened or marked more recently, and 0 if it never has
 */
export class LocalPositions {
  #entries = new Map();
  #unsaved = new Set(); // keys. Only these are written, because other tabs may know more about the rest
  #saved_ms = -Infinity; // by the monotonic clock
  #database;
  #profile;

  constructor(database, profile) {
    this.#database = database;
    this.#profile = profile;
  }

  /** The entries of the page's profile. Others are here because the page may send their samples. */
  get own() {
    return [...this.#entries.values()].filter((entry) => entry.profile === this.#profile);
  }

  /** Deletes the entries of the page's profile. */
  clear() {
    for (const entry of this.own) this.#delete(titleKey(entry));
  }

  /** The resume point of a title, if the device knows one. */
  find(title) {
    const entry = this.#entries.get(titleKey(title));
    if (!entry) return undefined;
    const { position_ms, state, time_ms } = entry;
    return { ...UNPLAYED, ...title, position_ms, resume_position_ms: position_ms, state, time_ms, local: true };
  }

  /** Stores this device's progress. As at the nodes, `undefined` keeps the state, and "" clears it. */
  remember(title, position_ms, state) {
    const known = this.#get(title);
    const changes = { position_ms: position_ms ?? known.position_ms, state: (state ?? known.state) || undefined };
    this.#set(title, changes, true);
  }

  /** Stores what a node would store of a sample. A repeated one brings no new position. */
  addSample(sample, state, isRepeated) {
    const startsOver = isEnd(sample) && !mayBeLastScene(sample);
    const known_ms = this.#get(sample).position_ms;
    const isPlace = isEngaged(sample) && (counts(sample) || (known_ms > 0 && known_ms <= sample.position_ms));
    if (isPlace && !isRepeated) this.remember(sample, startsOver ? 0 : sample.position_ms, state);
    else if (state !== undefined) this.remember(sample, undefined, state);
    const isOneOfMany = sample.event === "playing" || sample.event === "seeked";
    if (!isOneOfMany || monotonicNow() - this.#saved_ms >= SAVE_INTERVAL_MS) this.save();
  }

  /** Stores what a node says of a title, unless the device knows something later. */
  learn(title, isCurrent, isOpened) {
    const { position_ms, resume_position_ms, completed, state } = title;
    if (position_ms === null && !completed) {
      if (isCurrent) this.#delete(titleKey(title)); // a region that is cut off may just not have heard of it
      return;
    }
    // A dismissal, the previous episode or a false start can make an old position look recent.
    const isDatedByProgress = (completed || position_ms >= COUNTS_FROM_MS) && !title.dismissed && !title.follows;
    const time_ms = isCurrent || isDatedByProgress ? title.time_ms : 0;
    if (time_ms < this.#get(title).time_ms) return;
    this.#set(title, { position_ms: resume_position_ms, state, time_ms }, isOpened);
  }

  /** Gives the local position the event time of a sent sample or mark, or drops it if the viewer has erased that. */
  settle(sample, isErased) {
    const time_ms = sample.last_server_time_ms + sample.elapsed_ms;
    const isLatest = time_ms >= this.#entries.get(titleKey(sample))?.time_ms;
    if (!isLatest || !isProgress(sample)) return;
    if (isErased) this.#delete(titleKey(sample));
    else this.#set(sample, { time_ms });
  }

  /** Adds the positions of earlier pages. If loading was slow, this page may already know more. */
  restore(stored) {
    for (const entry of stored) {
      const known = this.#get(entry);
      if (!known.opened && entry.time_ms >= known.time_ms) this.#entries.set(titleKey(entry), entry);
    }
  }

  /** Drops what exceeds the limits, and writes all changes to the database. */
  save() {
    if (!this.#unsaved.size) return;
    const byValue = (a, b) => b.opened - a.opened || !a.position_ms - !b.position_ms || b.time_ms - a.time_ms;
    const entries = this.own.sort(byValue);
    // However long a list is, it evicts no title that the viewer has played or downloaded.
    for (const isListed of [false, true]) {
      const alike = entries.filter((entry) => !entry.opened === isListed);
      for (const entry of alike.slice(POSITIONS_MAX)) this.#delete(titleKey(entry));
    }
    this.#database.updatePositions(this.#unsaved, this.#entries);
    this.#unsaved.clear();
    this.#saved_ms = monotonicNow();
  }

  #get({ profile, content }) {
    const unknown = { profile, content, position_ms: 0, time_ms: 0, opened: 0 };
    return this.#entries.get(titleKey(unknown)) ?? unknown;
  }

  #set(title, changes, isOpened) {
    if (title.incognito) return;
    const entry = { ...this.#get(title), ...changes };
    if (isOpened) entry.opened = 1 + Math.max(0, ...[...this.#entries.values()].map((each) => each.opened));
    this.#entries.set(titleKey(title), entry);
    this.#unsaved.add(titleKey(title));
  }

  #delete(key) {
    if (this.#entries.delete(key)) this.#unsaved.add(key);
  }
}

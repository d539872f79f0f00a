import { monotonicNow } from "./clock.js";
import { SAVE_INTERVAL_MS } from "./database.js";
import { UNPLAYED, counts, isEnd, isEngaged, mayBeLastScene } from "./sample.js";

/** Key of the local positions in the database. */
export const POSITIONS_KEY = "positions";
/** Number of titles that resume without a node. The device forgets the oldest. */
const POSITIONS_MAX = 100;

/** The latest position of each recent title. A title starts there if no node answers. */
export class LocalPositions {
  #titles = []; // the oldest first
  #hasChanges = false; // whether any changes are not in the database yet
  #saved_ms = -Infinity; // by the monotonic clock
  #database;

  constructor(database) {
    this.#database = database;
  }

  /** The resume point of a title, or `undefined` if it starts at its beginning. */
  find(profile, content) {
    const title = this.#titles.find((each) => isSameTitle(each, { profile, content }));
    if (!title?.position_ms) return undefined;
    return { ...UNPLAYED, ...title, resume_position_ms: title.position_ms, local: true };
  }

  /** Stores where a resume point starts the title. */
  addResumePoint(title, point) {
    this.#set(title, point.resume_position_ms);
    this.save();
  }

  /** Stores the position of a sample, if it would replace the resume point at a node. */
  addSample(sample) {
    if (!isEngaged(sample) || !counts(sample)) return;
    this.#set(sample, isEnd(sample) && !mayBeLastScene(sample) ? 0 : sample.position_ms);
    const isOneOfMany = sample.event === "playing" || sample.event === "seeked";
    if (!isOneOfMany || monotonicNow() - this.#saved_ms >= SAVE_INTERVAL_MS) this.save();
  }

  /** Adds the positions of earlier pages. */
  restore(stored) {
    const older = stored.filter((title) => !this.#titles.some((each) => isSameTitle(each, title)));
    this.#titles = [...older, ...this.#titles].slice(-POSITIONS_MAX);
  }

  /** Writes all changes to the database. */
  save() {
    if (!this.#hasChanges) return;
    this.#database.putValue(POSITIONS_KEY, this.#titles);
    this.#hasChanges = false;
    this.#saved_ms = monotonicNow();
  }

  #set({ profile, content, incognito }, position_ms) {
    if (incognito) return;
    const title = { profile, content, position_ms };
    const others = this.#titles.filter((each) => !isSameTitle(each, title));
    this.#titles = [...others, title].slice(-POSITIONS_MAX);
    this.#hasChanges = true;
  }
}

const isSameTitle = (a, b) => a.profile === b.profile && a.content === b.content;

// The parts of a browser that the SDK uses, for Node.js. The suite starts a client for each test, and forty
// browsers would be too heavy. tests/clients/browser runs the SDK in a real one.

import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { setImmediate as nextTask, setTimeout as sleep } from "node:timers/promises";

/** Defines the globals of a page. Returns a way to wait for its requests. */
export function installBrowser(folder) {
  globalThis.window = new EventTarget();
  globalThis.document = Object.assign(new EventTarget(), { createDocumentFragment: () => new EventTarget() });
  globalThis.indexedDB = fileDatabase(`${folder}/indexeddb.json`);

  let pending = 0;
  const realFetch = fetch;
  globalThis.fetch = async (...request) => {
    pending += 1;
    try {
      const response = await realFetch(...request);
      await response.clone().arrayBuffer(); // a request is pending until its body has arrived
      return response;
    } finally {
      pending -= 1;
    }
  };

  return {
    async requestsDone() {
      do await sleep(20);
      while (pending > 0);
      await nextTask();
    },
  };
}

/** As much of IndexedDB as the SDK needs, in a file. */
function fileDatabase(file) {
  const stores = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : {};
  const save = () => {
    writeFileSync(`${file}.new`, JSON.stringify(stores));
    renameSync(`${file}.new`, file);
  };
  const succeed = (result) => {
    const request = { result };
    setImmediate(() => request.onsuccess());
    return request;
  };
  const objectStore = (name) => ({
    get: (key) => succeed(structuredClone(stores[name][key])),
    getAll: () => succeed(structuredClone(Object.values(stores[name]))),
    put(value, key) {
      stores[name][key] = structuredClone(value);
      save();
    },
    delete(key) {
      delete stores[name][key];
      save();
    },
  });
  const database = {
    objectStoreNames: { contains: (name) => name in stores },
    createObjectStore: (name) => (stores[name] = {}),
    transaction: () => ({ objectStore }),
    close() {},
  };
  // The file has no version. Each opening upgrades it, which must not harm a current one.
  function open() {
    const request = { result: database, transaction: { objectStore } };
    setImmediate(() => {
      request.onupgradeneeded();
      setImmediate(() => request.onsuccess()); // after the requests of the upgrade
    });
    return request;
  }
  return { open };
}

/** A media element with a file, whose playhead the suite moves. */
export class Video extends EventTarget {
  currentSrc = "film.mp4";
  playbackRate = 1;
  readyState = 1; // it knows the length, and has no frame yet
  paused = true;
  seeking = false;
  ended = false;
  #time = 0; // the latest position from the suite
  #arrival_ms = 0; // when the playhead gets there
  #isMoved = false; // whether the SDK has seeked, and the suite does not know that yet

  constructor(duration) {
    super();
    this.duration = duration;
  }

  get currentTime() {
    return this.#time - Math.max(0, this.#arrival_ms - performance.now()) / 1_000;
  }

  /** Seeks. As in a browser, the events follow later. */
  set currentTime(time) {
    this.#time = time;
    this.#isMoved = true;
    this.#arrival_ms = 0;
    this.ended = false;
    this.seeking = true;
    queueMicrotask(() => {
      this.#fire("seeking");
      this.seeking = false;
      this.#fire("seeked");
    });
  }

  get position_ms() {
    return Math.round(this.currentTime * 1_000);
  }

  /** Returns the position if the SDK has seeked since the last call. */
  takeMove() {
    const position_ms = this.#isMoved ? this.position_ms : undefined;
    this.#isMoved = false;
    return position_ms;
  }

  /** Shows the first frame, and returns its position. */
  async start() {
    await nextTask(); // after the SDK's seek
    this.readyState = 4;
    this.#fire("loadeddata");
    return this.takeMove() ?? this.position_ms;
  }

  play() {
    if (!this.paused) return;
    this.paused = false;
    this.#fire("play");
  }

  /** Puts the playhead at the latest position from the suite. */
  arrive() {
    this.#arrival_ms = 0;
  }

  pause() {
    this.arrive();
    this.paused = true;
    this.#fire("pause");
  }

  /** Moves there in real time. The SDK would count only a part of each jump as playing time. */
  advance(position_ms) {
    const step_ms = position_ms - this.#time * 1_000;
    this.#arrival_ms = step_ms <= 10_000 ? performance.now() + step_ms : 0;
    this.#time = position_ms / 1_000;
    this.play();
    this.#fire("timeupdate");
  }

  seek(position_ms) {
    this.currentTime = position_ms / 1_000;
    this.#isMoved = false;
  }

  end(position_ms) {
    this.advance(position_ms);
    this.ended = true;
    this.pause();
    this.#fire("ended");
  }

  unload() {
    this.#time = 0;
    this.readyState = 0;
    this.#fire("emptied");
  }

  #fire(name) {
    this.dispatchEvent(new Event(name));
  }
}

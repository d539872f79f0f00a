import { sampleKey, titleKey } from "./sample.js";

/** Time between two writes while a title plays, because televisions have the database in flash memory. */
export const SAVE_INTERVAL_MS = 5_000;
/** To change what is stored, increase this and convert the old data in `upgrade`. */
const SCHEMA_VERSION = 4;

const STORES = ["samples", "positions", "device"];

/** Stores samples, local positions and device data in IndexedDB, if the browser has it. */
export class Database {
  #connection = null;

  async open(name) {
    const opening = indexedDB.open(name, SCHEMA_VERSION);
    opening.onupgradeneeded = () => upgrade(opening);
    const connection = await resultOf(opening);
    // An open connection would block the upgrade by a newer SDK in another tab.
    connection.onversionchange = () => connection.close();
    this.#connection = connection;
  }

  /** Returns all stored `samples` and `positions`, and the `values` of these keys by key. */
  async read(keys) {
    const transaction = this.#connection.transaction(STORES);
    // All requests start before the first `await`, during which the transaction may end.
    const readAll = (store) => resultOf(transaction.objectStore(store).getAll());
    const reads = [readAll("samples"), readAll("positions")];
    const values = new Map();
    const valueReads = keys.map(async (key) => {
      values.set(key, await resultOf(transaction.objectStore("device").get(key)));
    });
    commit(transaction);
    const [samples, positions] = await Promise.all([...reads, ...valueReads]);
    return { samples, positions, values };
  }

  /** Closes the database, once the writes so far are done. */
  close() {
    this.#connection?.close();
    this.#connection = null;
  }

  /** Stores each changed sample that is in `queued`, and deletes the others, in one transaction. */
  updateSamples(changed, queued) {
    this.#write("samples", (store) => {
      for (const sample of changed) {
        if (queued.includes(sample)) store.put(sample, sampleKey(sample));
        else store.delete(sampleKey(sample));
      }
    });
  }

  /** Stores the entry of each changed key, or deletes it if there is none, in one transaction. */
  updatePositions(keys, entries) {
    this.#write("positions", (store) => {
      for (const key of keys) {
        if (entries.has(key)) store.put(entries.get(key), key);
        else store.delete(key);
      }
    });
  }

  /** Stores a value, or deletes it if it is `undefined`. */
  putValue(key, value) {
    this.#write("device", (store) => (value === undefined ? store.delete(key) : store.put(value, key)));
  }

  /** Starts a write, and does not wait for it. The queue in memory does not depend on its success. */
  #write(storeName, change) {
    if (!this.#connection) return;
    try {
      const transaction = this.#connection.transaction(storeName, "readwrite");
      change(transaction.objectStore(storeName));
      commit(transaction);
    } catch {
      this.#connection = null; // closed by the browser: continue in memory
    }
  }
}

/** Creates the missing stores, and converts the data of earlier schemas. The browser applies all of it or nothing. */
function upgrade({ result: database, transaction }) {
  for (const store of STORES) {
    if (!database.objectStoreNames.contains(store)) database.createObjectStore(store);
  }
  // Schema 3 has all positions in one value, the oldest first.
  const device = transaction.objectStore("device");
  const request = device.get("positions");
  request.onsuccess = () => {
    request.result?.forEach((title, index) => {
      transaction.objectStore("positions").put({ ...title, time_ms: 0, opened: index + 1 }, titleKey(title));
    });
    device.delete("positions");
  };
}

/**
 * Lets a transaction end without any further event of this page. Otherwise, WebKit keeps it open while the page is
 * in the back/forward cache, which blocks the database for the next page.
 */
function commit(transaction) {
  transaction.commit?.(); // Chromium has it from version 76
}

function resultOf(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

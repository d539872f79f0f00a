/** An `EventTarget`. Browsers before 2018 cannot extend theirs, but any node of a document is one. */
export class Emitter {
  // A server that renders the page has no document, and needs no events.
  #target = typeof document === "undefined" ? null : document.createDocumentFragment();

  addEventListener(...parameters) {
    this.#target?.addEventListener(...parameters);
  }

  removeEventListener(...parameters) {
    this.#target?.removeEventListener(...parameters);
  }

  /** Returns `false` if a listener prevented the default action. */
  dispatchEvent(event) {
    return this.#target?.dispatchEvent(event) ?? true;
  }
}

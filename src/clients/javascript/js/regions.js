import { Backoff } from "./backoff.js";
import { monotonicNow } from "./clock.js";
import { REQUEST_TIMEOUT_MS, postOnce } from "./nodes.js";

/** The address of a region. The device often still reaches a region that its nearest node cannot reach. */
export class Region {
  #backoff = new Backoff(); // shared by all titles, so that a failing region is asked less often
  #isFailing = false;
  #due_ms = 0; // monotonic time before which it gets no request

  /** A server may be in any region, and has no `name`. */
  constructor(url, name) {
    this.url = url;
    this.name = name;
  }

  /** The time until the region may be asked again. */
  get wait_ms() {
    return this.#due_ms - monotonicNow();
  }

  /** Requests a session. Returns `null` after a failure, or if the region must not be asked yet. */
  async ask(request, headers) {
    if (this.wait_ms > 0) return null;
    // A failing region gets one request at a time.
    if (this.#isFailing) this.#due_ms = monotonicNow() + REQUEST_TIMEOUT_MS;
    const response = await postOnce(this.url, "/v1/sessions", { body: request, headers, field: "token" });
    this.#isFailing = response.status !== 201 && response.status !== 410;
    if (this.#isFailing) {
      this.#due_ms = monotonicNow() + this.#backoff.next(response.retry_after_ms);
      return null;
    }
    this.#due_ms = 0;
    this.#backoff.reset();
    return response;
  }
}

import { monotonicNow } from "./clock.js";
import { Loop } from "./loop.js";
import { isTransient } from "./nodes.js";

/** Time after which a title starts at its local position, if no node has answered. */
const WAIT_MS = 2_000;
/** After playing this long, the viewer evidently wants to stay here. Regions are asked as long. */
const QUESTION_MS = 60_000;
/** Maximum number of open questions. Beyond it, the oldest closes. */
const QUESTIONS_MAX = 64;

/**
 * Asks for the resume point of a title, by requesting a session. This is the only way in which the SDK
 * learns of another device's position: at the start, after a pause, and after sleep.
 *
 * A question goes to the nearest node until that node answers, and then to the regions that the
 * node cannot reach, until they have all answered. It closes after that, or once the viewer has
 * chosen a position or kept watching.
 */
export class Question {
  #context;
  #outbox;
  #request;
  #handlers;
  #loop;
  #timer; // of `onSlow`
  #first = null; // the response of the nearest node
  #unreachable = []; // the regions that have not answered
  #silent = []; // the addresses that are still to be asked
  #hasAskedRegions = false;
  #played_ms = null; // of the first sample since the question, or since the latest move
  isOpen = true;

  /**
   * `request` is the body of the request for a session. `handlers` has these functions:
   *
   * - `onAnswer(response)`, for the first answer, and then for the latest of the regions' answers.
   * - `onFailure(response, maySucceedLater)`, if the nodes fail or refuse.
   * - `onSlow()`, if there is no answer after `WAIT_MS`.
   * - `onRegions(unreachable)`, after the first attempt to ask the regions, and after each later answer.
   *
   * A request that is under way still calls the first two after `close`, because the session needs a token.
   */
  constructor(context, outbox, request, handlers) {
    this.#context = context;
    this.#outbox = outbox;
    this.#request = request;
    this.#handlers = handlers;
    const onError = (error) => context.emit("problem", { kind: "internal", detail: String(error) });
    this.#loop = new Loop(() => this.#attempt(), onError);
    this.#timer = setTimeout(() => this.isWaiting && handlers.onSlow(), WAIT_MS);
    context.questions.add(this);
    if (context.questions.size > QUESTIONS_MAX) [...context.questions][0].close();
    this.#loop.run();
  }

  /** Whether it waits for its first answer. */
  get isWaiting() {
    return this.isOpen && !this.#first;
  }

  /** Closes the question once the viewer has kept watching. `played_ms` is the session's total. */
  notePlayed(played_ms) {
    this.#played_ms ??= played_ms;
    if (played_ms - this.#played_ms >= QUESTION_MS) this.close();
  }

  /** An answer has moved the film, so the viewer has yet to stay there. */
  noteMove() {
    this.#played_ms = null;
  }

  /** Asks the nodes now, unless one has answered. */
  async retry() {
    if (this.isWaiting) await this.#loop.run();
  }

  close() {
    this.isOpen = false;
    this.#loop.stop();
    clearTimeout(this.#timer);
    this.#context.questions.delete(this);
  }

  async #attempt() {
    if (!this.#first) await this.#askNode();
    if (this.#first && this.isOpen) await this.#askRegions();
  }

  async #askNode() {
    const response = await this.#outbox.openSession(this.#request);
    const { status, body, wait_ms } = response;
    if (status === 201) {
      this.#first = response;
      this.#unreachable = body.unreachable ?? [];
      // Only an address of the page ever gets the credential.
      this.#silent = this.#context.regions.filter(({ name, url }) =>
        name ? this.#unreachable.some(({ region }) => region === name) : url !== response.server,
      );
      this.#handlers.onAnswer(response);
      if (!this.#unreachable.length) this.close();
      return;
    }
    // The credential may be renewed, or a node may learn of its key.
    const maySucceedLater = isTransient(status) || status === 401;
    this.#handlers.onFailure(response, maySucceedLater);
    // Back off even after a refusal. Otherwise, a call to `retry` during the request would repeat
    // it immediately.
    this.#loop.retry(wait_ms);
    if (!maySucceedLater) this.close();
  }

  async #askRegions() {
    const attempts = this.#silent.map(async (region) => {
      const response = await region.ask(this.#request, this.#first.headers);
      if (!response) return null;
      this.#silent = this.#silent.filter((each) => each !== region);
      const lacks = (name) => response.body.unreachable?.some((each) => each.region === name);
      this.#unreachable = this.#unreachable.filter((each) =>
        region.name ? each.region !== region.name : lacks(each.region),
      );
      return response;
    });
    // All together, because the erasure of a slow region may beat the position of a fast one.
    const responses = (await Promise.all(attempts)).filter(Boolean);
    // After 410, the other regions may still have positions of the closed account.
    if (responses.some(({ status }) => status === 410)) this.close();
    if (!this.isOpen) return;

    const [latest] = responses.sort((a, b) => (a.body.version < b.body.version ? 1 : -1));
    const unreachable = this.#unreachable;
    if (latest) {
      // Replace the remote region's `unreachable` list, which names the nearest node's region.
      const body = { ...latest.body, unreachable: unreachable.length ? unreachable : undefined };
      this.#handlers.onAnswer({ ...latest, body, isFromRegion: true });
    }
    const waits_ms = this.#silent.map((region) => region.wait_ms);
    const wait_ms = Math.min(...waits_ms); // infinite if all have answered
    const age_ms = monotonicNow() - this.#first.start.monotonic_start_ms;
    if (age_ms + wait_ms < QUESTION_MS) this.#loop.schedule(wait_ms);
    else this.close();
    if (latest || !this.#hasAskedRegions) this.#handlers.onRegions(unreachable);
    this.#hasAskedRegions = true;
  }
}

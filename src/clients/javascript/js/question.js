import { monotonicNow } from "./clock.js";
import { Loop } from "./loop.js";
import { isTransient } from "./nodes.js";

/** Time after which a title starts at its local position, if no node has answered. */
const WAIT_MS = 2_000;
/** After playing this long, the viewer evidently wants to stay here. Regions are asked as long. */
const QUESTION_MS = 60_000;
/** Maximum number of open questions. Beyond it, the oldest closes. */
const QUESTIONS_MAX = 64;
/** Maximum number of samples that wait. Beyond it, the question closes. A minute of playing has 60. */
const WAITING_MAX = 256;

/**
 * Asks for the resume point of a title, by requesting a session. This is the only way in which the SDK
 * learns of another device's position: at the start, after a pause, and after sleep.
 *
 * A question goes to the nearest node until that node answers, and then to the regions that the
 * node cannot reach, until they have all answered. It closes after that, or once the viewer has
 * chosen a position or kept watching.
 *
 * Samples wait here for the first answer. At a node, they would replace the position that it asks for.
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
  #hasAskedRegions = false;
  #samples = []; // samples held until the first answer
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

  /** Whether samples must wait for the first answer. */
  get isWaiting() {
    return this.isOpen && !this.#first;
  }

  /** Number of samples that wait. */
  get pending() {
    return this.#samples.length;
  }

  /** The samples of a title that wait. */
  heldSamples(content) {
    return this.#request.content === content ? this.#samples : [];
  }

  /** Queues a sample. Before the first answer, it waits in memory: a later page could not tell if it is wrong. */
  addSample(sample) {
    this.#played_ms ??= sample.played_ms;
    const hasPlayedOn = sample.played_ms - this.#played_ms >= QUESTION_MS;
    if (hasPlayedOn || this.pending === WAITING_MAX) this.close();
    if (this.isWaiting) this.#samples.push(sample);
    else this.#outbox.add(sample);
  }

  /** Drops the samples that wait, because they are from a wrong place. */
  dropSamples() {
    this.#samples = [];
    this.#played_ms = null;
  }

  /** Asks the nodes now, unless one has answered. */
  async retry() {
    if (this.isWaiting) await this.#loop.run();
  }

  /** Stops asking, and queues the samples that have waited. */
  close() {
    this.isOpen = false;
    this.#loop.stop();
    clearTimeout(this.#timer);
    this.#context.questions.delete(this);
    this.#releaseSamples();
  }

  #releaseSamples() {
    for (const sample of this.#samples.splice(0)) this.#outbox.add(sample);
  }

  async #attempt() {
    if (!this.#first) await this.#askNode();
    if (this.#first && this.isOpen) await this.#askRegions();
  }

  async #askNode() {
    // Without the samples of an earlier load, the answer would be the viewer's own older position.
    const ofTitle = [...this.#context.questions].filter((each) => each.#request.content === this.#request.content);
    await ofTitle[ofTitle.indexOf(this) - 1]?.retry();

    const response = await this.#outbox.openSession(this.#request);
    const { status, body, wait_ms } = response;
    if (status === 201) {
      this.#first = response;
      this.#unreachable = body.unreachable ?? [];
      this.#handlers.onAnswer(response);
      this.#releaseSamples();
      if (!this.#unreachable.length) this.close();
      return;
    }
    const canGetCredential = typeof this.#context.credential === "function";
    const maySucceedLater = isTransient(status) || (status === 401 && canGetCredential);
    this.#handlers.onFailure(response, maySucceedLater);
    // Back off even after a refusal. Otherwise, a call to `retry` during the request would repeat
    // it immediately.
    this.#loop.retry(wait_ms);
    if (!maySucceedLater) this.close();
  }

  async #askRegions() {
    // Only an address of the page ever gets the credential.
    const isSilent = ({ name }) => this.#unreachable.some(({ region }) => region === name);
    const attempts = this.#context.regions.filter(isSilent).map(async (region) => {
      const response = await region.ask(this.#request, this.#first.headers);
      if (response) this.#unreachable = this.#unreachable.filter((each) => each.region !== region.name);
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
    const waits_ms = this.#context.regions.filter(isSilent).map((region) => region.wait_ms);
    const wait_ms = Math.min(...waits_ms); // infinite if all have answered
    const age_ms = monotonicNow() - this.#first.start.monotonic_start_ms;
    if (age_ms + wait_ms < QUESTION_MS) this.#loop.schedule(wait_ms);
    else this.close();
    if (latest || !this.#hasAskedRegions) this.#handlers.onRegions(unreachable);
    this.#hasAskedRegions = true;
  }
}

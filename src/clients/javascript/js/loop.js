import { Backoff } from "./backoff.js";

/** Repeats a step that sends a request, never twice at a time. Runs on demand, or when its timer fires. */
export class Loop {
  #step;
  #onError;
  #running = null; // promise of the current run
  #timer = null; // of the next run
  #isWantedAgain = false; // whether a caller has added work during the current step
  #hasFailed = false; // whether the current step has scheduled a retry
  #isStopped = false;
  backoff = new Backoff();

  /** `step` returns a promise of whether to continue. */
  constructor(step, onError) {
    this.#step = step;
    this.#onError = onError;
  }

  /** Runs now, unless it is running. Returns the promise of the run's end. */
  run() {
    this.#isWantedAgain = true;
    this.#running ??= this.#runSteps();
    return this.#running;
  }

  /** Schedules a run, unless one is scheduled. */
  schedule(delay_ms) {
    if (this.#isStopped) return;
    this.#timer ??= setTimeout(() => {
      this.#timer = null;
      // On a slow network, a run that each timer prolongs would never end for those who await it.
      if (this.#running) this.#running.then(() => this.schedule(0));
      else this.run();
    }, delay_ms);
  }

  /** Schedules a run in place of the scheduled one. */
  reschedule(delay_ms) {
    this.#cancel();
    this.schedule(delay_ms);
  }

  /** Schedules a run after a failure, but not before `wait_ms` has passed. */
  retry(wait_ms) {
    // Work that was added during the failed step has scheduled a run, which would skip the backoff.
    if (!this.#hasFailed) this.#cancel();
    this.#hasFailed = true;
    this.schedule(this.backoff.next(wait_ms));
  }

  /** Schedules no more runs. */
  stop() {
    this.#isStopped = true;
    this.#cancel();
  }

  #cancel() {
    clearTimeout(this.#timer);
    this.#timer = null;
  }

  async #runSteps() {
    // Lets the caller finish first. If a page adds commands in a loop, one request then has them all.
    await Promise.resolve();
    this.#cancel();
    try {
      let shouldContinue = true;
      while (shouldContinue) {
        this.#isWantedAgain = false;
        this.#hasFailed = false;
        const hasMore = await this.#step();
        shouldContinue = hasMore || (this.#isWantedAgain && !this.#hasFailed);
      }
    } catch (error) {
      this.#onError(error);
      this.retry();
    }
    this.#running = null;
  }
}

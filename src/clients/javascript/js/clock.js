/** If the two clocks drift apart by more than this, the device slept or its wall clock was set. */
const CLOCK_JUMP_MS = 5_000;

/** Monotonic time. It may stop while the device sleeps. */
export const monotonicNow = () => performance.now();

/** Wall-clock time. It may be wrong by years. */
export const wallNow = () => Date.now();

/** The clock readings for a timeline that starts now. */
export const readClocks = () => ({ monotonic_start_ms: monotonicNow(), wall_start_ms: wallNow() });

/** Settles as the promise does, or fails after the timeout. Leaves no timer behind. */
export function withTimeout(promise, timeout_ms) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`no response within ${timeout_ms / 1_000} s`)), timeout_ms);
    // Chromium 53 lacks `finally`.
    Promise.resolve(promise).then(resolve, reject).then(() => clearTimeout(timer));
  });
}

/** Detects that the device slept or its clock was set: the clocks have diverged. */
export class SleepDetector {
  #difference_ms = wallNow() - monotonicNow();

  /** Whether the device has slept. Returns `true` once for each sleep. */
  hasSlept() {
    const difference_ms = wallNow() - monotonicNow();
    if (Math.abs(difference_ms - this.#difference_ms) <= CLOCK_JUMP_MS) return false;
    this.#difference_ms = difference_ms;
    return true;
  }
}

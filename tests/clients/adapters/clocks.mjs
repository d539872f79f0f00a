// The device's clocks, for the JavaScript adapters.

/** Replaces the global clocks. Returns the suite's commands that control them. */
export function installClocks(offset_ms) {
  const wall = Date.now;
  const monotonic = performance.now.bind(performance);
  let stopped_ms = null;
  let missed_ms = 0;
  Date.now = () => wall() + Number(offset_ms);
  performance.now = () => stopped_ms ?? monotonic() - missed_ms;
  return {
    clock: (changed_ms) => void (offset_ms = changed_ms),
    "clock-stops": () => void (stopped_ms = performance.now()),
    "clock-runs"() {
      missed_ms = monotonic() - stopped_ms;
      stopped_ms = null;
    },
  };
}

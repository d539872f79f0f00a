// Two simpler stores, for comparison: one position per title, and the last write wins.
//
// They get the reports that the nodes have accepted, and replicate over the same links. Their
// players make the same fallback reads as Playmark's. `cargo sim accuracy` compares the same
// rules in a simulated week.

// Reports of shorter playback replace no other session, as in Playmark.
const ENGAGED_MS = 3_000;

// Whether a report replaces the position of another session.
export const isEngaged = (report) => report.played_ms >= ENGAGED_MS || report.deliberate;

export class LastWriteWins {
  // `stampOf` returns the time by which a report is ordered.
  constructor(stampOf) {
    [this.stampOf, this.regions] = [stampOf, new Map()];
  }

  // Stores a report in the region that accepted it.
  accept(region, report) {
    const current = this.regions.get(region);
    const isIgnored = current?.session === report.session ? current.seq >= report.seq : current && !isEngaged(report);
    if (!isIgnored) this.merge(region, { ...report, stamp: this.stampOf(report) });
  }

  // Exchanges the positions of two regions.
  replicate(one, other) {
    const reports = [this.regions.get(one), this.regions.get(other)];
    for (const report of reports.filter(Boolean)) {
      this.merge(one, report);
      this.merge(other, report);
    }
  }

  merge(region, report) {
    const current = this.regions.get(region);
    if (!current || report.stamp >= current.stamp) this.regions.set(region, report);
  }

  // The answer for a player that asks these regions. The greatest stamp wins.
  position_ms(regions) {
    const reports = regions.map((region) => this.regions.get(region)).filter(Boolean);
    return reports.sort((one, other) => other.stamp - one.stamp)[0]?.position_ms ?? 0;
  }
}

//! Totals over all runs, and the report.

use std::{collections::BTreeMap, fmt::Write, fs, path::Path, time::Duration};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::{growth::Growth, positions::CONVERGENCE_MAX};

/// Maximum number of measurements kept. At the limit, every second one is dropped.
const MEASUREMENTS_MAX: usize = 256;

/// Number of measurements in the report.
const MEASUREMENTS_SHOWN: usize = 12;

/// Maximum number of differences described. Others are only counted.
const DIFFERENCES_MAX: usize = 100;

/// Totals over all runs with the same data.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(super) struct Totals {
    /// Number of runs.
    pub(super) runs: u64,
    /// Whether the last run ended after a check, so that all positions are known.
    pub(super) is_checked: bool,
    /// Duration of all runs.
    pub(super) seconds: u64,
    /// Number of phases that were checked.
    pub(super) phases: u64,
    /// Acknowledged heartbeats.
    pub(super) heartbeats: u64,
    /// Acknowledged heartbeats of the crowd.
    pub(super) crowd_heartbeats: u64,
    /// Titles that were stored before the first fault.
    pub(super) old_titles: u64,
    /// Witnesses, closed accounts and old titles that were compared at rest.
    pub(super) witnesses: u64,
    /// Those of them that were acknowledged as `replicated`.
    pub(super) replicated_witnesses: u64,
    /// Erased titles.
    pub(super) erasures: u64,
    /// Injected faults by kind.
    pub(super) faults: BTreeMap<String, u64>,
    /// Positions compared at rest.
    pub(super) positions: u64,
    /// Positions that differed from what viewers know, stores that leaked, and exits of the first node.
    pub(super) different: u64,
    /// Descriptions of the first differences.
    pub(super) differences: Vec<String>,
    /// Longest time after a repair until all nodes had all writes.
    pub(super) convergence_max_ms: u64,
    /// Number of times that this took longer than [`CONVERGENCE_MAX`].
    pub(super) late: u64,
    /// Number of periods in which viewers only played on.
    pub(super) growth_checks: u64,
    /// The stores around the last of them.
    pub(super) growths: Vec<Growth>,
    measurements: Vec<Measurement>,
}

/// Resources of each process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Measurement {
    /// Time since the start of the first run.
    pub(super) seconds: u64,
    /// Resident memory and data on disk in megabytes, by process.
    pub(super) megabytes: BTreeMap<String, (u64, u64)>,
    /// The first node's highest resident memory since the previous check, in megabytes.
    pub(super) peak_mb: u64,
}

impl Totals {
    /// Loads the totals of earlier runs. If there are none, returns empty ones.
    pub(super) fn load(file: &Path) -> Result<Self> {
        if !file.exists() {
            return Ok(Self::default());
        }
        let text = fs::read(file).with_context(|| file.display().to_string())?;
        serde_json::from_slice(&text).with_context(|| file.display().to_string())
    }

    /// Replaces the file in one step.
    pub(super) fn save(&self, file: &Path) -> Result<()> {
        crate::files::replace(file, serde_json::to_vec_pretty(self)?)
    }

    /// Counts a difference.
    pub(super) fn add_difference(&mut self, description: String) {
        self.different += 1;
        if self.differences.len() < DIFFERENCES_MAX {
            self.differences.push(description);
        }
    }

    /// Records the time that the nodes needed to converge.
    pub(super) fn add_convergence(&mut self, after: Duration) {
        let after_ms = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        self.convergence_max_ms = self.convergence_max_ms.max(after_ms);
        self.late += u64::from(after > CONVERGENCE_MAX);
    }

    /// Adds a measurement.
    pub(super) fn measure(&mut self, megabytes: BTreeMap<String, (u64, u64)>, peak_mb: u64) {
        if self.measurements.len() == MEASUREMENTS_MAX {
            let mut is_kept = false;
            self.measurements.retain(|_| {
                is_kept = !is_kept;
                is_kept
            });
        }
        self.measurements.push(Measurement { seconds: self.seconds, megabytes, peak_mb });
    }

    /// The report in Markdown.
    pub(super) fn to_markdown(&self, title: &str) -> String {
        let mut page = format!("# Soak\n\n{title}\n\n| | |\n|---|---|\n");
        let rows = [
            ("duration", format_time(self.seconds)),
            ("runs", self.runs.to_string()),
            ("heartbeats acknowledged", self.heartbeats.to_string()),
            ("heartbeats of the crowd acknowledged", self.crowd_heartbeats.to_string()),
            ("titles erased", self.erasures.to_string()),
            ("faults injected", self.faults.values().sum::<u64>().to_string()),
            ("checks of all positions", self.phases.to_string()),
            ("positions compared", self.positions.to_string()),
            ("old titles stored", self.old_titles.to_string()),
            ("witnesses, closed accounts and old titles compared", self.witnesses.to_string()),
            ("witnesses with `durability=replicated` compared", self.replicated_witnesses.to_string()),
            ("checks for growth", self.growth_checks.to_string()),
            ("**wrong positions, leaks and crashes**", format!("**{}**", self.different)),
            ("longest convergence after a repair", format!("{:.1} s", self.convergence_s())),
            ("convergences of over a minute", self.late.to_string()),
        ];
        for (name, value) in rows {
            let _ = writeln!(page, "| {name} | {value} |");
        }
        page.push_str("\n## Faults\n\n| fault | times |\n|---|---|\n");
        for (fault, count) in &self.faults {
            let _ = writeln!(page, "| {fault} | {count} |");
        }
        self.write_growths(&mut page);
        self.write_measurements(&mut page);
        if !self.differences.is_empty() {
            page.push_str("\n## Differences\n\n");
        }
        for difference in &self.differences {
            let _ = writeln!(page, "- {difference}");
        }
        page
    }

    fn write_growths(&self, page: &mut String) {
        if self.growths.is_empty() {
            return;
        }
        page.push_str(
            "\n## Growth\n\nBefore and after the last period of uninterrupted playback.\n\n\
             | node | index entries | compacted tables, kB |\n|---|---|---|\n",
        );
        for Growth { node, before, after } in &self.growths {
            let _ = writeln!(
                page,
                "| {node} | {} → {} | {} → {} |",
                before.index_entries,
                after.index_entries,
                before.table_bytes / 1_000,
                after.table_bytes / 1_000
            );
        }
    }

    fn write_measurements(&self, page: &mut String) {
        let Some(last) = self.measurements.last() else { return };
        page.push_str(
            "\n## Memory and disk\n\nResident memory / data on disk in MB, after each check.\n\n| time |",
        );
        let names: Vec<_> = last.megabytes.keys().collect();
        for name in &names {
            let _ = write!(page, " {name} |");
        }
        let _ = writeln!(page, "\n|---|{}", "---|".repeat(names.len()));
        let step = self.measurements.len().div_ceil(MEASUREMENTS_SHOWN);
        for measurement in self.measurements.iter().rev().step_by(step).rev() {
            let _ = write!(page, "| {} |", format_time(measurement.seconds));
            for name in &names {
                let (memory, disk) = measurement.megabytes.get(*name).copied().unwrap_or_default();
                let _ = write!(page, " {memory} / {disk} |");
            }
            page.push('\n');
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "a time that is shown with one digit")]
    fn convergence_s(&self) -> f64 {
        self.convergence_max_ms as f64 / 1e3
    }
}

fn format_time(seconds: u64) -> String {
    format!("{} h {:02} min", seconds / 3_600, seconds / 60 % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_shows_all_differences_and_a_few_measurements() {
        let mut totals = Totals { runs: 2, ..Totals::default() };
        for minute in 0..1_000 {
            totals.seconds = minute * 60;
            totals.measure(BTreeMap::from([("eu-1".to_owned(), (100 + minute, 7))]), 0);
        }
        totals.add_difference("ada/film: eu returned nothing".to_owned());
        assert!(totals.measurements.len() <= MEASUREMENTS_MAX);
        let page = totals.to_markdown("Three regions.");
        assert!(page.contains("| **wrong positions, leaks and crashes** | **1** |"), "{page}");
        assert!(page.contains("- ada/film: eu returned nothing"), "{page}");
        assert!(page.contains("| 16 h 39 min | 1099 / 7 |"), "{page}");
        let rows = page.lines().filter(|line| line.ends_with("/ 7 |")).count();
        assert!((MEASUREMENTS_SHOWN / 2..=MEASUREMENTS_SHOWN).contains(&rows), "{page}");
    }
}

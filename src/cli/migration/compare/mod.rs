//! `playmark compare`: finds what viewers would notice after a switch from another store.
//!
//! The command compares three answers for each title: what the file says, what Playmark's rules
//! make of the file, and what the node answers. If the node agrees with the file, viewers notice
//! nothing. If it agrees only with the rules, the difference is intended. Anything else fails the
//! comparison.

mod answers;
mod selection;
mod viewer;

use std::{collections::BTreeMap, iter, path::PathBuf};

use anyhow::anyhow;
use clap::Args;
use playmark_core::crdt::WallTime;
use playmark_util::{clock::Clock, plural::counted};

use self::{
    answers::Answers,
    selection::{Selection, confidence_interval},
    viewer::{Finding, Intended, Scope, compare_viewer},
};
use super::{
    CONCURRENT_REQUESTS,
    input::Source,
    rows::{RowOptions, Rows},
    survey::Examples,
    times::parse_time,
};
use crate::{
    Failure,
    client::{Client, OneNode},
    output::print_line,
    parallel::run_parallel,
    progress::progress_bar,
};

/// Maximum number of differences that are printed.
const EXAMPLES_MAX: usize = 10;

/// Flags of `playmark compare`.
#[derive(Args, Debug)]
pub(crate) struct CompareFlags {
    /// The other store's export, in any format `playmark import` accepts. Use `-` for stdin.
    file: PathBuf,
    /// Minimum number of viewers to compare. Larger files are sampled at random.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    viewers: u32,
    /// When the export began, such as 2026-12-01T03:00:00Z. Titles played since then are counted
    /// separately.
    #[arg(long, value_name = "TIME", value_parser = |text: &str| parse_time(&text.into(), None, None))]
    exported_at: Option<WallTime>,
    /// Ignore a viewer's titles that are missing from the file.
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    options: RowOptions,
    #[command(flatten)]
    node: OneNode,
}

/// The findings of all viewers.
#[derive(Default)]
struct Report {
    different_viewers: usize,
    differences: usize,
    examples: Vec<String>,
    intended: BTreeMap<Intended, Examples>,
}

/// Compares a file with a node. Fails if a viewer would notice a difference, or a row cannot be compared.
pub(crate) fn run(flags: &CompareFlags) -> Result<(), Failure> {
    let node = flags.node.connect()?;
    let file = flags.file.display();
    let unusable = |error: anyhow::Error| Failure::Usage(error.context(file.to_string()));
    let mut source = Source::open(&flags.file).map_err(unusable)?;
    let mut rows = Rows::open(&mut source, "bytes read", &flags.options).map_err(unusable)?;
    let mut selection = Selection::new();
    for row in &mut rows {
        if let Ok(parsed) = row?.parsed {
            selection.add(&parsed.row.title.profile, parsed.json, flags.viewers as usize)?;
        }
    }
    rows.print_warnings();
    // An import that misread the file in the same way would agree with it.
    rows.check()?;
    let invalid = &rows.survey.invalid;
    let mut failures = Vec::new();
    if invalid.count > 0 {
        let invalid_rows = counted(invalid.count, "invalid row", "invalid rows");
        failures.push(format!("{invalid_rows} cannot be compared, the first on {}", invalid.first));
    } else if selection.profiles.is_empty() {
        failures.push(format!("{file} has no rows"));
    }
    // An import only warns if few positions suggest this.
    if rows.survey.unit_doubt().is_some() {
        failures.push("the positions may be in the wrong unit".to_owned());
    }
    let scope = Scope { now: Clock::wall(), exported_at: flags.exported_at, is_partial: flags.partial };
    // Ends the progress bar of the file.
    drop(rows);

    let viewers = selection.profiles.len();
    let compared = counted(viewers, "viewer", "viewers");
    let report = Report::collect(&node, &mut selection, scope)?;
    let mut interval = String::new();
    if selection.zero_bits > 0 {
        let share = 1_u64 << selection.zero_bits;
        print_line(format_args!("{file}: compared a sample of {compared}, one in {share}"))?;
        interval = confidence_interval(report.different_viewers, viewers);
    }
    report.print()?;
    let Report { different_viewers, differences, .. } = report;
    if different_viewers > 0 {
        let differences = counted(differences, "difference", "differences");
        failures.push(format!(
            "{different_viewers} of {compared} would notice {differences} from {file}{interval}"
        ));
    }
    if !failures.is_empty() {
        return Err(anyhow!(failures.join("; ")).into());
    }
    let exception = if report.intended.is_empty() { "" } else { " beyond the intended ones" };
    let all = if viewers == 1 { "the only viewer".to_owned() } else { format!("all {compared}") };
    Ok(print_line(format_args!("{file}: {all} would notice no difference{exception}{interval}"))?)
}

impl Report {
    fn collect(node: &Client, selection: &mut Selection, scope: Scope) -> anyhow::Result<Self> {
        let mut report = Self::default();
        let bar = progress_bar(selection.profiles.len() as u64, "viewers compared");
        while !selection.profiles.is_empty() {
            let group = iter::from_fn(|| selection.pop().transpose()).take(CONCURRENT_REQUESTS);
            let group: Vec<_> = group.collect::<anyhow::Result<_>>()?;
            let results = run_parallel(&group, |(profile, rows)| {
                let answers = Answers::read(node, profile, rows, scope.now)?;
                anyhow::Ok(compare_viewer(profile, rows, &answers, scope))
            });
            for findings in results {
                report.add(findings?);
            }
            bar.inc(group.len() as u64);
        }
        Ok(report)
    }

    fn add(&mut self, findings: Vec<Finding>) {
        let before = self.differences;
        for Finding { intended, text } in findings {
            if let Some(kind) = intended {
                self.intended.entry(kind).or_default().add(|| text);
                continue;
            }
            self.differences += 1;
            if self.examples.len() < EXAMPLES_MAX {
                self.examples.push(text);
            }
        }
        self.different_viewers += usize::from(self.differences > before);
    }

    fn print(&self) -> anyhow::Result<()> {
        for (kind, Examples { count, first }) in &self.intended {
            print_line(format_args!("intended: {}, such as {first}", kind.describe(*count)))?;
        }
        for example in &self.examples {
            print_line(example)?;
        }
        Ok(())
    }
}

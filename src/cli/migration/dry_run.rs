//! `playmark import --dry-run`: shows how a file is understood, without a node.

use std::path::Path;

use anyhow::{bail, ensure};
use playmark_core::{
    crdt::{TitleId, WallTime},
    playback::{Policy, RowStatus, TitleState},
};
use playmark_util::plural::counted;

use super::{
    columns::{Field, Meaning},
    quoting::quote_name,
    rows::{Parsed, RowOptions, Rows},
    survey::Examples,
    values::format_position,
};
use crate::output::{format_time, print_line};

/// What an empty node would have after the import.
///
/// To need constant memory, it joins only those rows of a title that follow each other.
#[derive(Default)]
struct Totals {
    times: Range<WallTime>,
    positions: Range<u64>,
    durations: Range<u64>,
    titles: usize,
    watched: usize,
    /// Titles with a position to continue at. Continue watching lists at most one per series.
    in_progress: usize,
    /// Finished titles that offer their next one.
    with_next: usize,
    dismissed: usize,
}

/// The least and the greatest value, if there is any.
#[derive(Default)]
struct Range<T>(Option<(T, T)>);

/// Reads all rows, and prints what they say. Fails if an import would stop, or reject one.
pub(super) fn run(file: &Path, mut rows: Rows<'_>, options: &RowOptions) -> anyhow::Result<()> {
    let totals = Totals::read(&mut rows)?;
    print_line(format_args!("{}: {}. Nothing will be stored", file.display(), rows.format()))?;
    let mut columns: Vec<_> = rows.survey.columns.iter().collect();
    columns.sort_by_key(|(_, meaning)| meaning.field);
    for (column, &Meaning { field, unit }) in columns {
        let unit = match unit.or(options.unit) {
            _ if !matches!(field, Field::Position | Field::Duration | Field::Credits) => String::new(),
            Some(unit) => format!(", in {}", unit.name()),
            None => ", as h:mm:ss".to_owned(),
        };
        print_item(field.name(), &format!("column {}{unit}", quote_name(column)))?;
    }
    print_line("")?;
    let valid = rows.survey.valid;
    let Examples { count, first } = &rows.survey.invalid;
    print_item("rows", &format!("{valid} valid, {count} invalid"))?;
    totals.print()?;
    rows.print_warnings();
    rows.check()?;
    if *count > 0 {
        let rows_are = counted(count + valid, "row is", "rows are");
        bail!("{count} of {rows_are} invalid, the first on {first}");
    }
    ensure!(valid > 0, "the file has no rows");
    Ok(())
}

impl Totals {
    fn read(rows: &mut Rows<'_>) -> anyhow::Result<Self> {
        let completed_percent = Policy::default().completed_percent;
        let mut totals = Self::default();
        let mut id: Option<TitleId> = None;
        let mut title = TitleState::default();
        for row in rows {
            let Ok(Parsed { row: parsed, .. }) = row?.parsed else { continue };
            totals.times.add(parsed.time);
            if parsed.title.is_profile_entry() {
                continue;
            }
            if id.as_ref() != Some(&parsed.title) {
                totals.add_title(&std::mem::take(&mut title));
            }
            title.apply(&parsed.to_writes(completed_percent));
            id = Some(parsed.title);
        }
        totals.add_title(&title);
        Ok(totals)
    }

    fn add_title(&mut self, title: &TitleState) {
        let point = title.resume();
        if point.latest.is_none() {
            return;
        }
        for position in point.positions() {
            self.positions.add(position.sample.position_ms);
            if let Some(duration_ms) = position.sample.duration_ms {
                self.durations.add(duration_ms);
            }
        }
        self.titles += 1;
        self.watched += usize::from(point.watched);
        self.in_progress += usize::from(RowStatus::from_resume_point(&point) == RowStatus::Shown);
        self.with_next += usize::from(point.completed && point.next.is_some() && !point.is_dismissed());
        self.dismissed += usize::from(point.is_dismissed());
    }

    fn print(&self) -> anyhow::Result<()> {
        let Self { titles, watched, in_progress, with_next, dismissed, .. } = self;
        print_item("times", &self.times.format(format_time))?;
        print_item("positions", &self.positions.format(format_position))?;
        print_item("durations", &self.durations.format(format_position))?;
        let offers = counted(with_next, "offers its next title", "offer their next title");
        print_item(
            "titles",
            &format!(
                "{titles}: {watched} watched, {in_progress} in progress, {offers}, {dismissed} dismissed"
            ),
        )
    }
}

impl<T: Copy + Ord> Range<T> {
    fn add(&mut self, value: T) {
        let (least, greatest) = self.0.unwrap_or((value, value));
        self.0 = Some((least.min(value), greatest.max(value)));
    }

    fn format(&self, format: fn(T) -> String) -> String {
        self.0.map_or("none".to_owned(), |(least, greatest)| {
            format!("{} to {}", format(least), format(greatest))
        })
    }
}

fn print_item(name: &str, text: &str) -> anyhow::Result<()> {
    print_line(format_args!("  {name:<10} {text}"))
}

//! The tables and the chart of docs/evidence/comparison.md.

use std::{fs, time::Duration};

use anyhow::{Context, Result};
use clap::ValueEnum;
use pages::{Bar, BarChart, BarColumn, BarRow, Shade};

use super::{
    LONG_PARTITION, Load, SHORT_PARTITION,
    designs::Kind,
    trial::{Partition, Trial},
    wan::Region,
};
use crate::table::{Spread, as_f64, table, thousands};

const PAGE: &str = "docs/evidence/comparison.md";

/// Names the part of the page that has the tables.
const COMMAND: &str = "tests/bench/rivals/run --write";

/// The trials of a run.
pub(super) struct Results {
    trials: Vec<Trial>,
}

/// A column of a table.
struct Column {
    head: String,
    unit: &'static str,
    figure: Box<Figure>,
}

/// Finds a figure, unless the trial lacks it.
type Figure = dyn Fn(&Trial) -> Option<f64>;

impl Column {
    fn new(head: &str, unit: &'static str, figure: impl Fn(&Trial) -> f64 + 'static) -> Self {
        Self { head: head.to_owned(), unit, figure: Box::new(move |trial| Some(figure(trial))) }
    }

    fn of_partition(head: &str, unit: &'static str, length: Duration, figure: fn(&Partition) -> f64) -> Self {
        let find = move |trial: &Trial| {
            trial.partitions.iter().find(|partition| partition.seconds == length.as_secs()).map(figure)
        };
        Self { head: head.to_owned(), unit, figure: Box::new(find) }
    }

    fn cpu_time() -> Self {
        Self::new("CPU time per heartbeat", " µs", |trial| trial.costs.cpu_us)
    }

    fn bytes() -> Self {
        Self::new("WAN bytes per heartbeat", "", |trial| trial.costs.bytes)
    }

    fn memory() -> Self {
        Self::new("memory", " MB", |trial| trial.costs.memory_mb)
    }
}

impl Results {
    pub(super) fn new(trials: Vec<Trial>) -> Self {
        Self { trials }
    }

    fn trials(&self, load: Load) -> impl Iterator<Item = &Trial> {
        self.trials.iter().filter(move |trial| trial.load == load)
    }

    /// The designs that were measured under a load.
    fn kinds(&self, load: Load) -> impl Iterator<Item = Kind> {
        let all = Kind::value_variants().iter().copied();
        all.filter(move |&kind| self.trials(load).any(|trial| trial.design == kind))
    }

    /// A figure in all rounds of a design that have it.
    fn spread(&self, load: Load, kind: Kind, figure: impl Fn(&Trial) -> Option<f64>) -> Option<Spread> {
        Spread::of(self.trials(load).filter(|trial| trial.design == kind).filter_map(figure))
    }

    /// Writes the tables into the page, and the chart beside it.
    pub(super) fn write_pages(&self) -> Result<()> {
        pages::replace_marked(PAGE, COMMAND, &self.tables())?;
        Ok(fs::write("docs/evidence/comparison.svg", self.chart().context("a figure is missing")?.draw())?)
    }

    pub(super) fn tables(&self) -> String {
        let costs = [Column::cpu_time(), Column::bytes(), Column::memory()];
        let eu = Region::Eu as usize;
        let latencies = [
            Column::new("acknowledgement in `eu`, median", " ms", move |trial| {
                trial.costs.acknowledgements[eu].p50_ms
            }),
            Column::new("p99", " ms", move |trial| trial.costs.acknowledgements[eu].p99_ms),
            Column::new("replication to `us`, median", " ms", |trial| trial.replication.p50_ms),
            Column::new("p99", " ms", |trial| trial.replication.p99_ms),
        ];
        let during = [
            Column::of_partition("heartbeats served in `eu`", " %", SHORT_PARTITION, |partition| {
                (partition.served * 1e3).round() / 10.0
            }),
            Column::of_partition(
                "time rewatched after switching regions",
                " s",
                SHORT_PARTITION,
                |partition| partition.behind_s,
            ),
        ];
        let after = [
            Column::of_partition(
                "converged after a partition of 1 min",
                " s",
                SHORT_PARTITION,
                |partition| partition.converged_s,
            ),
            Column::of_partition("… of 5 min", " s", LONG_PARTITION, |partition| partition.converged_s),
            Column::new("positions lost in a crash", "", |trial| as_f64(trial.lost as u64)),
            Column::new("positions checked", "", |trial| as_f64(trial.checked as u64)),
        ];
        [
            self.table(Load::Peak, "Resources at the evening peak", &costs),
            self.table(Load::Peak, "Latency at the evening peak", &latencies),
            self.table(Load::Light, "Resources under light load", &costs),
            self.table(Load::Light, "Latency under light load", &latencies),
            self.table(Load::Light, "While `eu` is isolated for a minute", &during),
            self.table(Load::Light, "After the partition", &after),
        ]
        .concat()
    }

    fn table(&self, load: Load, heading: &str, columns: &[Column]) -> String {
        // The long partition is optional.
        let is_measured = |column: &&Column| self.trials(load).any(|trial| (column.figure)(trial).is_some());
        let columns: Vec<_> = columns.iter().filter(is_measured).collect();
        let mut head = vec![""];
        head.extend(columns.iter().map(|column| column.head.as_str()));
        let mut rows = Vec::new();
        for kind in self.kinds(load) {
            let mut row = vec![kind.name().to_owned()];
            for Column { unit, figure, .. } in &columns {
                row.push(self.spread(load, kind, figure).map_or("–".to_owned(), |spread| cell(spread, unit)));
            }
            rows.push(row);
        }
        table(heading, &head, &rows)
    }

    /// Returns `None` if a design lacks a figure.
    fn chart(&self) -> Option<BarChart<3>> {
        let columns = [
            BarColumn { heading: "CPU time", detail: "of all servers, per heartbeat" },
            BarColumn { heading: "Bytes between regions", detail: "per heartbeat" },
            BarColumn { heading: "Memory", detail: "of all servers, without history" },
        ];
        let mut rows = Vec::new();
        for kind in self.kinds(Load::Light) {
            let bar = |column: Column| {
                let Spread { least, median, greatest } = self.spread(Load::Light, kind, column.figure)?;
                Some(Bar { value: median, range: least..=greatest, label: number(median) + column.unit })
            };
            let shade = match kind {
                Kind::Playmark => Shade::Strong,
                Kind::PlaymarkFullWindow | Kind::PlaymarkWithoutPgo => Shade::Light,
                _ => Shade::Grey,
            };
            let bars = [bar(Column::cpu_time())?, bar(Column::bytes())?, bar(Column::memory())?];
            rows.push(BarRow { name: kind.name(), shade, bars });
        }
        let viewers = thousands(as_f64(Load::Light.viewers(Region::Eu) as u64));
        Some(BarChart {
            title: format!(
                "Light load: three regions with {viewers} heartbeats per second each. Lower is better."
            ),
            columns,
            rows,
            notes: &["Measured on one machine. The lazy designs replicate a playing title every 10 s."],
        })
    }
}

/// The median, and the range unless all rounds look the same.
fn cell(spread: Spread, unit: &str) -> String {
    let [least, median, greatest] = [spread.least, spread.median, spread.greatest].map(number);
    if least == greatest {
        format!("{median}{unit}")
    } else {
        format!("{median}{unit} ({least}–{greatest})")
    }
}

/// A figure with one decimal if it is below ten and not whole.
fn number(figure: f64) -> String {
    if figure >= 9.95 || figure.fract() == 0.0 { thousands(figure) } else { format!("{figure:.1}") }
}

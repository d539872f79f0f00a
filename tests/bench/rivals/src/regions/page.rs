//! The tables of docs/evidence/comparison.md.

use anyhow::Result;
use clap::ValueEnum;

use super::{designs::Kind, trial::Trial, wan::Region};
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
    head: &'static str,
    unit: &'static str,
    figure: fn(&Trial) -> f64,
}

const RESOURCES: [Column; 3] = [
    Column { head: "CPU time per heartbeat", unit: " µs", figure: |trial| trial.costs.cpu_us },
    Column { head: "WAN bytes per heartbeat", unit: "", figure: |trial| trial.costs.bytes },
    Column { head: "memory", unit: " MB", figure: |trial| trial.costs.memory_mb },
];

const LATENCIES: [Column; 3] = [
    Column {
        head: "acknowledgement in `eu`, p99",
        unit: " ms",
        figure: |trial| trial.costs.acknowledgements[Region::Eu as usize].p99_ms,
    },
    Column { head: "pause readable in `us`, median", unit: " ms", figure: |trial| trial.replication.p50_ms },
    Column { head: "positions lost in the crash", unit: "", figure: |trial| as_f64(trial.lost as u64) },
];

impl Results {
    pub(super) fn new(trials: Vec<Trial>) -> Self {
        Self { trials }
    }

    /// Writes the tables into the page.
    pub(super) fn write_page(&self) -> Result<()> {
        Ok(pages::replace_marked(PAGE, COMMAND, &self.tables())?)
    }

    pub(super) fn tables(&self) -> String {
        self.table("Resources", &RESOURCES) + &self.table("Latency and loss", &LATENCIES)
    }

    fn table(&self, heading: &str, columns: &[Column]) -> String {
        let mut head = vec![""];
        head.extend(columns.iter().map(|column| column.head));
        let mut rows = Vec::new();
        for &kind in Kind::value_variants() {
            let mut row = vec![kind.name().to_owned()];
            for Column { unit, figure, .. } in columns {
                let trials = self.trials.iter().filter(|trial| trial.design == kind);
                row.push(Spread::of(trials.map(figure)).map_or("–".to_owned(), |spread| cell(spread, unit)));
            }
            rows.push(row);
        }
        table(heading, &head, &rows)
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

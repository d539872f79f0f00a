//! The table in tests/bench/README.md, which holds the recorded costs.

use std::fmt;

use anyhow::Context;

use crate::{meter::Cost, paths::PATHS};

/// Tolerance for instructions. Hash tables have a new seed in each run, and a new compiler patch
/// changes a few.
const TOLERANCE_PER_MILLE: u64 = 30;

/// Tolerance for allocations. Paths with RocksDB differ by one in a thousand between runs.
const ALLOCATIONS_TOLERANCE_PER_MILLE: u64 = 5;

/// The table with these costs.
pub(crate) fn table(costs: &[Cost]) -> String {
    let rows: String = PATHS.iter().zip(costs).map(row).collect();
    format!("| path | what | instructions | allocations |\n|---|---|---|---|\n{rows}")
}

/// Cost of a path according to the page.
pub(crate) fn recorded(page: &str, name: &str) -> anyhow::Result<Cost> {
    let found = page.lines().find_map(|line| line.strip_prefix(&format!("| `{name}` |")));
    let row = found.with_context(|| format!("the page has no row for {name}; --write makes one"))?;
    let cells: Vec<&str> = row.split('|').map(str::trim).collect();
    let [_, instructions, allocations, ..] = cells[..] else { anyhow::bail!("a row has two numbers") };
    Ok(Cost { instructions: instructions.parse()?, allocations: allocations.parse()? })
}

/// Comparison of a path with its recorded cost.
pub(crate) struct Comparison {
    recorded: Cost,
    measured: Cost,
    pub(crate) is_regression: bool,
}

pub(crate) fn compare(recorded: Cost, measured: Cost) -> Comparison {
    let bound = recorded.instructions * (1_000 + TOLERANCE_PER_MILLE) / 1_000;
    let allocations_max = recorded.allocations * (1_000 + ALLOCATIONS_TOLERANCE_PER_MILLE) / 1_000;
    let is_regression = measured.instructions > bound || measured.allocations > allocations_max;
    Comparison { recorded, measured, is_regression }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { recorded, measured, .. } = self;
        #[expect(clippy::cast_precision_loss, reason = "a share for people")]
        let change = measured.instructions as f64 / recorded.instructions as f64 - 1.0;
        write!(
            f,
            "{} instructions ({:+.1} %), {} allocations (recorded: {} and {})",
            measured.instructions,
            change * 100.0,
            measured.allocations,
            recorded.instructions,
            recorded.allocations
        )
    }
}

fn row((path, cost): (&crate::paths::Path, &Cost)) -> String {
    format!("| `{}` | {} | {} | {} |\n", path.name, path.description, cost.instructions, cost.allocations)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORDED: Cost = Cost { instructions: 1_000, allocations: 5 };

    #[test]
    fn written_costs_are_read_back() {
        let costs = [RECORDED; PATHS.len()];
        assert_eq!(recorded(&table(&costs), "merge").expect("it is there"), RECORDED);
    }

    #[test]
    fn regression_needs_more_instructions_than_tolerated_or_an_allocation() {
        assert!(!is_regression(1_030, 5) && !is_regression(500, 4));
        assert!(is_regression(1_031, 5) && is_regression(900, 6));
    }

    fn is_regression(instructions: u64, allocations: u64) -> bool {
        compare(RECORDED, Cost { instructions, allocations }).is_regression
    }
}

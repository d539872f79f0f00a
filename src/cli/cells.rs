//! What commands print about the cells of a service. For a single cluster, that is nothing.

use std::fmt::Write;

use playmark_core::cells::CellState;
use playmark_http::admin::CellView;
use serde_json::Value;

use super::{
    client::Client,
    output::{format_table, print_note},
};

const HEADINGS: [&str; 6] = ["cell", "shards", "state", "nodes", "heartbeats/s", "driver"];

/// Returns the status of a node. If the node has cells, their list is its field `cells`.
///
/// The status stays untyped JSON, to preserve fields that a newer node has added.
pub(super) fn read_status(node: &Client) -> anyhow::Result<Value> {
    let mut status: Value = node.get("/v1/admin/status")?;
    match node.get::<Value>("/v1/admin/cells") {
        Ok(mut view) => {
            if view["cells"].as_array().is_some_and(|cells| !cells.is_empty())
                && let Some(fields) = status.as_object_mut()
            {
                fields.insert("cells".to_owned(), view["cells"].take());
            }
        }
        Err(error) => print_note(format_args!("playmark: cannot list the cells: {error:#}")),
    }
    Ok(status)
}

/// The cells in a result of [`read_status`].
pub(super) fn parse_cells(status: &Value) -> serde_json::Result<Vec<CellView>> {
    status.get("cells").cloned().map_or(Ok(Vec::new()), serde_json::from_value)
}

/// Formats the table of cells, and below it what an operator must know about them.
pub(super) fn format_cells(cells: &[CellView]) -> String {
    let mut rows = vec![HEADINGS.map(str::to_owned)];
    rows.extend(cells.iter().map(row));
    let mut text = format_table(&rows);
    for (index, cell) in cells.iter().enumerate() {
        let name = &cell.name;
        if let Some(error) = &cell.error {
            let _ = writeln!(text, "no answer from {name}: {error}");
        }
        for alarm in &cell.alarms {
            let _ = writeln!(text, "in {name}, {alarm}");
        }
        if !cell.nodes_with_other_file.is_empty() {
            let nodes = cell.nodes_with_other_file.join(", ");
            let _ = writeln!(text, "cells_file is missing or differs from this node's on: {nodes}");
        }
        if cell.state == Some(CellState::Retired) {
            let _ = writeln!(text, "{name} is retired: {}", next_step(cell, &cells[index + 1..]));
        }
    }
    text
}

fn row(cell: &CellView) -> [String; HEADINGS.len()] {
    let CellView { name, shards, state, nodes, nodes_up, heartbeats_per_s, driver_percent, .. } = cell;
    let if_known = |figure: String| if state.is_some() { figure } else { "-".to_owned() };
    [
        name.clone(),
        shards.to_string(),
        state.map_or("no answer", CellState::as_str).to_owned(),
        if_known(format!("{nodes_up}/{nodes}")),
        if_known(heartbeats_per_s.to_string()),
        if_known(format!("{driver_percent}%")),
    ]
}

/// What remains to do about a retired cell. `later` are the cells after it.
fn next_step(retired: &CellView, later: &[CellView]) -> &'static str {
    let mut successors = later.iter().filter(|cell| cell.shards.overlaps(retired.shards));
    // A successor that does not answer may still need the data.
    if successors.all(|cell| cell.state == Some(CellState::Serving)) {
        "once `playmark reshard` reports `done`, remove it from every node's cells_file, then delete it"
    } else {
        "keep it. If `playmark reshard` was interrupted, run it again"
    }
}

/// Says what a backup of the cell `own` lacks. `None` if it has the whole service.
pub(super) fn backup_note(own: &str, cells: &[CellView]) -> Option<String> {
    let cell = cells.iter().find(|cell| cell.name == own)?;
    match cell.state {
        Some(CellState::Filling) => Some(format!(
            "Cell {own} is still filling, so this backup is incomplete. Take another after `playmark \
             reshard`."
        )),
        Some(CellState::Retired) => {
            Some(format!("Cell {own} is retired. Back up the cells that replace it."))
        }
        Some(CellState::Serving) | None => {
            let others = cells.iter().filter(|other| !other.shards.overlaps(cell.shards));
            let in_use = others.filter(|other| other.state.is_none_or(|state| state == CellState::Serving));
            let names: Vec<_> = in_use.map(|other| other.name.as_str()).collect();
            (!names.is_empty())
                .then(|| format!("This backup covers only cell {own}. Also back up {}.", names.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_explains_silent_cells_other_files_and_an_unfinished_change() {
        let mut cells = split([Some(CellState::Retired), Some(CellState::Serving), None]);
        cells[1].nodes_with_other_file.push("eu-2.eu.a".to_owned());
        let expected = "\
            cell  shards     state      nodes  heartbeats/s  driver\n\
            demo  0-4095     retired    5/6    61000         45%\n\
            a     0-2047     serving    5/6    61000         45%\n\
            b     2048-4095  no answer  -      -             -\n\
            demo is retired: keep it. If `playmark reshard` was interrupted, run it again\n\
            cells_file is missing or differs from this node's on: eu-2.eu.a\n\
            no answer from b: refused\n";
        assert_eq!(format_cells(&cells), expected);
    }

    #[test]
    fn backup_note_depends_on_the_state_of_the_cell() {
        let before = split([CellState::Serving, CellState::Filling, CellState::Filling].map(Some));
        let after = split([CellState::Retired, CellState::Serving, CellState::Serving].map(Some));
        assert_eq!(backup_note("demo", &[]), None);
        assert_eq!(backup_note("demo", &before), None);
        for (own, cells, part) in [
            ("a", &before, "this backup is incomplete"),
            ("demo", &after, "Back up the cells that replace it"),
            ("a", &after, "only cell a. Also back up b."),
        ] {
            let note = backup_note(own, cells).expect(part);
            assert!(note.contains(part), "{note}");
        }
    }

    /// The cells `demo`, `a` and `b` in these states.
    fn split([demo, a, b]: [Option<CellState>; 3]) -> [CellView; 3] {
        [("demo", "0-4095", demo), ("a", "0-2047", a), ("b", "2048-4095", b)].map(|(name, shards, state)| {
            CellView {
                name: name.to_owned(),
                shards: shards.parse().unwrap(),
                state,
                error: state.is_none().then(|| "refused".to_owned()),
                nodes: 6,
                nodes_up: 5,
                nodes_with_other_file: Vec::new(),
                alarms: Vec::new(),
                heartbeats_per_s: 61_000,
                driver_percent: 45,
            }
        })
    }
}

//! The first part of `playmark status`: the verdict, and the health of all members.

use std::{collections::BTreeSet, fmt::Write};

use playmark_core::cells::CellState;
use playmark_http::admin::{CellView, HealthView, MemberView, StatusView};
use playmark_util::plural::counted;

use super::output::{format_duration, format_table};

const HEADINGS: [&str; 10] = [
    "node",
    "region",
    "ready",
    "version",
    "heartbeats/s",
    "driver",
    "free disk",
    "lag",
    "last backup",
    "certificate",
];

/// What is wrong with a service. Each entry begins with the name of a node or a cell.
#[derive(Default, Debug)]
pub(super) struct Verdict {
    /// What fails viewers now.
    pub(super) critical: Vec<String>,
    warnings: Vec<String>,
    /// The size of the service, in words.
    size: String,
}

impl Verdict {
    pub(super) fn new(status: &StatusView, cells: &[CellView]) -> Self {
        let mut verdict = Self { size: describe_size(&status.members, cells), ..Self::default() };
        for MemberView { name, region, health } in &status.members {
            let name = status.label(name, region);
            for alarm in &health.alarms {
                let list = if alarm.is_critical { &mut verdict.critical } else { &mut verdict.warnings };
                list.push(format!("{name} {}", alarm.text));
            }
        }
        for (index, cell) in cells.iter().enumerate() {
            verdict.add_cell(cell, &cells[..index]);
        }
        verdict
    }

    /// `earlier` are the cells before it in the file.
    fn add_cell(&mut self, cell: &CellView, earlier: &[CellView]) {
        let name = &cell.name;
        if cell.state.is_none() {
            // A new cell gets no requests before the switch.
            let mut predecessors = earlier.iter().filter(|other| other.shards.overlaps(cell.shards));
            let is_unused = predecessors.any(|other| other.state == Some(CellState::Serving));
            let list = if is_unused { &mut self.warnings } else { &mut self.critical };
            list.push(format!("cell {name} is not responding"));
        }
        self.critical.extend(cell.alarms.iter().map(|alarm| format!("in cell {name}, {alarm}")));
        if !cell.nodes_with_other_file.is_empty() {
            self.warnings.push(format!("nodes in cell {name} have a different cells file"));
        }
        if cell.state == Some(CellState::Retired) {
            self.warnings.push(format!("cell {name} is retired"));
        }
    }

    /// The verdict in one line.
    pub(super) fn line(&self) -> String {
        let mut problems = self.critical.iter().chain(&self.warnings);
        let Some(first) = problems.next() else { return format!("All is well: {}", self.size) };
        let level = if self.critical.is_empty() { "Warning" } else { "Critical" };
        match problems.count() {
            0 => format!("{level}: {first}"),
            more => format!("{level}: {first} ({more} more below)"),
        }
    }
}

fn describe_size(members: &[MemberView], cells: &[CellView]) -> String {
    if cells.len() > 1 {
        let nodes: usize = cells.iter().map(|cell| cell.nodes).sum();
        return format!("{} in {} cells", counted(nodes, "node", "nodes"), cells.len());
    }
    let regions: BTreeSet<_> = members.iter().map(|member| &member.region).collect();
    format!("{} in {}", counted(members.len(), "node", "nodes"), counted(regions.len(), "region", "regions"))
}

/// Formats the table of members, and below it each alarm with its remedy.
pub(super) fn format_members(status: &StatusView) -> String {
    let mut rows = vec![HEADINGS.map(str::to_owned)];
    rows.extend(status.members.iter().map(|member| row(member, status.now_ms)));
    let mut text = format_table(&rows);
    for MemberView { name, region, health } in &status.members {
        let name = status.label(name, region);
        for alarm in &health.alarms {
            let _ = writeln!(text, "{name} {}. {}", alarm.text, alarm.remedy);
        }
    }
    // No alarm, because `backup.dir` may be another machine's disk.
    let any =
        |time: fn(&HealthView) -> Option<u64>| status.members.iter().any(|it| time(&it.health).is_some());
    if !any(|health| health.uploaded_backup_ms) {
        text += if any(|health| health.last_backup_ms) {
            "No node has uploaded a backup, so no copy has left these machines. See backup.bucket.\n"
        } else {
            "No node has a backup of its own. See backup.bucket.\n"
        };
    }
    text
}

fn row(MemberView { name, region, health }: &MemberView, now_ms: u64) -> [String; HEADINGS.len()] {
    let validity = |expires_ms: u64| match expires_ms.saturating_sub(now_ms) {
        0 => "expired".to_owned(),
        remaining_ms => format!("{} left", format_duration(remaining_ms)),
    };
    [
        Some(name.clone()),
        Some(region.clone()),
        health.is_ready.map(|is_ready| if is_ready { "yes" } else { "no" }.to_owned()),
        health.version.clone(),
        health.heartbeats_per_s.map(|rate| rate.to_string()),
        health.driver_percent.map(|percent| format!("{percent}%")),
        health.disk_free_bytes.map(format_bytes),
        health.lag_ms.map(format_duration),
        health.last_backup_ms.map(|at_ms| format!("{} ago", format_duration(now_ms.saturating_sub(at_ms)))),
        health.certificate_expires_ms.map(validity),
    ]
    .map(|value| value.unwrap_or_else(|| "-".to_owned()))
}

fn format_bytes(bytes: u64) -> String {
    match bytes / 1_000_000 {
        megabytes @ 0..10_000 => format!("{megabytes} MB"),
        megabytes => format!("{} GB", megabytes / 1_000),
    }
}

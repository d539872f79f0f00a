//! The status board: one line per region, with statistics of its viewers and its replication lag.
//! Cells have a line each too.

use std::{collections::BTreeMap, time::Duration};

use playmark_util::plural::counted;
use tokio::time::Instant;

use crate::{
    api::NodeStatus,
    lag::LagTracker,
    local::{LocalCluster, ProcessState},
    topology::{CellShards, NodeName, RegionName},
    viewers::{AckMs, RegionStats, Viewers},
};

const HEADING: &str = "region  heartbeats/s  peers  errors  lag";
const CELL_HEADING: &str = "cell    heartbeats/s  nodes  errors  shards";

/// Collects the state of all nodes and viewers for each redraw.
#[derive(Debug)]
pub(crate) struct Board {
    updated_at: Instant,
    lag: LagTracker,
    error_messages: BTreeMap<RegionName, BTreeMap<String, u64>>,
}

impl Board {
    /// Creates an empty board.
    pub(crate) fn new() -> Self {
        Self { updated_at: Instant::now(), lag: LagTracker::default(), error_messages: BTreeMap::new() }
    }

    /// Queries all nodes and returns the board's lines. Rates count from the previous call.
    pub(crate) async fn update(&mut self, cluster: &LocalCluster, viewers: &Viewers) -> Vec<String> {
        let mut statuses = BTreeMap::new();
        for (name, response) in cluster.statuses().await {
            let Ok(status) = response else { continue };
            self.lag.record(&name, &status);
            statuses.entry(name.region().clone()).or_insert_with(Vec::new).push(status);
        }
        let elapsed = self.updated_at.elapsed();
        self.updated_at = Instant::now();
        let states = cluster.nodes();
        let mut lines = vec![HEADING.to_owned()];
        for (region, stats) in viewers.take_region_stats() {
            let region_statuses = statuses.remove(&region).unwrap_or_default();
            let detail = format_down(&region, &states).unwrap_or_else(|| self.format_lag(&region, &states));
            lines.push(format_line(&region, &stats, elapsed, &region_statuses, &detail));
            self.error_messages.insert(region, stats.error_messages);
        }
        let cells = cluster.topology().cell_shards();
        if !cells.is_empty() {
            lines.push(CELL_HEADING.to_owned());
        }
        for cell in &cells {
            lines.push(format_cell(cell, &viewers.take_cell_stats(cell.name), elapsed, &states));
        }
        lines.extend(summary(cluster, viewers));
        lines
    }

    /// Errors that viewers received, per region.
    pub(crate) fn error_messages(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (region, messages) in &self.error_messages {
            for (message, count) in messages {
                lines.push(format!("{region}: {message} ({})", counted(count, "time", "times")));
            }
        }
        lines
    }

    /// Lag of a region behind each other region: the lag of its most outdated node.
    fn format_lag(&self, region: &RegionName, states: &[(NodeName, ProcessState)]) -> String {
        let mut worst_ms: BTreeMap<&RegionName, u64> = BTreeMap::new();
        for (name, _) in states.iter().filter(|(name, _)| name.region() == region) {
            for (from, lag_ms) in self.lag.lags_ms(name) {
                if from.region() != region {
                    let worst = worst_ms.entry(from.region()).or_default();
                    *worst = lag_ms.max(*worst);
                }
            }
        }
        let lags: Vec<_> = worst_ms.iter().map(|(from, lag_ms)| format!("{from} {lag_ms} ms")).collect();
        lags.join("  ")
    }
}

fn format_line(
    region: &RegionName,
    stats: &RegionStats,
    elapsed: Duration,
    region_statuses: &[NodeStatus],
    detail: &str,
) -> String {
    let rate = heartbeats_per_s(stats, elapsed);
    let peers: Vec<_> = region_statuses.iter().flat_map(|status| &status.peers).collect();
    let up = peers.iter().filter(|peer| peer.state == "up").count();
    let peers = if region_statuses.is_empty() { "–".to_owned() } else { format!("{up}/{}", peers.len()) };
    format!("{:<7} {rate:>12.1}  {peers:>5} {:>7}  {detail}", region.as_str(), stats.errors)
}

fn format_cell(
    CellShards { name, shards }: &CellShards,
    stats: &RegionStats,
    elapsed: Duration,
    processes: &[(NodeName, ProcessState)],
) -> String {
    let rate = heartbeats_per_s(stats, elapsed);
    let members: Vec<_> = processes.iter().filter(|(node, _)| node.cell() == Some(*name)).collect();
    let running = members.iter().filter(|(_, state)| matches!(state, ProcessState::Running { .. })).count();
    let nodes = format!("{running}/{}", members.len());
    format!("{:<7} {rate:>12.1}  {nodes:>5} {:>7}  {shards}", name.as_str(), stats.errors)
}

#[expect(clippy::cast_precision_loss, reason = "a rate that is shown with one digit")]
fn heartbeats_per_s(stats: &RegionStats, elapsed: Duration) -> f64 {
    stats.acknowledged as f64 / elapsed.as_secs_f64().max(0.001)
}

/// Lists the nodes of a region that are down or paused.
fn format_down(region: &RegionName, states: &[(NodeName, ProcessState)]) -> Option<String> {
    let mut down = Vec::new();
    for (name, state) in states.iter().filter(|(name, _)| name.region() == region) {
        match state {
            ProcessState::Down { reason } => down.push(format!("{name} {reason}")),
            ProcessState::Paused { .. } => down.push(format!("{name} is paused")),
            ProcessState::Running { .. } => {}
        }
    }
    (!down.is_empty()).then(|| down.join(", "))
}

fn summary(cluster: &LocalCluster, viewers: &Viewers) -> [String; 4] {
    let changes = viewers.device_changes();
    let stats = viewers.stats();
    let partitions = cluster.partition_names().join(" ");
    [
        format!(
            "{}; resume points after a device switch: {} right, {} stale, {} wrong",
            counted(cluster.topology().viewers.count, "viewer", "viewers"),
            changes.right,
            changes.stale,
            changes.wrong,
        ),
        format!(
            "{}: {} found the last position, {} could not reach a region",
            counted(stats.fallback_reads, "fallback read", "fallback reads"),
            stats.found_by_fallback_reads,
            stats.failed_fallback_reads,
        ),
        match stats.ack_ms {
            Some(AckMs { p50, p99, .. }) => {
                format!("write latency: {p50:.1} ms (p50), {p99:.1} ms (p99)")
            }
            None => "nothing acknowledged yet".to_owned(),
        },
        if partitions.is_empty() { "no partition".to_owned() } else { format!("partitioned: {partitions}") },
    ]
}

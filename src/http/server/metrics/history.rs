//! Keeps the most important metrics of the last half hour.
//!
//! The console plots them, so operators see what happened before they opened it. They are only in
//! memory. Use Prometheus for longer periods.

use std::{collections::VecDeque, mem, time::Duration};

use parking_lot::Mutex;
use playmark_core::playback::to_ms;
use playmark_node::Handle;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::latency::RequestLatency;

/// Interval between snapshots.
pub(crate) const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(5);

/// Number of snapshots: half an hour.
const SNAPSHOTS_MAX: usize = 360;

/// A node's metrics over a few seconds.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct MetricsSnapshot {
    /// End of the period, by the node's clock.
    at_ms: u64,
    /// Player requests per second.
    requests_per_s: f64,
    /// Requests per second that failed with a 5xx status.
    errors_per_s: f64,
    /// Heartbeats acknowledged per second. Only the health of the node shows them.
    #[serde(skip)]
    heartbeats_per_s: u64,
    /// 99th-percentile latency. Absent if there were no requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    p99_ms: Option<f64>,
    /// Largest lag behind another node. Absent if the replica is restarting.
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_ms: Option<u64>,
}

/// The latest snapshots.
#[derive(Debug, Default)]
pub(crate) struct MetricsHistory(Mutex<VecDeque<MetricsSnapshot>>);

impl MetricsHistory {
    /// Returns the latest snapshot.
    pub(crate) fn latest(&self) -> Option<MetricsSnapshot> {
        self.0.lock().back().copied()
    }

    /// Heartbeats per second in the latest snapshot.
    pub(crate) fn heartbeats_per_s(&self) -> Option<u64> {
        self.latest().map(|snapshot| snapshot.heartbeats_per_s)
    }

    /// The share of requests that have failed in the latest snapshot, from 0 to 1.
    pub(crate) fn error_share(&self) -> f64 {
        let latest = self.latest().filter(|snapshot| snapshot.requests_per_s > 0.0);
        latest.map_or(0.0, |snapshot| snapshot.errors_per_s / snapshot.requests_per_s)
    }

    /// Returns all snapshots, oldest first.
    pub(crate) fn snapshots(&self) -> Vec<MetricsSnapshot> {
        self.0.lock().iter().copied().collect()
    }

    /// Adds a snapshot every few seconds. Never returns.
    #[expect(clippy::cast_precision_loss, reason = "rates are shown with few digits")]
    pub(in crate::server) async fn record(&self, node: &Handle, latency: &RequestLatency) {
        let mut started = Instant::now();
        let mut previous = latency.counts();
        let mut previous_heartbeats = node.counters().heartbeats.total();
        loop {
            sleep(SNAPSHOT_INTERVAL).await;
            let status = node.operator().status().await;
            let lags = status.origins.iter().map(|origin| origin.lag).chain(status.region_lags.into_values());
            let lag_ms = Some(to_ms(lags.max().unwrap_or_default()));
            let now = Instant::now();
            let counts = latency.counts();
            let new = counts.since(&previous);
            let seconds = (now - started).as_secs_f64();
            let heartbeats = node.counters().heartbeats.total();
            let new_heartbeats = heartbeats - mem::replace(&mut previous_heartbeats, heartbeats);
            self.add(MetricsSnapshot {
                heartbeats_per_s: (new_heartbeats * 1_000).div_ceil(to_ms(now - started)),
                at_ms: node.now().wall.as_ms(),
                requests_per_s: new.total as f64 / seconds,
                errors_per_s: new.errors as f64 / seconds,
                p99_ms: new.quantile_ms(0.99),
                lag_ms,
            });
            started = now;
            previous = counts;
        }
    }

    fn add(&self, snapshot: MetricsSnapshot) {
        let mut snapshots = self.0.lock();
        if snapshots.len() >= SNAPSHOTS_MAX {
            snapshots.pop_front();
        }
        snapshots.push_back(snapshot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_only_the_latest_snapshots() {
        let history = MetricsHistory::default();
        for at_ms in 0..=SNAPSHOTS_MAX as u64 {
            let requests_per_s = 0.0;
            let errors_per_s = 0.0;
            history.add(MetricsSnapshot {
                at_ms,
                requests_per_s,
                errors_per_s,
                heartbeats_per_s: 0,
                p99_ms: None,
                lag_ms: None,
            });
        }
        let snapshots = history.snapshots();
        assert_eq!((snapshots.len(), snapshots[0].at_ms), (SNAPSHOTS_MAX, 1));
    }
}

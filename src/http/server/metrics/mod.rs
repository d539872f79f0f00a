//! Request metrics, for `GET /metrics` and the console.

mod failures;
mod history;
mod latency;
pub(crate) mod requested_wait;
mod requests;

use playmark_util::throttle::Throttle;

pub(super) use failures::Familiarity;
pub(crate) use failures::RecentFailures;
pub(crate) use history::{MetricsHistory, MetricsSnapshot, SNAPSHOT_INTERVAL};
pub(crate) use latency::RequestLatency;
pub(crate) use requests::ResponseCounts;

/// The metrics of all requests since the node started.
#[derive(Debug, Default)]
pub(crate) struct RequestMetrics {
    pub(crate) latency: RequestLatency,
    pub(crate) responses: ResponseCounts,
    /// Limits the slow requests in the log.
    pub(in crate::server) slow_log: Throttle,
    pub(crate) history: MetricsHistory,
    pub(crate) failures: RecentFailures,
}

//! Counts responses by endpoint, status and error type.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use parking_lot::Mutex;
use playmark_util::per_thread::PerThread;

/// Responses since the start of the node. The routes, statuses and error types limit its size.
#[derive(Debug, Default)]
pub(crate) struct ResponseCounts(PerThread<Mutex<Counts>>);

/// The responses of one thread, by status and reason.
type Counts = BTreeMap<(u16, &'static str), RouteCounts>;

/// Number of responses by the pattern of the route.
type RouteCounts = BTreeMap<String, u64>;

impl ResponseCounts {
    /// Counts a response. `reason` is the type of the error, if it is one.
    pub(in crate::server) fn record(&self, pattern: Option<&str>, status: StatusCode, reason: &'static str) {
        let pattern = pattern.unwrap_or_default();
        let mut counts = self.0.local().lock();
        let routes = counts.entry((status.as_u16(), reason)).or_default();
        // Allocates only for the first response.
        match routes.get_mut(pattern) {
            Some(count) => *count += 1,
            None => _ = routes.insert(pattern.to_owned(), 1),
        }
    }

    /// Number of responses without an error, by the pattern of the route.
    pub(crate) fn successes(&self) -> BTreeMap<String, u64> {
        let mut successes = BTreeMap::new();
        for (pattern, status, _, count) in self.counts() {
            if status.starts_with(['2', '3']) {
                *successes.entry(pattern).or_default() += count;
            }
        }
        successes
    }

    /// Returns handler, status, reason and count.
    pub(crate) fn counts(&self) -> Vec<(String, String, &'static str, u64)> {
        let mut totals = BTreeMap::<_, u64>::new();
        for counts in self.0.all() {
            for (&(status, reason), routes) in &*counts.lock() {
                for (pattern, count) in routes {
                    *totals.entry((status, reason, pattern.clone())).or_default() += count;
                }
            }
        }
        let rows = totals.into_iter();
        rows.map(|((status, reason, pattern), count)| (pattern, status.to_string(), reason, count)).collect()
    }
}

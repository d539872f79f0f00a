//! Limits log lines that clients or peers can cause at any rate.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time of the last log line of one kind.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// Whether `interval` has passed since the last line. If so, the caller logs the next one.
    pub fn is_due(&self, interval: Duration) -> bool {
        let mut last = self.0.lock();
        if last.is_some_and(|last| last.elapsed() < interval) {
            return false;
        }
        *last = Some(Instant::now());
        true
    }
}

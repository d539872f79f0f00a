//! Measures the load that sets the [backpressure](playmark_core::deferral::Backpressure), and tells players their interval.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use playmark_core::deferral::BACKPRESSURE_PERIOD;
use tokio::time::sleep;

use super::DeferredHeartbeats;
use crate::Handle;

/// Adjusts the backpressure periodically until the future is dropped. The sweep task cannot do
/// this, because it blocks on a busy driver.
pub(crate) async fn run_backpressure(node: Handle) {
    let deferrals = node.deferred().deferrals;
    loop {
        sleep(BACKPRESSURE_PERIOD).await;
        let load_percent = node.driver_load_percent().max(deferrals.http_load_percent.swap(0, Relaxed));
        deferrals.backpressure.store(deferrals.backpressure.load().adjust(load_percent).into());
    }
}

impl DeferredHeartbeats<'_> {
    /// Returns the interval at which a player should send heartbeats. `player` is any string that
    /// is constant throughout the player's session.
    ///
    /// `load_percent` is how busy the calling thread was in the last second, and affects later
    /// intervals.
    pub fn heartbeat_interval(&self, configured: Duration, player: &str, load_percent: u64) -> Duration {
        let deferrals = self.deferrals;
        // Read first, so that threads rarely write to the shared atomic.
        if load_percent > deferrals.http_load_percent.load(Relaxed) {
            deferrals.http_load_percent.fetch_max(load_percent, Relaxed);
        }
        let queue = self.node.inbox();
        let backpressure = deferrals.backpressure.load().with_queue(queue.len * 100 / queue.max);
        backpressure.interval(configured, deferrals.window(), player)
    }
}

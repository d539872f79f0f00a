//! Logs regions that are cut off.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::sleep;

use crate::{Handle, status::measure_lags};

/// Time without a link after which the log reports a region as cut off. A restart takes less.
const CUT_OFF_TIMEOUT: Duration = Duration::from_secs(20);

/// Interval between checks for regions that are cut off.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Handle {
    /// Logs which regions are cut off, and when they are back. Never returns.
    pub async fn log_cut_off_regions(self) {
        let mut cut_off = BTreeSet::new();
        loop {
            sleep(CHECK_INTERVAL).await;
            for (region, lag) in measure_lags(self.name().region(), &self.peers(), &mut []) {
                if lag >= CUT_OFF_TIMEOUT && cut_off.insert(region.clone()) {
                    let seconds = lag.as_secs();
                    tracing::warn!(%region, seconds, "region cut off: no link to any of its nodes");
                } else if lag.is_zero() && cut_off.remove(&region) {
                    tracing::info!(%region, "region reachable again");
                }
            }
        }
    }
}

//! Judges the disk by the duration of its syncs.
//!
//! A pause waits for the running sync, and then for its own. So the disk is *slow* once two consecutive
//! syncs take [`STALL_TIMEOUT`] together, which includes a single one that hangs.
//!
//! Two things keep that verdict from flapping. The disk must be twice as fast as the limit for
//! [`RECOVERY_TIME`]. And the node keeps syncing by itself, because its load balancer has taken its
//! writes away.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use playmark_core::{
    crdt::Monotonic,
    driver::DriverPhase,
    store::{Batch, CommitMode, Store},
};
use tokio::time::sleep;

use super::{Health, STALL_TIMEOUT, Stall, StallCause};
use crate::{Handle, WriteError};

/// Time for which a slow disk must be fast again. With a longer one, a single hiccup would page.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

/// Interval between the syncs that test a slow disk.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Metadata key that a probe writes. Nothing reads it.
const PROBE_KEY: &str = "disk-probe";

/// Times the syncs of the write-ahead log.
#[derive(Debug, Default)]
pub(crate) struct SyncTimer(Mutex<SyncHistory>);

#[derive(Debug, Default)]
struct SyncHistory {
    /// When the running sync began.
    running_since: Option<Monotonic>,
    /// Duration of the last finished sync.
    previous: Duration,
    /// When the sync began that made the disk count as slow.
    slow_since: Option<Monotonic>,
    /// When the last sync ended that was too slow for a recovery.
    fast_since: Monotonic,
}

impl SyncTimer {
    /// Records the start of a sync.
    pub(crate) fn start(&self, now: Monotonic) {
        self.0.lock().running_since = Some(now);
    }

    /// Records the end of the running sync.
    pub(crate) fn stop(&self, now: Monotonic) {
        let mut history = self.0.lock();
        let Some(began) = history.running_since.take() else { return };
        let both = history.previous + now.since(began);
        history.previous = now.since(began);
        if both >= STALL_TIMEOUT {
            history.slow_since.get_or_insert(began);
        }
        if both >= STALL_TIMEOUT / 2 {
            history.fast_since = now;
        } else if now.since(history.fast_since) >= RECOVERY_TIME {
            history.slow_since = None;
        }
    }

    /// Forgets all syncs.
    pub(super) fn reset(&self) {
        *self.0.lock() = SyncHistory::default();
    }

    /// Returns for how long the disk has been slow, or `None` if it is not.
    pub(super) fn stall(&self, now: Monotonic) -> Option<Stall> {
        let history = self.0.lock();
        let overdue =
            history.running_since.filter(|&began| history.previous + now.since(began) >= STALL_TIMEOUT);
        let since = history.slow_since.or(overdue)?;
        Some(Stall { cause: StallCause::Driver(DriverPhase::Syncing), duration: now.since(since) })
    }

    /// Whether the disk was slow, and no sync is running that would show its recovery.
    fn needs_probe(&self) -> bool {
        let history = self.0.lock();
        history.slow_since.is_some() && history.running_since.is_none()
    }
}

/// Syncs a slow disk until it has recovered. Runs until it is dropped.
pub(crate) async fn probe_slow_disk(node: Handle, health: Arc<Health>) {
    loop {
        sleep(PROBE_INTERVAL).await;
        if health.sync_timer.needs_probe() {
            // Only the duration of the sync counts, and the driver records that.
            let _ = probe(&node).await;
        }
    }
}

async fn probe(node: &Handle) -> Result<(), WriteError> {
    // Without a write, a sync can return without touching the device.
    let batch = Batch { metadata: [(PROBE_KEY.to_owned(), Vec::new())].into(), ..Batch::default() };
    node.upkeep(move |replica| replica.store_mut().commit(&batch, CommitMode::Buffered)).await?;
    node.sync().await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_slow_if_two_syncs_reach_the_limit_and_recovers_only_if_it_stays_fast() {
        check(&[2_400; 20], &[]);
        check(&[4_000, 100, 4_000], &[]);
        check(&[3_000; 20], &[5_000]);
        check(&[60_000], &[5_000]);
        // Neither syncs around the limit nor single fast ones end the verdict.
        check(&[&[3_000; 2][..], &[2_000; 20], &[3_000; 2]].concat(), &[5_000]);
        check(&[6_000, 100, 100, 100].repeat(5), &[5_000]);
        check(&[&[3_000; 2][..], &[100; 200]].concat(), &[5_000, 16_100]);
    }

    /// Runs syncs back to back, and compares the times at which the verdict changes.
    fn check(syncs_ms: &[u64], expected_ms: &[u64]) {
        let at = |ms| Monotonic::since_start(Duration::from_millis(ms));
        let timer = SyncTimer::default();
        let mut changes_ms = Vec::new();
        let mut was_slow = false;
        let mut began_ms = 0;
        for duration_ms in syncs_ms {
            timer.start(at(began_ms));
            for now_ms in (began_ms..began_ms + duration_ms).step_by(100) {
                if timer.stall(at(now_ms)).is_some() != was_slow {
                    was_slow = !was_slow;
                    changes_ms.push(now_ms);
                }
            }
            began_ms += duration_ms;
            timer.stop(at(began_ms));
        }
        assert_eq!(changes_ms, expected_ms, "{syncs_ms:?}");
    }
}

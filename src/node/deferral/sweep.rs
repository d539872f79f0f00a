//! The periodic sweep: promotes due entries, deletes old log files, and sets the deferral window.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result};
use playmark_core::{
    cells::CellState,
    crdt::Monotonic,
    deferral::{Generations, SWEEP_INTERVAL, WAIT_MAX, Window},
    playback::to_ms,
};
use playmark_util::throttle::Throttle;
use tokio::{
    task::spawn_blocking,
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use super::DeferredHeartbeats;
use crate::{Handle, WriteError};

/// Time over which the load is measured. Players report once a second, and may all do so at the same moment.
const LOAD_PERIOD: Duration = Duration::from_secs(2);

/// Deferral stops after this long without a complete sweep, which bounds the size of the log.
const INCOMPLETE_MAX: Duration = Duration::from_secs(20);

/// Pause while the driver's queue is full.
const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// Maximum time for the promotions of a shutdown. The next start promotes the rest.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Minimum interval between two warnings about files that cannot be deleted.
const WARNING_INTERVAL: Duration = Duration::from_mins(10);

/// Sweeps the table periodically until the future is dropped.
pub(crate) async fn run_sweeps(node: Handle) {
    let deferred = node.deferred();
    let deferrals = deferred.deferrals;
    let mut ticks = interval(SWEEP_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut load = Load::default();
    let mut completed_at = node.now().mono;
    let warnings = Throttle::default();
    loop {
        ticks.tick().await;
        let began_at = node.now().mono;
        // A retired cell promotes all entries, because the final copy to its successors waits for
        // them.
        let is_retired = node.cell().descriptor().state == CellState::Retired;
        let up_to = if is_retired { began_at.plus(WAIT_MAX) } else { began_at };
        if deferred.promote_due(up_to).await.is_ok() {
            completed_at = began_at;
            let mut generations = deferrals.generations.lock().await;
            if generations.may_delete(began_at) {
                if let Err(error) = deferred.delete_earlier_files(*generations).await
                    && warnings.is_due(WARNING_INTERVAL)
                {
                    tracing::warn!(
                        error = format!("{error:#}"),
                        "cannot delete old deferral logs: check the disk"
                    );
                }
                deferred.advance_generation(&mut generations);
            }
        }
        let now = node.now().mono;
        load.update(node.counters().heartbeats.total(), now);
        node.pacer().report_heartbeats(load.heartbeats_per_s);
        deferrals.set_window(if is_retired || now.since(completed_at) > INCOMPLETE_MAX {
            Window::OFF
        } else {
            deferrals
                .fixed_window
                .unwrap_or_else(|| deferrals.backpressure.load().window(load.heartbeats_per_s))
        });
    }
}

impl DeferredHeartbeats<'_> {
    /// Lets no further heartbeat wait, and commits those that do, for [`DRAIN_TIMEOUT`] at most.
    pub(crate) async fn drain(self) {
        let table = &self.deferrals.table;
        table.close();
        let drained = timeout(DRAIN_TIMEOUT, self.flush()).await;
        if !matches!(drained, Ok(Ok(()))) && !table.is_empty() {
            tracing::warn!(
                sessions = table.len(),
                "leaving deferred heartbeats in the log until the next start"
            );
        }
    }

    /// Commits all deferred heartbeats, and deletes all existing log files.
    pub(crate) async fn flush(self) -> Result<()> {
        let mut generations = self.deferrals.generations.lock().await;
        self.advance_generation(&mut generations);
        self.promote_all().await.context("cannot write deferred heartbeats")?;
        self.delete_earlier_files(*generations).await
    }

    /// Commits all currently deferred heartbeats. Retries indefinitely while the driver's queue is
    /// full.
    pub(crate) async fn promote_all(self) -> Result<(), WriteError> {
        let all_due_at = self.node.now().mono.plus(WAIT_MAX);
        loop {
            match self.promote_due(all_due_at).await {
                Err(WriteError::Full) => sleep(BUSY_PAUSE).await,
                promoted => return promoted,
            }
        }
    }

    fn advance_generation(self, generations: &mut Generations) {
        self.deferrals.log.begin_generation(generations.current() + 1);
        // Read the clock after closing the files, so that all their entries predate this time.
        generations.advance(self.node.now().mono);
    }

    async fn delete_earlier_files(self, generations: Generations) -> Result<()> {
        let deferrals = Arc::clone(self.deferrals);
        let deleted = spawn_blocking(move || deferrals.log.delete_before(generations.current()));
        deleted.await?.context("cannot delete the deferral log")
    }
}

/// The rate of heartbeats at this node.
#[derive(Default)]
struct Load {
    /// The rate over the last complete period.
    heartbeats_per_s: u64,
    counted: u64,
    counted_at: Monotonic,
}

impl Load {
    fn update(&mut self, total: u64, now: Monotonic) {
        let elapsed = now.since(self.counted_at);
        if elapsed >= LOAD_PERIOD {
            self.heartbeats_per_s = (total - self.counted) * 1_000 / to_ms(elapsed);
            self.counted = total;
            self.counted_at = now;
        }
    }
}

//! Restarts the replica after a failure, with the same directory and address.
//!
//! After a failed commit, the content of the store is uncertain. So the node must not write under
//! the same origin again. But most causes are temporary: a cable, a full disk, a volume that was
//! unavailable for a minute. So the incarnation ends, but not the process. Waiting writers get an
//! unknown outcome, and the store closes after its last reader has finished. After a backoff, the
//! node opens the directory as a new incarnation, which gets missing data from its peers. Meanwhile
//! clients reach the same address, and get the reason why it rejects requests.
//!
//! The backoff is random, up to 100 ms × 2ⁿ and at most 30 s. The node ends after a permanent error.
//!
//! Rejected alternatives:
//!
//! - Checking the store and keeping the origin: the device may still lose what it has reported as
//!   written.
//! - Leaving the restart to the process supervisor: it knows no more, and clients lose the address.

use std::{sync::Arc, time::Duration};

use playmark_core::{membership::Members, store::StoreError};
use playmark_util::backoff::Backoff;
use tokio::{
    sync::oneshot,
    task::{JoinSet, spawn_blocking},
    time::{Instant, sleep},
};

use crate::{
    ExitReason, Handle, Options, StartError,
    lifecycle::{
        damage,
        incarnation::{Launcher, PreviousIncarnation, RunningIncarnation},
    },
};

/// Upper limit of the first backoff before a restart. Brief failures are over by then.
pub const RESTART_BACKOFF_MIN: Duration = Duration::from_millis(100);

/// Maximum backoff before a restart.
///
/// The cap limits how long an operator waits after repairing a disk, and how often a missing disk
/// is tried. After an incarnation that ran this long, the backoff starts from
/// [`RESTART_BACKOFF_MIN`] again.
pub const RESTART_BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Starts a new incarnation whenever one has failed.
pub(super) struct Supervisor {
    options: Arc<Options>,
    launcher: Arc<Launcher>,
    handle: Handle,
    shutdown_requested: oneshot::Receiver<()>,
    backoff: Backoff,
    /// Background tasks, which are aborted when the supervisor is dropped.
    _tasks: JoinSet<()>,
}

impl Supervisor {
    pub(super) fn new(
        options: Options,
        launcher: Launcher,
        handle: Handle,
        shutdown_requested: oneshot::Receiver<()>,
        tasks: JoinSet<()>,
    ) -> Self {
        Self {
            options: Arc::new(options),
            launcher: Arc::new(launcher),
            handle,
            shutdown_requested,
            backoff: Backoff::new(RESTART_BACKOFF_MIN, RESTART_BACKOFF_MAX),
            _tasks: tasks,
        }
    }

    /// Runs until a shutdown or a permanent error.
    pub(super) async fn run(mut self, first: RunningIncarnation) -> Result<(), NodeError> {
        let result = self.supervise(first).await;
        self.launcher.subscribers.close();
        result
    }

    async fn supervise(&mut self, mut running: RunningIncarnation) -> Result<(), NodeError> {
        loop {
            let started_at = Instant::now();
            let exit_reason = tokio::select! {
                exit_reason = running.wait() => exit_reason,
                // Dropping the `Node` also triggers this branch.
                _ = &mut self.shutdown_requested => return self.shut_down(running).await,
            };
            let exit_reason = exit_reason.ok_or(NodeError::Panicked)?;
            if started_at.elapsed() >= RESTART_BACKOFF_MAX {
                self.backoff.reset();
            }
            let members = self.close(running, &exit_reason).await;
            running = self.restart(PreviousIncarnation { exit_reason, members }).await?;
        }
    }

    async fn shut_down(&self, mut running: RunningIncarnation) -> Result<(), NodeError> {
        running.request_shutdown();
        let exit_reason = running.wait().await.ok_or(NodeError::Panicked)?;
        self.close(running, &exit_reason).await;
        if let ExitReason::Shutdown = exit_reason {
            Ok(())
        } else {
            Err(NodeError::UncleanShutdown(exit_reason.to_string()))
        }
    }

    /// Marks an incarnation as ended, and releases its resources.
    async fn close(&self, running: RunningIncarnation, exit_reason: &ExitReason) -> Members {
        self.handle.end_incarnation(&running.incarnation, exit_reason);
        let reason = if let ExitReason::Shutdown = exit_reason {
            "the node is shutting down"
        } else {
            tracing::error!(error = %exit_reason, "incarnation failed");
            "the replica is restarting"
        };
        running.close(reason).await
    }

    /// Starts the next incarnation, with retries. A shutdown that is requested first is an error.
    async fn restart(&mut self, previous: PreviousIncarnation) -> Result<RunningIncarnation, NodeError> {
        let mut is_damaged = matches!(previous.exit_reason, ExitReason::StoreFailed(StoreError::Corrupt(_)));
        let previous = Arc::new(previous);
        loop {
            tokio::select! {
                () = sleep(self.backoff.next_delay()) => {}
                _ = &mut self.shutdown_requested => {
                    return Err(NodeError::UncleanShutdown(previous.exit_reason.to_string()));
                }
            }
            let options = Arc::clone(&self.options);
            let launcher = Arc::clone(&self.launcher);
            let before = Arc::clone(&previous);
            let result = spawn_blocking(move || {
                if is_damaged {
                    damage::replace_store(&options, &before.members)?;
                }
                launcher.start(&options, Some(&before))
            });
            match result.await.expect("starting does not panic") {
                Ok(running) => {
                    self.handle.start_incarnation(Arc::clone(&running.incarnation));
                    log_start(&self.handle, Some(&previous.exit_reason));
                    return Ok(running);
                }
                Err(error) if error.is_temporary() => {
                    is_damaged = error.is_store_damaged();
                    tracing::error!(%error, "cannot restart yet: retrying");
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Logs an incarnation that handles already use. `after` is why the one before it ended.
pub(super) fn log_start(node: &Handle, after: Option<&ExitReason>) {
    let after = after.map(tracing::field::display);
    tracing::info!(name = %node.name(), replica = %node.replica(), origin = %node.origin(), after, "incarnation started");
}

/// The node has ended without a clean shutdown.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The replica failed during the shutdown, or had not recovered from this failure. Its last writes may be
    /// neither synced nor replicated.
    #[error("the node did not shut down cleanly: {0}")]
    UncleanShutdown(String),
    /// A permanent error prevents a restart of the replica.
    #[error("the replica cannot be restarted")]
    CannotRestart(#[from] StartError),
    /// The driver has panicked, so its state in memory is not reliable.
    #[error("the driver panicked")]
    Panicked,
}

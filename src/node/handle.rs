//! The API of a node for the layers above it.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use playmark_core::{
    crdt::{Monotonic, Now, Origin, ReplicaId, VALUE_BYTES_MAX, VersionVector, WallTime},
    membership::ClusterId,
    store::StoreError,
};
use playmark_transport::NodeName;
use tokio::sync::{Notify, Semaphore, watch};

use crate::{
    Counters, ExitReason, HealthFlags, INBOX_QUERIES_MAX, INBOX_WRITES_MAX, UnreachableRegion,
    lifecycle::{context::NodeContext, incarnation::Incarnation},
    runner::Command,
};

/// Timeout of a write, after which its outcome is unknown.
///
/// The timeout exceeds [`STALL_TIMEOUT`](crate::STALL_TIMEOUT), so a node with a slow disk steps aside
/// before its pauses fail.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum time that a read waits for a write that another node has acknowledged.
pub const COVERED_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to a node. It is cheap to clone, and stays valid when the replica restarts.
///
/// The handle provides what every caller needs: the node's name, time and health. Each kind of
/// caller gets the rest from [`Self::ingest`], [`Self::profiles`], [`Self::changes`],
/// [`Self::cell`] or [`Self::operator`].
///
/// While the replica restarts, whatever needs the driver or the store returns an error.
#[derive(Clone)]
pub struct Handle {
    pub(super) shared: Arc<Shared>,
}

/// What all handles share.
pub(super) struct Shared {
    name: NodeName,
    pub(super) context: Arc<NodeContext>,
    /// The current incarnation. Every request loads it several times, without taking a lock or
    /// changing a reference count.
    incarnation: ArcSwap<Incarnation>,
    pub(super) last_failure: Mutex<Option<LastFailure>>,
    pub(super) write_permits: Arc<Semaphore>,
    pub(super) query_permits: Arc<Semaphore>,
    pub(super) is_shutting_down: AtomicBool,
    pub(super) shutdown_requested: Notify,
}

/// Why and when the last incarnation ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastFailure {
    /// The reason, as text.
    pub reason: String,
    /// When the incarnation ended.
    pub at: WallTime,
}

/// The fill level of the driver's queue, in writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InboxLevel {
    /// Number of writes that await a reply.
    pub len: usize,
    /// Maximum number of pending writes. Further writes are rejected.
    pub max: usize,
}

impl Handle {
    pub(super) fn new(name: NodeName, context: Arc<NodeContext>, incarnation: Arc<Incarnation>) -> Self {
        let shared = Shared {
            name,
            context,
            incarnation: ArcSwap::new(incarnation),
            last_failure: Mutex::default(),
            write_permits: Arc::new(Semaphore::new(INBOX_WRITES_MAX)),
            query_permits: Arc::new(Semaphore::new(INBOX_QUERIES_MAX)),
            is_shutting_down: AtomicBool::new(false),
            shutdown_requested: Notify::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Makes `incarnation` the current incarnation.
    pub(super) fn start_incarnation(&self, incarnation: Arc<Incarnation>) {
        self.shared.incarnation.store(incarnation);
        if self.is_shutting_down() {
            self.shared.context.subscribers.close();
        }
    }

    /// Marks the incarnation as ended, so that no new read uses its store.
    pub(super) fn end_incarnation(&self, incarnation: &Incarnation, exit_reason: &ExitReason) {
        // Record the failure first, so that a status of `recovering` always comes with a reason.
        let failure = LastFailure { reason: exit_reason.to_string(), at: self.now().wall };
        *self.shared.last_failure.lock() = Some(failure);
        self.shared.incarnation.store(Arc::new(Incarnation { active: None, ..incarnation.clone() }));
        self.shared.context.health.end_incarnation();
    }

    /// Returns the current incarnation. During a restart, returns the last one without its store.
    ///
    /// Drop the guard soon, because it keeps the store open.
    pub(super) fn incarnation(&self) -> Guard<Arc<Incarnation>> {
        self.shared.incarnation.load()
    }

    /// Sends a command to the driver. The command's permit guarantees room in the inbox.
    pub(super) fn enqueue(&self, command: Command) -> Result<(), WriteError> {
        if let Some(active) = &self.incarnation().active
            && active.inbox.try_send(command).is_ok()
        {
            return Ok(());
        }
        Err(if self.is_shutting_down() { WriteError::ShuttingDown } else { WriteError::Restarting })
    }

    /// Name, region and cluster of the node.
    pub fn name(&self) -> &NodeName {
        &self.shared.name
    }

    /// ID of the node's cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.shared.context.cluster.lock().id
    }

    /// ID of the node's replica.
    pub fn replica(&self) -> ReplicaId {
        self.incarnation().replica
    }

    /// Origin of the current incarnation, or of the last one during a restart.
    pub fn origin(&self) -> Origin {
        *self.shared.context.origin.lock()
    }

    /// The system time and the monotonic time.
    pub fn now(&self) -> Now {
        self.shared.context.clock.now()
    }

    /// Time since the node started.
    pub fn uptime(&self) -> Duration {
        self.now().mono.since(Monotonic::default())
    }

    /// Counters since the node started.
    pub fn counters(&self) -> &Counters {
        &self.shared.context.counters
    }

    /// Whether the node may lack recent writes of its peers: it was paused, or its disk was full.
    pub fn is_behind(&self) -> bool {
        self.shared.context.health.is_stale(self.now().mono)
    }

    /// The regions whose writes the node may lack, because it cannot reach them. Normally none.
    pub fn unreachable_regions(&self) -> Arc<Vec<UnreachableRegion>> {
        self.shared.context.unreachable.load_full()
    }

    /// Whether the node accepts requests: the replica is running, and no shutdown was requested.
    pub fn is_ready(&self) -> bool {
        let incarnation = self.incarnation();
        !self.is_shutting_down()
            && incarnation.active.as_ref().is_some_and(|active| !active.inbox.is_closed())
    }

    /// Whether a shutdown was requested.
    pub fn is_shutting_down(&self) -> bool {
        self.shared.is_shutting_down.load(Ordering::Relaxed)
    }

    /// Waits until a shutdown is requested.
    pub async fn wait_until_shutting_down(&self) {
        // Create the future before checking the flag, so that no notification is missed.
        let requested = self.shared.shutdown_requested.notified();
        if !self.is_shutting_down() {
            requested.await;
        }
    }

    /// Returns the health flags that every request must check.
    pub fn health(&self) -> HealthFlags {
        let mut flags = self.shared.context.health.flags();
        // A new driver reports its readiness before handles can reach it.
        if self.incarnation().active.is_none() {
            flags.readiness = None;
        }
        flags
    }

    /// Says which file of the store is missing or not writable.
    pub fn files_fault(&self) -> Option<Arc<String>> {
        self.shared.context.health.files_fault.load_full()
    }

    /// Watches the version vector of committed state. The channel closes when the incarnation ends.
    pub(crate) fn commits(&self) -> watch::Receiver<VersionVector> {
        self.incarnation().vector.clone()
    }

    /// The version vector of committed state; during a restart, that of the last incarnation.
    pub(crate) fn vector(&self) -> VersionVector {
        self.incarnation().vector.borrow().clone()
    }

    /// Share of the last second for which the driver was busy, in percent.
    pub fn driver_load_percent(&self) -> u64 {
        self.shared.context.health.load.percent()
    }

    /// Returns the fill level of the driver's queue.
    pub fn inbox(&self) -> InboxLevel {
        let max = INBOX_WRITES_MAX;
        InboxLevel { len: max - self.shared.write_permits.available_permits(), max }
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("name", self.name()).finish_non_exhaustive()
    }
}

/// A read failed. The request was valid, and another node may be able to answer it.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store is closed while the replica restarts.
    #[error("this node's store failed and is being reopened; use another node or retry later")]
    Restarting,
    /// The request was routed to the wrong cell.
    #[error("the profile belongs to another cell; use another node or retry later")]
    ForeignProfile,
    /// The queue of reads that wait for the disk is full.
    #[error("too many reads are waiting for this node's disk; use another node or retry later")]
    Overloaded,
    /// A read of the disk took too long.
    #[error("reading this node's disk took too long; use another node or retry later")]
    TimedOut,
}

/// The reason why a write was not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WriteError {
    /// The queue is full, and nothing was written. Retry after a pause.
    #[error("the write queue is full ({INBOX_WRITES_MAX} writes)")]
    Full,
    /// The node is shutting down, and nothing was written. Use another node.
    #[error("this node is starting or shutting down; use another node")]
    ShuttingDown,
    /// The replica is restarting, and nothing was written. Use another node, or retry soon.
    #[error("{}", ReadError::Restarting)]
    Restarting,
    /// The store failed or was too slow, so the outcome is unknown. Send the same write again, to
    /// any node.
    #[error("the write may or may not have been stored; retry it on any node")]
    OutcomeUnknown,
    /// The request was routed to the wrong cell, and nothing was written.
    #[error("{}", ReadError::ForeignProfile)]
    ForeignProfile,
    /// The value is too long.
    #[error("the value is {bytes} bytes; the limit is {VALUE_BYTES_MAX}")]
    ValueTooLong {
        /// Length in bytes.
        bytes: usize,
    },
}

//! The way to a running node, for the layers above it and for its own parts.
//!
//! A [`Handle`] offers what every part needs: the node's name, time and health, and access to the current
//! incarnation, to [`read`], [`write`](mod@write), [`query`] the driver or list the [`peers`]. All other state belongs to
//! one of the node's [`parts`], and is private to this folder, which lends each part only its own.

mod error;
mod parts;
mod peers;
mod query;
mod read;
mod state;
mod write;

pub use error::{ReadError, WriteError};
pub(crate) use state::PartStates;
pub use write::Reservation;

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
    crdt::{Monotonic, Now, Origin, ReplicaId, VersionVector, WallTime},
    membership::ClusterId,
};
use playmark_transport::NodeName;
use tokio::sync::{Notify, Semaphore, watch};

use crate::{
    Counters, ExitReason, HealthFlags, INBOX_QUERIES_MAX, INBOX_WRITES_MAX, Options, UnreachableRegion,
    instruments::Instruments,
    jobs::pacer::Pacer,
    lifecycle::incarnation::Incarnation,
    reads::pool::ReaderPool,
    runner::{Command, Published},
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
/// caller gets the rest from [`Self::ingest`], [`Self::deferred`], [`Self::profiles`], [`Self::changes`],
/// [`Self::cell`], [`Self::gate`] or [`Self::operator`].
///
/// While the replica restarts, whatever needs the driver or the store returns an error.
#[derive(Clone)]
pub struct Handle {
    shared: Arc<Shared>,
}

/// What all handles share.
struct Shared {
    name: NodeName,
    reserve_bytes: u64,
    instruments: Instruments,
    published: Arc<Published>,
    readers: ReaderPool,
    parts: PartStates,
    /// The current incarnation. Every request loads it several times, without taking a lock or
    /// changing a reference count.
    incarnation: ArcSwap<Incarnation>,
    last_failure: Mutex<Option<LastFailure>>,
    write_permits: Arc<Semaphore>,
    query_permits: Arc<Semaphore>,
    is_shutting_down: AtomicBool,
    shutdown_requested: Notify,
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
    pub(super) fn new(
        options: &Options,
        instruments: Instruments,
        published: Arc<Published>,
        readers: ReaderPool,
        parts: PartStates,
        incarnation: Arc<Incarnation>,
    ) -> Self {
        let shared = Shared {
            name: options.name.clone(),
            reserve_bytes: options.reserve_bytes,
            instruments,
            published,
            readers,
            parts,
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
            self.shared.parts.subscribers.close();
        }
    }

    /// Marks the incarnation as ended, so that no new read uses its store.
    pub(super) fn end_incarnation(&self, incarnation: &Incarnation, exit_reason: &ExitReason) {
        // Record the failure first, so that a status of `recovering` always comes with a reason.
        let failure = LastFailure { reason: exit_reason.to_string(), at: self.now().wall };
        *self.shared.last_failure.lock() = Some(failure);
        self.shared.incarnation.store(Arc::new(Incarnation { active: None, ..incarnation.clone() }));
        self.shared.instruments.health.end_incarnation();
    }

    /// How the previous incarnation ended; `None` in the first one.
    pub(super) fn last_failure(&self) -> Option<LastFailure> {
        self.shared.last_failure.lock().clone()
    }

    /// Rejects new requests from now on, and closes all subscriptions.
    pub(super) fn begin_shutdown(&self) {
        self.shared.is_shutting_down.store(true, Ordering::Relaxed);
        self.shared.shutdown_requested.notify_waiters();
        self.shared.parts.subscribers.close();
    }

    /// Returns the current incarnation. During a restart, returns the last one without its store.
    ///
    /// Drop the guard soon, because it keeps the store open.
    pub(super) fn incarnation(&self) -> Guard<Arc<Incarnation>> {
        self.shared.incarnation.load()
    }

    /// Sends a command to the driver. The command's permit guarantees room in the inbox.
    fn enqueue(&self, command: Command) -> Result<(), WriteError> {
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
        self.shared.published.cluster.lock().id
    }

    /// ID of the node's replica.
    pub fn replica(&self) -> ReplicaId {
        self.incarnation().replica
    }

    /// Origin of the current incarnation, or of the last one during a restart.
    pub fn origin(&self) -> Origin {
        *self.shared.published.origin.lock()
    }

    /// The system time and the monotonic time.
    pub fn now(&self) -> Now {
        self.shared.instruments.clock.now()
    }

    /// Time since the node started.
    pub fn uptime(&self) -> Duration {
        self.now().mono.since(Monotonic::default())
    }

    /// Counters since the node started.
    pub fn counters(&self) -> &Counters {
        &self.shared.instruments.counters
    }

    /// Whether the node may lack recent writes of its peers: it was paused, or its disk was full.
    pub fn is_behind(&self) -> bool {
        self.shared.instruments.health.is_stale(self.now().mono)
    }

    /// The regions whose writes the node may lack, because it cannot reach them. Normally none.
    pub fn unreachable_regions(&self) -> Arc<Vec<UnreachableRegion>> {
        self.shared.parts.outages.unreachable()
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
        let mut flags = self.shared.instruments.health.flags();
        // A new driver reports its readiness before handles can reach it.
        if self.incarnation().active.is_none() {
            flags.readiness = None;
        }
        flags
    }

    /// Free disk space below which the node refuses writes.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.shared.reserve_bytes
    }

    /// Says which file of the store is missing or not writable.
    pub fn files_fault(&self) -> Option<Arc<String>> {
        self.shared.instruments.health.files_fault.load_full()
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
        self.shared.instruments.health.load.percent()
    }

    /// Tells the node's background work how a thread that serves viewers is doing: how long its requests wait for it,
    /// and how busy it was in the last second.
    pub fn report_request_thread(&self, wait: Duration, load_percent: u64) {
        self.pacer().report_wait(wait);
        self.pacer().report_load(load_percent);
    }

    /// The name of each job, and how long it has worked since the node started.
    pub fn job_work(&self) -> impl Iterator<Item = (&'static str, Duration)> {
        self.pacer().work()
    }

    pub(crate) fn pacer(&self) -> &Arc<Pacer> {
        &self.shared.instruments.pacer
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

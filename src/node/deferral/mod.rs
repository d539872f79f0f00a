//! Holds back heartbeats before they reach the driver. [`playmark_core::deferral`] defines the
//! rules, and this module supplies the files, the threads and the clock.
//!
//! A request's thread adds its heartbeats to the table and to the thread's own [`log`]
//! ([`Deferral`]). One task [sweeps](sweep) the table. The only shared state that a request writes
//! is a shard of the table.
//!
//! # Invariants
//!
//! 1. A record is appended after its entry is in the table. So the sweep that allows the deletion of a file has
//!    seen all its entries.
//! 2. A node promotes only after it has caught up. It then knows what its peers have erased.
//! 3. A node reads only files that its own replica has written.

mod backpressure;
mod heartbeats;
mod log;
mod promotion;
mod request;
mod sweep;

pub(super) use backpressure::run_backpressure;
pub use heartbeats::DeferredHeartbeats;
pub(crate) use request::Deferral;
pub(super) use sweep::run_sweeps;

use std::{
    num::NonZeroUsize,
    path::Path,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use arc_swap::ArcSwap;
use playmark_core::{
    crdt::{Monotonic, ReplicaId},
    deferral::{Backpressure, Generations, Table, Window},
    playback::to_ms,
};
use playmark_util::progress::report_while;
use tokio::sync::Mutex;

use self::log::Log;
use crate::DeferralOptions;

/// Number of shards in the table: enough that threads rarely contend, and that a request searches
/// only 200 entries for its profile with 200,000 concurrent viewers.
const SHARDS: NonZeroUsize = NonZeroUsize::new(1_024).expect("it is not zero");

/// The deferred heartbeats of a node. They outlive incarnations.
#[derive(Debug)]
pub(crate) struct Deferrals {
    table: Table,
    log: Log,
    /// The log's generations, locked while files are rotated or deleted.
    generations: Mutex<Generations>,
    fixed_window: Option<Window>,
    window_ms: AtomicU64,
    backpressure: ArcSwap<Backpressure>,
    /// The greatest load that an HTTP thread has reported since the backpressure was adjusted.
    http_load_percent: AtomicU64,
}

impl Deferrals {
    /// Creates an empty table. The log is in a directory beside the store.
    pub(super) fn new(store: &Path, options: DeferralOptions) -> Self {
        Self {
            table: Table::new(SHARDS, options.table_bytes),
            log: Log::new(store.with_extension("deferred")),
            generations: Mutex::new(Generations::after(None, Monotonic::default())),
            fixed_window: options.window,
            window_ms: to_ms(options.window.unwrap_or(Window::OFF).length()).into(),
            backpressure: ArcSwap::default(),
            http_load_percent: AtomicU64::new(0),
        }
    }

    /// Reads what an earlier process of this replica has logged. Call it once, after the store is locked.
    pub(super) fn replay(&self, replica: ReplicaId, now: Monotonic) {
        let newest = report_while(
            || self.log.replay(replica, &self.table),
            |elapsed| {
                tracing::info!(?elapsed, sessions = self.table.len(), "still replaying the deferral log");
            },
        );
        let generations = Generations::after(newest, now);
        self.log.begin_generation(generations.current());
        *self.generations.try_lock().expect("no task runs yet") = generations;
    }

    /// Lets no further heartbeat wait.
    pub(super) fn close(&self) {
        self.table.close();
    }

    fn window(&self) -> Window {
        if self.log.has_failed() {
            return Window::OFF;
        }
        Window::new(Duration::from_millis(self.window_ms.load(Relaxed)))
    }

    fn set_window(&self, window: Window) {
        self.window_ms.store(to_ms(window.length()), Relaxed);
    }
}

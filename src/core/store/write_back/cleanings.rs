//! Tells a scan whether its snapshot of the tables may lack a title's latest changes.
//!
//! Suppose that a scan takes its snapshot while a title is dirty, and then waits for the disk. Meanwhile, a flush
//! writes the title and marks it as clean. Neither the snapshot nor a dirty copy has those changes now, so the
//! scan must read the title again.
//!
//! Rejected: a lock that keeps titles dirty while a scan runs. On a slow disk, some scan is nearly always running.

use std::{
    iter,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
};

use crate::crdt::{SHARDS, TitleId};

/// Counts the titles that were marked as clean, and remembers the latest in each shard.
#[derive(Debug)]
pub(super) struct Cleanings {
    count: AtomicU64,
    /// For each shard, the value of `count` after its latest cleaning.
    latest: Box<[AtomicU64]>,
}

/// The number of cleanings at some moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct CleaningCount(u64);

impl Default for Cleanings {
    fn default() -> Self {
        let latest = iter::repeat_with(AtomicU64::default).take(SHARDS.into()).collect();
        Self { count: AtomicU64::default(), latest }
    }
}

impl Cleanings {
    /// The cleanings so far. A scan calls this before it takes its snapshot.
    pub(super) fn count(&self) -> CleaningCount {
        CleaningCount(self.count.load(SeqCst))
    }

    /// Records a cleaning. Call it after the title is in the tables, and before readers see it as clean.
    pub(super) fn record(&self, title: &TitleId) {
        let count = self.count.fetch_add(1, SeqCst) + 1;
        self.latest_of(title).store(count, SeqCst);
    }

    /// Whether the title, or another in its shard, was marked as clean since `earlier`.
    pub(super) fn may_include(&self, title: &TitleId, earlier: CleaningCount) -> bool {
        self.count.load(SeqCst) > earlier.0 && self.latest_of(title).load(SeqCst) > earlier.0
    }

    fn latest_of(&self, title: &TitleId) -> &AtomicU64 {
        &self.latest[usize::from(title.profile.shard())]
    }
}

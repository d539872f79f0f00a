//! The table of deferred heartbeats.

use std::{
    num::NonZeroUsize,
    sync::atomic::{AtomicBool, Ordering},
};

use indexmap::IndexMap;
use parking_lot::Mutex;
use quick_cache::DefaultHashBuilder;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Entry, Window, continues,
    entry::{Repeated, Report},
    log::append_record,
};
use crate::{
    crdt::{Key, Monotonic, ProfileId, RegisterValue},
    playback::{TitleState, Write},
};

/// Memory of an entry in its shard's map: key, value, hash and index. Twice, because a map grows by doubling.
const ENTRY_OVERHEAD_BYTES: usize = 2 * (size_of::<(Key, Waiting)>() + 3 * size_of::<usize>());

/// The latest deferred heartbeat of each session. Threads share it, and lock only the shard of a profile.
#[derive(Debug)]
pub struct Table {
    shards: Box<[Shard]>,
    shard_bytes_max: usize,
    /// Only read under a shard's lock, so a shard that is empty after closing stays empty.
    is_closed: AtomicBool,
}

/// The result of deferring a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Deferred {
    /// The heartbeat is now its session's entry.
    Latest,
    /// The entry is the same heartbeat, or a later one.
    Obsolete,
}

/// Aligned, so that two locks never share a cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// Iteration order does not depend on the hashes, which keeps simulations deterministic.
    by_key: IndexMap<Key, Waiting, DefaultHashBuilder>,
    bytes: usize,
}

#[derive(Debug)]
struct Waiting {
    report: Report,
    due_at: Monotonic,
}

impl Table {
    /// Creates a table that takes at most `bytes_max` of memory, in equal parts for its shards.
    pub fn new(shards: NonZeroUsize, bytes_max: usize) -> Self {
        Self {
            shards: (0..shards.get()).map(|_| Shard::default()).collect(),
            shard_bytes_max: bytes_max / shards,
            is_closed: AtomicBool::new(false),
        }
    }

    /// Number of shards.
    pub fn shards(&self) -> usize {
        self.shards.len()
    }

    /// Number of entries. It locks each shard in turn.
    pub fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.0.lock().by_key.len()).sum()
    }

    /// Whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Stops deferring for good, because the node is shutting down or its cell is retired.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    /// Whether the table is closed and empty, and therefore stays empty.
    pub fn is_drained(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst) && self.is_empty()
    }

    /// Defers the writes of a heartbeat, if they [continue](continues) the committed title.
    ///
    /// On success, appends a record to `log`, which the caller must write to a file before it
    /// acknowledges the heartbeat. On `None`, nothing has changed, and the caller commits the
    /// writes.
    pub fn defer(
        &self,
        writes: &[Write],
        state: &TitleState,
        window: Window,
        now: Monotonic,
        log: &mut Vec<u8>,
    ) -> Option<Deferred> {
        let lead = continues(writes, state)?;
        let wait = window.wait(lead)?;
        let (position, others) = writes.split_last()?;
        let key = &position.key;
        let report = Report::new(position, others);
        let log_length = log.len();
        // Log even an obsolete heartbeat, because its successor's record may not be in a file yet.
        append_record(log, key, &report);

        let mut waiting = Waiting { report, due_at: now.plus(wait) };
        let mut entries = self.shard_of(&key.title.profile).0.lock();
        let previous = entries.by_key.get(key);
        // A player that reports once in a window would save no write.
        let is_useless = previous.is_none() && wait.is_zero();
        let freed_bytes = previous.map_or(0, |previous| count_bytes(key, &previous.report));
        let is_full = entries.bytes - freed_bytes + count_bytes(key, &waiting.report) > self.shard_bytes_max;
        if is_useless || is_full || self.is_closed.load(Ordering::SeqCst) {
            log.truncate(log_length);
            return None;
        }
        // No commit covers the previous heartbeat yet, and its file is deleted after it was due.
        if let Some(previous) = previous
            && previous.report.stamp > lead.stored
        {
            waiting.due_at = waiting.due_at.min(previous.due_at);
        }
        Some(entries.merge(key, waiting))
    }

    /// Returns the entries of a shard that are due at this time. They stay until [`Self::remove`].
    ///
    /// # Panics
    /// Panics if the table has no such shard.
    pub fn due(&self, shard: usize, at: Monotonic) -> Vec<Entry> {
        self.shards[shard].select(|_, waiting| waiting.due_at <= at)
    }

    /// Returns the entries of a profile. They stay until [`Self::remove`].
    pub fn of_profile(&self, profile: &ProfileId) -> Vec<Entry> {
        self.shard_of(profile).select(|key, _| key.title.profile == *profile)
    }

    /// Removes an entry after the commit of [its writes](Entry::to_writes), unless a later one has replaced it.
    pub fn remove(&self, entry: &Entry) {
        let mut entries = self.shard_of(&entry.key.title.profile).0.lock();
        if entries.by_key.get(&entry.key).is_none_or(|waiting| waiting.report != entry.report) {
            return;
        }
        entries.by_key.swap_remove(&entry.key);
        entries.bytes -= count_bytes(&entry.key, &entry.report);
        if entries.by_key.len() < entries.by_key.capacity() / 4 {
            entries.by_key.shrink_to_fit();
        }
    }

    /// Inserts an entry of the log, which is due at once. It was acknowledged, so the limit does not apply.
    pub(super) fn restore(&self, entry: Entry) {
        let Entry { key, report } = entry;
        let waiting = Waiting { report, due_at: Monotonic::default() };
        self.shard_of(&key.title.profile).0.lock().merge(&key, waiting);
    }

    fn shard_of(&self, profile: &ProfileId) -> &Shard {
        // The upper half, because the lower bits select the cell.
        let hash = (xxh3_64(profile.as_str().as_bytes()) >> 32) as usize;
        &self.shards[hash % self.shards.len()]
    }
}

impl Shard {
    fn select(&self, is_selected: impl Fn(&Key, &Waiting) -> bool) -> Vec<Entry> {
        let mut selected = Vec::new();
        for (key, waiting) in &self.0.lock().by_key {
            if is_selected(key, waiting) {
                selected.push(Entry { key: key.clone(), report: waiting.report.clone() });
            }
        }
        selected
    }
}

impl Entries {
    /// Keeps the greater report, as a register does.
    fn merge(&mut self, key: &Key, new: Waiting) -> Deferred {
        let added_bytes = count_bytes(key, &new.report);
        match self.by_key.get_mut(key) {
            Some(old) if !new.report.wins_over(&old.report) => {
                old.due_at = old.due_at.min(new.due_at);
                return Deferred::Obsolete;
            }
            Some(old) => {
                self.bytes -= count_bytes(key, &old.report);
                *old = new;
            }
            None => drop(self.by_key.insert(key.clone(), new)),
        }
        self.bytes += added_bytes;
        Deferred::Latest
    }
}

/// The memory of an entry, at most.
fn count_bytes(key: &Key, report: &Report) -> usize {
    let allocated = |value: &RegisterValue| if value.is_allocated() { value.len() } else { 0 };
    let mut bytes =
        ENTRY_OVERHEAD_BYTES + key.title.profile.as_str().len() + key.title.content.as_str().len();
    bytes += allocated(&report.value);
    for repeated in &report.repeated {
        bytes += size_of::<Repeated>() + allocated(&repeated.value);
    }
    bytes
}

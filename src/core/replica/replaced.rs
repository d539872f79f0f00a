//! Removes index entries that a later one of the same origin and key has replaced.
//!
//! Without this cleanup, the index would keep an entry for every heartbeat. Each register has the
//! dot of its write, so a new write usually finds the entry that it replaces there. But behind a
//! load balancer, the heartbeats of one session alternate between nodes:
//!
//! ```text
//! write   register   displaced   removed
//! A:10    A:10
//! B:20    B:20       A:10
//! A:30    A:30       B:20        A:10
//! B:40    B:40       A:30        B:20
//! ```
//!
//! An entry is *displaced* if its register does not have its dot. It must stay until its own origin writes the key
//! again, so the replica remembers it in memory. A restart forgets it, and so does a full memory. The entry then
//! stays until the next [purge](super::IndexPurge).
//!
//! Rejected: storing the displaced dots in the register. They differ between replicas, and every title would pay
//! for them on disk long after its last session.

use std::collections::BTreeMap;

use super::{WHOLE_TITLE, recent_entries::RecentEntries};
use crate::{
    crdt::{Dot, Key, Origin, Slot, Version},
    store::{Batch, Read, StoreError},
};

/// Maximum number of entries that wait for the end of a span, as many as a feed lists: 2 MB, and about 10 MB if
/// all were displaced. Further ones stay until the next purge.
const WAITING_MAX: usize = super::LISTED_MAX;

/// The entries that can be removed, now or later.
#[derive(Debug, Clone)]
pub(super) struct ReplacedEntries {
    /// The slot of tombstones.
    tombstone: Slot,
    displaced: RecentEntries,
    /// Replacements that wait until the vector covers the newer entry (rule 5 in
    /// [`crate::replica`]).
    waiting: BTreeMap<Origin, Vec<Replacement>>,
    // Invariant: the number of replacements in `waiting`.
    waiting_len: usize,
    /// Replacements that the last commit covered. The next commit checks their hints.
    covered: Vec<(Dot, Hint)>,
}

/// Two entries of one origin and key.
#[derive(Debug, Clone)]
struct Replacement {
    older: Version,
    newer: Version,
    /// Set if one of the two entries is known only from [`RecentEntries`].
    hint: Option<Box<Hint>>,
}

/// An entry that the index probably has.
#[derive(Debug, Clone)]
struct Hint {
    entry: Dot,
    key: Key,
}

impl ReplacedEntries {
    /// Creates an empty set, which remembers displaced entries in at most `bytes_max`.
    pub(super) fn new(tombstone: Slot, bytes_max: usize) -> Self {
        Self {
            tombstone,
            displaced: RecentEntries::new(bytes_max),
            waiting: BTreeMap::new(),
            waiting_len: 0,
            covered: Vec::new(),
        }
    }

    /// Handles a register whose dot changes from `old` to `new`.
    pub(super) fn handle_overwrite(&mut self, key: &Key, old: Dot, new: Dot) {
        if old.origin == new.origin && old.version < new.version {
            self.wait(old.origin, Replacement { older: old.version, newer: new.version, hint: None });
        } else {
            self.handle_entry(old, key, Some(new));
        }
    }

    /// Handles an entry that is new, or no longer named by its register. `register` is the register's dot.
    pub(super) fn handle_entry(&mut self, entry: Dot, key: &Key, register: Option<Dot>) {
        // A purge gives these keys to other entries, and another sender can answer the same entry with its old key.
        if key.slot == self.tombstone || key.slot == WHOLE_TITLE {
            return;
        }
        let mut latest = entry;
        if let Some(version) = self.displaced.take(entry.origin, key)
            && version != entry.version
        {
            // The displaced one is newer if it came early, as the answer to an entry of another origin.
            let older = version.min(entry.version);
            latest.version = version.max(entry.version);
            let hint = Hint { entry: Dot { version, ..entry }, key: key.clone() };
            self.wait(entry.origin, Replacement { older, newer: latest.version, hint: Some(Box::new(hint)) });
        }
        if register != Some(latest) {
            self.displaced.insert(latest, key);
        }
    }

    fn wait(&mut self, origin: Origin, replacement: Replacement) {
        if self.waiting_len < WAITING_MAX {
            self.waiting_len += 1;
            self.waiting.entry(origin).or_default().push(replacement);
        }
    }

    /// Keeps an entry whose key changes. It can then stand for other entries, too.
    pub(super) fn keep(&mut self, entry: Dot) {
        if let Some(waiting) = self.waiting.get_mut(&entry.origin) {
            self.waiting_len -= waiting.extract_if(.., |it| it.older == entry.version).count();
        }
    }

    /// Keeps all entries of an origin whose span will not end.
    pub(super) fn keep_all(&mut self, origin: Origin) {
        self.waiting_len -= self.waiting.remove(&origin).map_or(0, |waiting| waiting.len());
    }

    /// Adds to a batch the removals that its vector allows. `store` has the state before the batch.
    pub(super) fn remove_covered(&mut self, batch: &mut Batch, store: &dyn Read) -> Result<(), StoreError> {
        let mut confirmed = Vec::new();
        for (older, hint) in self.covered.drain(..) {
            if store.change(hint.entry)? == Some(hint.key) {
                confirmed.push((older, None));
            }
        }
        // Prepend the removals, because the check has not seen what the batch does to the same
        // entries.
        batch.changes.splice(0..0, confirmed);

        for (&origin, &up_to) in &batch.vector {
            let Some(waiting) = self.waiting.get_mut(&origin) else { continue };
            for replacement in waiting.extract_if(.., |it| it.newer <= up_to) {
                self.waiting_len -= 1;
                let older = Dot { origin, version: replacement.older };
                match replacement.hint {
                    None => batch.changes.push((older, None)),
                    // Check the hint in the next commit: its entry may be in this batch, which
                    // reads cannot see yet.
                    Some(hint) => self.covered.push((older, *hint)),
                }
            }
        }
        Ok(())
    }
}

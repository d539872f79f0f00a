//! Removes index entries that lead to nothing, and redirects those of deleted titles to the
//! tombstone.
//!
//! The change index keeps an entry for each key that a replica wrote. When a title is deleted, its
//! entries have to stay. Through them a subscriber receives the tombstone before its version vector
//! covers the deleted write. But they need not contain the deleted keys, and one entry of each
//! origin is enough. After a whole profile is deleted, the ids of its titles leave the index.
//!
//! A sweep reads the whole index, a few entries at a time. It starts after a tombstone, a higher
//! horizon or a restart. That takes weeks for a billion entries, so a node also finds the entries of
//! deleted titles on another thread, and has them [redirected](redirect_entry) at once.

use std::{collections::BTreeMap, time::Duration};

use super::Gc;
use crate::{
    crdt::{Dot, Key, Monotonic, Origin, Span, Version},
    replica::{anti_entropy::AntiEntropy, core::Core},
    store::StoreError,
};

/// Number of entries in a step. Each may cost a read of its title from the disk.
const ENTRIES_MAX: usize = 16;

/// Interval between two steps. A million entries take two hours, and less than 1 % of a core.
const INTERVAL: Duration = Duration::from_millis(100);

/// Number of tombstones whose last entry is remembered. With more, some keep several entries of an
/// origin until the next sweep.
const TOMBSTONES_MAX: usize = 1_024;

/// The progress of a sweep.
#[derive(Debug, Clone)]
pub(super) struct Sweep {
    /// The last entry that was read. `None` between two sweeps.
    cursor: Option<(Origin, Version)>,
    /// Something has changed since this sweep started, so another one follows.
    is_requested: bool,
    next: Monotonic,
    /// The last entry of the current origin that leads to each tombstone.
    entries: BTreeMap<Key, Version>,
}

/// What an index entry leads to.
enum Target {
    /// Registers other than a tombstone. The entry stays as it is.
    Registers,
    /// Only the tombstone under this key.
    Tombstone(Key),
    Nothing,
}

impl Sweep {
    pub(super) fn new(now: Monotonic) -> Self {
        Self { cursor: None, is_requested: true, next: now, entries: BTreeMap::new() }
    }

    pub(super) fn request(&mut self) {
        self.is_requested = true;
    }

    /// When the next step is due. `None` if there is nothing to do.
    pub(super) fn next_timeout(&self) -> Option<Monotonic> {
        (self.is_requested || self.cursor.is_some()).then_some(self.next)
    }

    fn redirect_to_tombstone(&mut self, core: &mut Core, dot: Dot, key: &Key, tombstone: Key) {
        if *key != tombstone {
            core.stage.redirect(dot, tombstone.clone());
        }
        if self.entries.len() == TOMBSTONES_MAX {
            self.entries.clear();
        }
        if let Some(earlier) = self.entries.insert(tombstone, dot.version) {
            core.stage.remove_stale(Dot { version: earlier, ..dot });
        }
    }
}

impl Gc {
    /// Runs the next step of the sweep if it is due. The next turn commits its changes.
    pub(in crate::replica) fn poll(
        &mut self,
        core: &mut Core,
        anti_entropy: &AntiEntropy,
        now: Monotonic,
    ) -> Result<(), StoreError> {
        if self.sweep.next_timeout().is_none_or(|due| now < due) {
            return Ok(());
        }
        self.sweep.next = now.plus(INTERVAL);
        // The scrub removes expired registers first. Until then their entries lead to them.
        if !anti_entropy.is_fully_scrubbed() || !core.spend_reads(ENTRIES_MAX) {
            return Ok(());
        }
        let (origin, after) = self.sweep.cursor.unwrap_or_else(|| {
            self.sweep.is_requested = false;
            (Origin::default(), Version::ZERO)
        });
        let up_to = core.vector().get(origin);
        let entries = core.store.reader().changes(Span { origin, after, up_to }, ENTRIES_MAX)?;
        for (version, key) in &entries {
            let dot = Dot { origin, version: *version };
            match find_target(core, key)? {
                Target::Nothing if version.wall() < core.retain.horizon => core.stage.remove_stale(dot),
                Target::Registers | Target::Nothing => {}
                Target::Tombstone(tombstone) => self.sweep.redirect_to_tombstone(core, dot, key, tombstone),
            }
        }
        self.sweep.cursor = match entries.last() {
            Some((last, _)) if entries.len() == ENTRIES_MAX => Some((origin, *last)),
            Some(_) | None => {
                self.sweep.entries.clear();
                let mut remaining = core.vector().iter().map(|(&origin, _)| origin);
                remaining.find(|&next| next > origin).map(|next| (next, Version::ZERO))
            }
        };
        Ok(())
    }
}

/// Redirects an entry to the tombstone that has deleted its title. Leaves other entries as they are.
pub(in crate::replica) fn redirect_entry(core: &mut Core, dot: Dot) -> Result<(), StoreError> {
    if !core.vector().covers(dot) {
        return Ok(());
    }
    // A commit may have removed the entry since it was found.
    let after = Version::from_u64(dot.version.as_u64().saturating_sub(1));
    let span = Span { origin: dot.origin, after, up_to: dot.version };
    if let Some((_, key)) = core.store.reader().changes(span, 1)?.pop()
        && let Target::Tombstone(tombstone) = find_target(core, &key)?
        && tombstone != key
    {
        core.stage.redirect(dot, tombstone);
    }
    Ok(())
}

fn find_target(core: &Core, key: &Key) -> Result<Target, StoreError> {
    let tombstone = core.options.retain_rule.tombstone;
    let registers = core.store.reader().title(&key.title)?;
    if registers.iter().any(|(slot, _)| *slot != tombstone) {
        return Ok(Target::Registers);
    }
    if !registers.is_empty() {
        return Ok(Target::Tombstone(key.title.key(tombstone)));
    }
    let profile_tombstone = key.title.profile.profile_entry().key(tombstone);
    let is_deleted = core.store.reader().register(&profile_tombstone)?.is_some();
    Ok(if is_deleted { Target::Tombstone(profile_tombstone) } else { Target::Nothing })
}

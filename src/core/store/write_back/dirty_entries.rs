//! Change index entries that have not been written to the table yet.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::Bound::{Excluded, Included, Unbounded},
};

use crate::{
    crdt::{Dot, IndexEntry, Origin, Span, Version},
    store::{RecordNumber, key_bytes},
};

/// Per-entry memory overhead: the version, the record number, and unused slots in the B-tree's
/// nodes.
const ENTRY_OVERHEAD_BYTES: usize = 56;

/// The dirty entries, by origin.
#[derive(Clone, Debug, Default)]
pub(super) struct DirtyEntries {
    origins: BTreeMap<Origin, OriginEntries>,
    // Invariant: equals the memory used by all entries.
    bytes: usize,
}

#[derive(Clone, Debug)]
struct OriginEntries {
    /// Invariant: the table holds no later entry, so most reads and removals can skip it.
    last_in_table: Option<Version>,
    entries: BTreeMap<Version, DirtyEntry>,
}

#[derive(Clone, Debug)]
struct DirtyEntry {
    /// Boxed, because removing an entry from the B-tree shifts its neighbours.
    entry: Box<IndexEntry>,
    /// The journal record that contains this entry.
    record: RecordNumber,
}

impl DirtyEntries {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_origin(&self, origin: Origin) -> bool {
        self.origins.contains_key(&origin)
    }

    /// Registers an origin, with the version of its last entry in the table.
    pub(super) fn add_origin(&mut self, origin: Origin, last_in_table: Option<Version>) {
        self.origins.insert(origin, OriginEntries { last_in_table, entries: BTreeMap::new() });
    }

    /// Whether the table may have an entry.
    pub(super) fn table_may_have(&self, dot: Dot) -> bool {
        let Some(known) = self.origins.get(&dot.origin) else { return true };
        known.last_in_table.is_some_and(|last| dot.version <= last)
    }

    /// Whether the table may have entries of an origin after a version.
    pub(super) fn table_may_have_after(&self, origin: Origin, after: Version) -> bool {
        let Some(known) = self.origins.get(&origin) else { return true };
        known.last_in_table.is_some_and(|last| after < last)
    }

    /// Records that the table is about to get an entry. Call it before the write, so that no reader misses it.
    pub(super) fn announce_in_table(&mut self, dot: Dot) {
        if let Some(known) = self.origins.get_mut(&dot.origin) {
            known.last_in_table = known.last_in_table.max(Some(dot.version));
        }
    }

    /// Adds an entry. Its origin must have been registered with [`Self::add_origin`].
    pub(super) fn insert(&mut self, dot: Dot, entry: &IndexEntry, record: RecordNumber) {
        let known = self.origins.get_mut(&dot.origin).expect("the origin was added");
        self.bytes += entry_bytes(entry);
        let dirty = DirtyEntry { entry: Box::new(entry.clone()), record };
        if let Some(replaced) = known.entries.insert(dot.version, dirty) {
            self.bytes -= entry_bytes(&replaced.entry);
        }
    }

    /// Removes an entry, if a record before `before` has added it.
    pub(super) fn remove(&mut self, dot: Dot, before: RecordNumber) {
        let Some(known) = self.origins.get_mut(&dot.origin) else { return };
        if let Entry::Occupied(dirty) = known.entries.entry(dot.version)
            && dirty.get().record < before
        {
            self.bytes -= entry_bytes(&dirty.remove().entry);
            debug_assert_eq!(self.bytes == 0, self.origins.values().all(|known| known.entries.is_empty()));
        }
    }

    /// The first `limit` entries in a span.
    pub(super) fn range(&self, span: Span, limit: usize) -> Vec<(Version, IndexEntry)> {
        let Span { origin, after, up_to } = span;
        let mut entries = Vec::new();
        if let Some(known) = self.origins.get(&origin)
            && after < up_to
        {
            for (&version, dirty) in known.entries.range((Excluded(after), Included(up_to))).take(limit) {
                entries.push((version, IndexEntry::clone(&dirty.entry)));
            }
        }
        entries
    }

    /// Visits up to `visits` entries after a dot, and selects those added by records before
    /// `before`. Returns the last entry visited, or `None` if no entries remain.
    pub(super) fn select_old(
        &self,
        after: Dot,
        before: RecordNumber,
        mut visits: usize,
        selected: &mut Vec<(Dot, Option<IndexEntry>)>,
    ) -> Option<Dot> {
        let mut last = after;
        for (&origin, known) in self.origins.range(after.origin..) {
            let after = if origin == after.origin { after.version } else { Version::ZERO };
            for (&version, dirty) in known.entries.range((Excluded(after), Unbounded)) {
                if visits == 0 {
                    return Some(last);
                }
                visits -= 1;
                last = Dot { origin, version };
                if dirty.record < before {
                    selected.push((last, Some(IndexEntry::clone(&dirty.entry))));
                }
            }
        }
        None
    }
}

fn entry_bytes(entry: &IndexEntry) -> usize {
    ENTRY_OVERHEAD_BYTES + key_bytes(&entry.key.title)
}

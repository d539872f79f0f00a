//! Finds an origin's recent index entry by its key, which the change index cannot do.

use std::collections::HashMap;

use quick_cache::DefaultHashBuilder;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::crdt::{EntryKey, EntryKind, Origin, TitleId, Version};

/// Memory of a slot in a hash table: a hash, a version, and a control byte.
const SLOT_BYTES: usize = 17;

/// A map from origin and key to a version, in limited memory.
///
/// The map consists of two hash tables. When the newer one fills up, it replaces the older one,
/// which evicts the oldest insertions.
///
/// Only key hashes are stored, so a result is a hint that the caller must check against the index.
#[derive(Debug, Clone)]
pub(super) struct RecentEntries {
    newer: HashMap<EntryHash, Version, DefaultHashBuilder>,
    older: HashMap<EntryHash, Version, DefaultHashBuilder>,
    /// Number of entries at which a table is full.
    len_max: usize,
}

impl RecentEntries {
    /// Creates an empty map that grows to at most `bytes_max`.
    pub(super) fn new(bytes_max: usize) -> Self {
        // A table has a power of two of slots, and grows when seven in eight are used.
        let slots = 1 << (bytes_max / 2 / SLOT_BYTES).max(8).ilog2();
        Self { newer: HashMap::default(), older: HashMap::default(), len_max: slots / 8 * 7 }
    }

    /// The remembered version of an origin's entry for a key.
    pub(super) fn get(&self, hash: EntryHash) -> Option<Version> {
        self.newer.get(&hash).or_else(|| self.older.get(&hash)).copied()
    }

    /// Remembers an entry, and returns the version that it replaces.
    pub(super) fn insert(&mut self, hash: EntryHash, version: Version) -> Option<Version> {
        if self.newer.len() == self.len_max {
            std::mem::swap(&mut self.newer, &mut self.older);
            self.newer.clear();
        }
        self.newer.insert(hash, version).or_else(|| self.older.get(&hash).copied())
    }
}

/// The hash of an origin and a key. It is the same in each run.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct EntryHash(u64);

impl EntryHash {
    pub(super) fn new(origin: Origin, key: &EntryKey) -> Self {
        let title = hash_title(&key.title);
        let seed = match key.kind {
            EntryKind::FilteredTitle => title,
            EntryKind::WholeTitle => !title,
            EntryKind::Register(slot) => xxh3_64_with_seed(&slot.id, title ^ u64::from(slot.kind)),
        };
        Self(xxh3_64_with_seed(origin.as_bytes(), seed))
    }
}

/// A hash of a title's id that is the same in each run.
pub(super) fn hash_title(title: &TitleId) -> u64 {
    let profile = xxh3_64_with_seed(title.profile.as_str().as_bytes(), 0);
    xxh3_64_with_seed(title.content.as_str().as_bytes(), profile)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_map_forgets_the_oldest_entries_and_stays_within_its_memory() {
        let bytes_max = 100_000;
        let mut recent = RecentEntries::new(bytes_max);
        let hash = |origin, number| {
            let title = TitleId::parse("ada", &format!("film {number}")).unwrap();
            EntryHash::new(Origin::from_random(origin), &title.entry(EntryKind::FilteredTitle))
        };
        for number in 1..=10_000 {
            recent.insert(hash(1, number), Version::from_u64(number));
        }
        assert!((recent.newer.capacity() + recent.older.capacity()) / 7 * 8 * SLOT_BYTES <= bytes_max);
        assert_eq!(recent.get(hash(1, 1)), None);
        assert_eq!(recent.get(hash(2, 8_000)), None);
        assert_eq!(recent.insert(hash(1, 8_000), Version::ZERO), Some(Version::from_u64(8_000)));
        assert_eq!(recent.get(hash(1, 8_000)), Some(Version::ZERO));
    }
}

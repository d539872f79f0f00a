//! Finds an origin's recent index entry by its key, which the change index cannot do.

use std::collections::HashMap;

use quick_cache::DefaultHashBuilder;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::crdt::{Dot, Key, Origin, TitleId, Version};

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
    newer: HashMap<u64, Version, DefaultHashBuilder>,
    older: HashMap<u64, Version, DefaultHashBuilder>,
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

    /// Remembers an entry, in place of any other one of its origin and key.
    pub(super) fn insert(&mut self, entry: Dot, key: &Key) {
        if self.newer.len() == self.len_max {
            std::mem::swap(&mut self.newer, &mut self.older);
            self.newer.clear();
        }
        self.newer.insert(hash_entry(entry.origin, key), entry.version);
    }

    /// Returns the version of an origin's entry for a key, and forgets it.
    pub(super) fn take(&mut self, origin: Origin, key: &Key) -> Option<Version> {
        if self.newer.is_empty() {
            return None;
        }
        let hash = hash_entry(origin, key);
        let version = self.newer.get_mut(&hash).or_else(|| self.older.get_mut(&hash))?;
        // The slot stays. Removals would leave markers, for which a table grows beyond its limit.
        Some(std::mem::replace(version, Version::ZERO)).filter(|&version| version != Version::ZERO)
    }
}

/// A hash of a title's id that is the same in each run.
pub(super) fn hash_title(title: &TitleId) -> u64 {
    let profile = xxh3_64_with_seed(title.profile.as_str().as_bytes(), 0);
    xxh3_64_with_seed(title.content.as_str().as_bytes(), profile)
}

/// A hash of a key that is stable across runs.
pub(super) fn hash_key(key: &Key) -> u64 {
    xxh3_64_with_seed(&key.slot.id, hash_title(&key.title) ^ u64::from(key.slot.kind))
}

fn hash_entry(origin: Origin, key: &Key) -> u64 {
    xxh3_64_with_seed(origin.as_bytes(), hash_key(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crdt::Slot;

    #[test]
    fn full_map_forgets_the_oldest_entries_and_stays_within_its_memory() {
        let bytes_max = 100_000;
        let mut recent = RecentEntries::new(bytes_max);
        let origin = Origin::from_random(1);
        let key = |number| TitleId::parse("ada", &format!("film {number}")).expect("ids").key(Slot::FIRST);
        for number in 1..=10_000 {
            recent.insert(Dot { origin, version: Version::from_u64(number) }, &key(number));
        }
        assert!((recent.newer.capacity() + recent.older.capacity()) / 7 * 8 * SLOT_BYTES <= bytes_max);
        assert_eq!(recent.take(origin, &key(1)), None);
        assert_eq!(recent.take(Origin::from_random(2), &key(9_000)), None);
        assert_eq!(recent.take(origin, &key(9_000)), Some(Version::from_u64(9_000)));
        assert_eq!(recent.take(origin, &key(9_000)), None);
    }
}

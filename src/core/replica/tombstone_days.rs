//! Remembers the days of any number of tombstones in limited memory.

use std::collections::HashMap;

use quick_cache::DefaultHashBuilder;

use super::recent_entries::hash_title;
use crate::crdt::{Day, TitleId};

/// Number of days in a block: a cache line.
const BLOCK_DAYS: usize = 32;

/// Number of days in its block that a title raises.
const PROBES: usize = 3;

/// Memory of a slot in the hash table: the block, its number, and a control byte.
const SLOT_BYTES: usize = size_of::<(u32, Block)>() + 1;

type Block = [Day; BLOCK_DAYS];

/// An upper bound for the day of each title's tombstone.
///
/// This is a blocked Bloom filter (Putze et al. 2007) with days instead of bits. Each title raises a few days of
/// one block, and collisions can only raise them further. So the answer is never too early, and too many
/// tombstones only cost a purge more lookups. Blocks are allocated on demand, since most stores have few tombstones.
#[derive(Clone, Debug)]
pub(super) struct TombstoneDays {
    blocks: HashMap<u32, Block, DefaultHashBuilder>,
    blocks_max: u32,
}

impl TombstoneDays {
    /// Creates an empty set that grows to at most `bytes_max`.
    pub(super) fn new(bytes_max: usize) -> Self {
        // A table has a power of two of slots, and grows when seven in eight are used.
        let slots: usize = 1 << (bytes_max / SLOT_BYTES).max(8).ilog2();
        Self { blocks: HashMap::default(), blocks_max: u32::try_from(slots / 8 * 7).unwrap_or(u32::MAX) }
    }

    /// Remembers the tombstone of a title, or of a profile's own entry.
    pub(super) fn insert(&mut self, title: &TitleId, day: Day) {
        let (number, probes) = self.locate(title);
        let block = self.blocks.entry(number).or_default();
        for probe in probes {
            block[probe] = block[probe].max(day);
        }
    }

    /// Whether a title may have a tombstone of this day or a later one.
    pub(super) fn may_cover(&self, title: &TitleId, day: Day) -> bool {
        let (number, probes) = self.locate(title);
        self.blocks.get(&number).is_some_and(|block| probes.iter().all(|&probe| block[probe] >= day))
    }

    /// The number of a title's block, and its places in it.
    fn locate(&self, title: &TitleId) -> (u32, [usize; PROBES]) {
        let [first, second, third, _, rest @ ..] = hash_title(title).to_le_bytes();
        let number = u32::from_le_bytes(rest) % self.blocks_max;
        (number, [first, second, third].map(|byte| usize::from(byte) % BLOCK_DAYS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn title(number: u16) -> TitleId {
        TitleId::parse("ada", &format!("film {number}")).unwrap()
    }

    #[test]
    fn no_tombstone_is_forgotten_however_small_the_memory() {
        for bytes_max in [0, 10_000] {
            let mut days = TombstoneDays::new(bytes_max);
            for number in 0..10_000 {
                days.insert(&title(number), Day(number % 365));
            }
            assert!((0..10_000).all(|number| days.may_cover(&title(number), Day(number % 365))));
            assert!(days.blocks.capacity() / 7 * 8 * SLOT_BYTES <= bytes_max.max(8 * SLOT_BYTES));
        }
    }

    #[test]
    fn forty_bytes_per_tombstone_leave_few_false_positives() {
        let mut days = TombstoneDays::new(40 * 2_000);
        for number in 0..2_000 {
            days.insert(&title(number), Day(100));
        }
        assert!((0..2_000).all(|number| !days.may_cover(&title(number), Day(101))));
        let false_positives =
            (2_000..12_000).filter(|&number| days.may_cover(&title(number), Day(1))).count();
        assert!(false_positives < 200, "{false_positives} of 10,000");
    }
}

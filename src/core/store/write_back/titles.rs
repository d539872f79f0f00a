//! Titles in memory.

use std::sync::Arc;

use arrayvec::ArrayVec;
use quick_cache::{
    DefaultHashBuilder, OptionsBuilder, Weighter,
    sync::{Cache, DefaultLifecycle},
};

use crate::{
    crdt::{Register, Slot, TitleId},
    store::{
        RecordNumber,
        batch::{SlotChange, find_slot, get_slot, register_bytes, title_bytes, title_id_bytes},
    },
};

/// Size of a typical title with one session. Only a sizing hint for the cache, not a limit.
const USUAL_TITLE_BYTES: u64 = 512;

/// Memory of a title besides its id and registers: the cache's entry and its hash table.
const TITLE_OVERHEAD_BYTES: usize = 128;

/// Maximum number of dirty registers of a title. A heartbeat replaces at most four: the position, the player's
/// state, the next title and the end.
const DIRTY_REGISTERS_MAX: usize = 4;

/// Maximum number of cache shards, each with its own lock. A heartbeat takes its title's lock
/// several times. With the library's default of four shards per core, another core has usually
/// touched the lock in between, which is slow.
const SHARDS_MAX: u64 = 256;

/// Minimum size of a cache shard: enough for several of the largest titles.
const SHARD_BYTES_MIN: u64 = 512 * 1024;

pub(super) type Titles = Cache<TitleId, CachedTitle, TitleWeighter>;

/// A title in memory.
#[derive(Clone, Debug)]
pub(super) struct CachedTitle {
    /// The registers, ordered by slot and shared with readers. `None` for a profile without a
    /// tombstone or settings, which is the common case. Sharing one empty list would make all
    /// threads contend for its reference count.
    registers: Option<Arc<[(Slot, Register)]>>,
    dirty: Option<Dirty>,
    // Invariant: equals the memory used by this entry and `registers`, excluding the title's id.
    bytes: usize,
}

/// A title's unflushed changes, all of which come from its latest commit.
#[derive(Clone, Debug)]
struct Dirty {
    /// The journal record of the title's latest commit.
    record: RecordNumber,
    /// The indexes in `registers` that the commit replaced. Empty after a write-through: the title
    /// stays dirty, so that its next commit does not add it to the flush queue a second time.
    indexes: ArrayVec<u16, DIRTY_REGISTERS_MAX>,
}

/// When the changes of a title go to the tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WritePolicy {
    /// Write-through: as part of the commit.
    Through,
    /// Write-back: during a flush, unless a later commit replaces the changes.
    Back,
}

impl CachedTitle {
    /// Creates a clean title from registers read from the tables.
    pub(super) fn new(registers: Vec<(Slot, Register)>) -> Self {
        let bytes = title_bytes(&registers);
        let registers = (!registers.is_empty()).then(|| registers.into());
        Self { registers, dirty: None, bytes: TITLE_OVERHEAD_BYTES + bytes }
    }

    pub(super) fn registers(&self) -> &[(Slot, Register)] {
        self.registers.as_deref().unwrap_or_default()
    }

    pub(super) fn into_registers(self) -> Option<Arc<[(Slot, Register)]>> {
        self.registers
    }

    pub(super) fn register(&self, slot: Slot) -> Option<&Register> {
        get_slot(self.registers(), slot)
    }

    pub(super) fn is_dirty(&self) -> bool {
        self.dirty.is_some()
    }

    /// The record of the latest commit, if the title is dirty.
    pub(super) fn dirty_record(&self) -> Option<RecordNumber> {
        self.dirty.as_ref().map(|dirty| dirty.record)
    }

    /// The slots whose latest registers the tables lack.
    pub(super) fn dirty_slots(&self) -> impl Iterator<Item = Slot> {
        let indexes = self.dirty.iter().flat_map(|dirty| &dirty.indexes);
        indexes.map(|&index| self.registers()[usize::from(index)].0)
    }

    /// Memory that the cache cannot evict: all of a dirty title.
    pub(super) fn dirty_bytes(&self) -> usize {
        if self.is_dirty() { self.bytes } else { 0 }
    }

    /// Memory that the cache can evict.
    pub(super) fn clean_bytes(&self) -> usize {
        self.bytes - self.dirty_bytes()
    }

    /// The title's size after `changes`. Returns `None` if they cannot be written back: they must
    /// only replace a few registers, including all dirty ones.
    pub(super) fn bytes_if_written_back(&self, changes: &[SlotChange]) -> Option<usize> {
        if !(1..=DIRTY_REGISTERS_MAX).contains(&changes.len()) {
            return None;
        }
        // A title remembers only the record of its latest commit, so earlier changes cannot stay dirty.
        if self.dirty_slots().any(|slot| get_slot(changes, slot).is_none()) {
            return None;
        }
        let mut bytes = self.bytes;
        for (slot, register) in changes {
            bytes += register_bytes(register.as_ref()?);
            bytes -= register_bytes(self.register(*slot)?);
        }
        Some(bytes)
    }

    /// Applies a commit.
    pub(super) fn apply(&mut self, changes: &[SlotChange], policy: WritePolicy, record: RecordNumber) {
        for (slot, register) in changes {
            self.set(*slot, register.as_ref());
        }
        debug_assert_eq!(self.bytes, TITLE_OVERHEAD_BYTES + title_bytes(self.registers()));
        if policy == WritePolicy::Through && !self.is_dirty() {
            return;
        }
        let mut indexes = ArrayVec::new();
        if policy == WritePolicy::Back {
            for (slot, _) in changes {
                let index = find_slot(self.registers(), *slot).expect("deletions are written through");
                indexes.push(u16::try_from(index).expect("a title has a few hundred registers"));
            }
        }
        self.dirty = Some(Dirty { record, indexes });
    }

    /// Lets the cache evict the title.
    pub(super) fn mark_clean(&mut self) {
        self.dirty = None;
    }

    fn set(&mut self, slot: Slot, register: Option<&Register>) {
        let found = find_slot(self.registers(), slot);
        self.bytes += register.map_or(0, register_bytes);
        if let Ok(index) = found {
            self.bytes -= register_bytes(&self.registers()[index].1);
        }
        let (before, after) = match (found, register) {
            (Ok(index), Some(register)) => {
                // Copies the list only if a reader still uses it.
                Arc::make_mut(self.registers.as_mut().expect("it has this register"))[index].1 =
                    register.clone();
                return;
            }
            (Ok(index), None) => (&self.registers()[..index], &self.registers()[index + 1..]),
            (Err(index), Some(_)) => self.registers().split_at(index),
            (Err(_), None) => return,
        };
        let added = register.map(|register| (slot, register.clone()));
        self.registers = Some(before.iter().cloned().chain(added).chain(after.iter().cloned()).collect());
    }
}

/// Creates a cache for clean titles of this total size.
pub(super) fn new_titles(capacity: u64) -> Titles {
    let shards = (capacity / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
    let options = OptionsBuilder::new()
        .estimated_items_capacity(usize::try_from(capacity / USUAL_TITLE_BYTES).unwrap_or(usize::MAX))
        .weight_capacity(capacity)
        // Round down to a power of two; the library would round up.
        .shards(1 << shards.ilog2())
        .build()
        .expect("both capacities are set");
    Cache::with_options(options, TitleWeighter, DefaultHashBuilder::default(), DefaultLifecycle::default())
}

/// Evicts clean titles until the cache is within its capacity.
pub(super) fn evict_excess(titles: &Titles) {
    // The library offers no explicit eviction, but evicts whenever the capacity is set.
    titles.set_capacity(titles.capacity());
}

/// Weighs a clean title by its size in memory. A dirty one has no weight, and so the cache never evicts it.
#[derive(Clone, Debug)]
pub(super) struct TitleWeighter;

impl Weighter<TitleId, CachedTitle> for TitleWeighter {
    fn weight(&self, title: &TitleId, cached: &CachedTitle) -> u64 {
        if cached.is_dirty() { 0 } else { (cached.bytes + title_id_bytes(title)) as u64 }
    }
}

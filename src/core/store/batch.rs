//! The changes of a turn.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use quick_cache::DefaultHashBuilder;
use smallvec::SmallVec;

use crate::crdt::{
    Dot, INLINE_BYTES_MAX, IndexEntry, Key, Monotonic, Register, Slot, TitleId, VersionVector,
};

/// All changes of one turn. A later change replaces an earlier one of the same key.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Registers to store or to delete.
    pub registers: RegisterChanges,
    /// Change index entries to store, or to delete (`None`).
    pub changes: Vec<(Dot, Option<IndexEntry>)>,
    /// Versions to raise in the vector.
    pub vector: VersionVector,
    /// Metadata to store.
    pub metadata: BTreeMap<String, Vec<u8>>,
    /// Time of the commit. A cache needs it to tell which changes are old. It is not stored.
    pub time: Monotonic,
    /// Whether the batch is part of a bulk copy, which later commits are unlikely to overwrite.
    /// This flag is not stored.
    pub is_bulk: bool,
}

impl Batch {
    /// Returns whether the batch contains no changes.
    pub fn is_empty(&self) -> bool {
        self.registers.is_empty()
            && self.changes.is_empty()
            && self.vector.is_empty()
            && self.metadata.is_empty()
    }
}

/// A register to store in a slot, or its deletion (`None`).
pub type SlotChange = (Slot, Option<Register>);

/// Changes of registers, by title.
///
/// Titles keep the order in which they were added, so that a simulation does the same in each run.
#[derive(Clone, Default, Debug)]
pub struct RegisterChanges {
    titles: IndexMap<TitleId, SmallVec<SlotChange, 1>, DefaultHashBuilder>,
    len: usize,
}

impl RegisterChanges {
    /// Creates an empty set with room for the registers of this many titles.
    pub fn with_capacity(titles: usize) -> Self {
        Self { titles: IndexMap::with_capacity_and_hasher(titles, DefaultHashBuilder::default()), len: 0 }
    }

    /// Stores a register, or deletes it (`None`).
    pub fn insert(&mut self, key: Key, register: Option<Register>) {
        let slots = self.titles.entry(key.title).or_default();
        match find_slot(slots, key.slot) {
            Ok(index) => slots[index].1 = register,
            Err(index) => {
                slots.insert(index, (key.slot, register));
                self.len += 1;
            }
        }
    }

    /// Stores a title again with its readable registers. A title without any is removed.
    pub fn rewrite(&mut self, title: TitleId) {
        self.titles.entry(title).or_default();
    }

    /// The change of a register, or `None` if the batch does not change it.
    pub fn get(&self, key: &Key) -> Option<&Option<Register>> {
        get_slot(self.titles.get(&key.title)?, key.slot)
    }

    /// The changes of a title, ordered by slot.
    pub fn title(&self, title: &TitleId) -> &[SlotChange] {
        self.titles.get(title).map_or(&[], SmallVec::as_slice)
    }

    /// The titles with their changes, ordered by slot.
    pub fn titles(&self) -> impl ExactSizeIterator<Item = (&TitleId, &[SlotChange])> {
        self.titles.iter().map(|(title, slots)| (title, slots.as_slice()))
    }

    /// All changes.
    pub fn iter(&self) -> impl Iterator<Item = (Key, &Option<Register>)> {
        self.titles().flat_map(|(title, slots)| slots.iter().map(|(slot, change)| (title.key(*slot), change)))
    }

    /// Number of changed registers.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether no title changes.
    pub fn is_empty(&self) -> bool {
        self.titles.is_empty()
    }
}

impl PartialEq for RegisterChanges {
    fn eq(&self, other: &Self) -> bool {
        self.titles == other.titles
    }
}

impl Eq for RegisterChanges {}

impl<const N: usize> From<[(Key, Option<Register>); N]> for RegisterChanges {
    fn from(changes: [(Key, Option<Register>); N]) -> Self {
        let mut registers = Self::default();
        for (key, register) in changes {
            registers.insert(key, register);
        }
        registers
    }
}

/// Applies changes to a title's registers, which are ordered by slot.
pub fn apply_changes(mut registers: Vec<(Slot, Register)>, changes: &[SlotChange]) -> Vec<(Slot, Register)> {
    registers.retain(|(slot, _)| find_slot(changes, *slot).is_err());
    for (slot, register) in changes {
        registers.extend(register.clone().map(|register| (*slot, register)));
    }
    registers.sort_by_key(|(slot, _)| *slot);
    registers
}

/// Finds a slot's entry in a list that is ordered by slot.
pub fn get_slot<T>(slots: &[(Slot, T)], slot: Slot) -> Option<&T> {
    find_slot(slots, slot).ok().map(|index| &slots[index].1)
}

/// Memory of a shared allocation besides its content: two reference counts, and the allocator's rounding.
const ALLOCATION_BYTES: usize = 24;

/// Memory of a register with its slot and its value.
pub fn register_bytes(register: &Register) -> usize {
    let allocated = if register.value.is_allocated() { ALLOCATION_BYTES + register.value.len() } else { 0 };
    size_of::<(Slot, Register)>() + allocated
}

/// Memory of all registers of a title.
pub fn title_bytes(registers: &[(Slot, Register)]) -> usize {
    registers.iter().map(|(_, register)| register_bytes(register)).sum()
}

/// Memory of a key of this title, with its ids.
pub fn key_bytes(title: &TitleId) -> usize {
    size_of::<Slot>().next_multiple_of(align_of::<Key>()) + title_id_bytes(title)
}

/// Memory of a title's id. Only long ids have an allocation of their own.
pub(super) fn title_id_bytes(title: &TitleId) -> usize {
    let lengths = [title.profile.as_str().len(), title.content.as_str().len()];
    let long = lengths.into_iter().filter(|&length| length > INLINE_BYTES_MAX);
    size_of::<TitleId>() + long.map(|length| ALLOCATION_BYTES + length).sum::<usize>()
}

/// The index of a slot, or the index at which it belongs.
pub(super) fn find_slot<T>(slots: &[(Slot, T)], slot: Slot) -> Result<usize, usize> {
    slots.binary_search_by(|(other, _)| other.cmp(&slot))
}

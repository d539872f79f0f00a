//! Erasures of a series.
//!
//! The node that accepts the request writes a tombstone for each title that it knows to be in the
//! series. It cannot know an episode that only an offline phone or an isolated region has seen, so
//! it also stores a [`SeriesErasure`] in the profile's own entry.
//!
//! A merge cannot apply that register, because a title's series is part of its values. Instead,
//! every read hides the late reports that it covers, until a purge
//! [gives their titles a tombstone](SeriesErasures::missing_tombstone).
//!
//! A profile keeps only its [latest series erasures](super::slot::SERIES_ERASURES_MAX). The titles
//! of an older one stay erased through their tombstones.

use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::{
    crdt::{ProfileId, Register, Slot, Stamp, TitleId, WallTime, decode, encode_named},
    playback::{
        Sample, Series, SlotKind, Tombstone, Watched, Write,
        slot::{TOMBSTONE, WATCHED, is_position},
    },
};

/// Format version of the values that this build writes.
const FORMAT: u8 = 2;

/// The stored record that a series was erased.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeriesErasure {
    /// The erasure covers every title with a report or mark that names this series.
    pub series: Series,
    /// When the erasure was requested, and the last stamp it covers.
    pub tombstone: Tombstone,
}

/// A profile's series erasures. Most profiles have none.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SeriesErasures(Option<Arc<[SeriesErasure]>>);

impl SeriesErasure {
    /// Returns the write that stores the erasure, replacing any earlier one of the same series.
    pub fn to_write(&self, profile: &ProfileId) -> Write {
        let Tombstone { stamp, requested_at } = self.tombstone;
        let hash = Sha256::digest(self.series.as_str());
        let slot = Slot { kind: TOMBSTONE.kind, id: std::array::from_fn(|index| hash[index]) };
        Write {
            key: profile.profile_entry().key(slot),
            stamp,
            value: encode_named(FORMAT, &(&self.series, requested_at)).into(),
        }
    }

    /// Decodes a register in a profile's own entry, if it holds a series erasure.
    pub fn decode(slot: Slot, register: &Register) -> Option<Self> {
        if SlotKind::from_slot(slot) != Some(SlotKind::Tombstone) || slot == TOMBSTONE {
            return None;
        }
        let (series, requested_at) = decode(FORMAT, &register.value).ok()?;
        Some(Self { series, tombstone: Tombstone { stamp: register.stamp, requested_at } })
    }
}

impl SeriesErasures {
    /// Collects the series erasures from a profile's own entry.
    pub fn new(registers: &[(Slot, Register)]) -> Self {
        let erasures: Vec<_> =
            registers.iter().filter_map(|(slot, register)| SeriesErasure::decode(*slot, register)).collect();
        if erasures.is_empty() { Self(None) } else { Self(Some(erasures.into())) }
    }

    /// Whether the profile has no series erasures.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Stamp of the latest erasure.
    pub fn latest(&self) -> Option<Stamp> {
        self.0.as_ref()?.iter().map(|erasure| erasure.tombstone.stamp).max()
    }

    /// The last event time that is erased in this series.
    pub(super) fn erased_until(&self, series: &Series) -> Option<WallTime> {
        Some(self.of_series(series)?.stamp.time)
    }

    /// Filters out a title's erased registers.
    #[must_use]
    pub fn apply(&self, registers: Arc<[(Slot, Register)]>) -> Arc<[(Slot, Register)]> {
        let Some(tombstone) = self.hiding(&registers) else { return registers };
        registers
            .iter()
            .filter(|(slot, register)| !hides(tombstone, *slot, register.stamp))
            .cloned()
            .collect()
    }

    /// Returns the tombstone that deletes a title's hidden registers, if it has any. Every node
    /// computes the same write, and it does not affect what reads return.
    pub fn missing_tombstone(&self, title: &TitleId, registers: &[(Slot, Register)]) -> Option<Write> {
        Some(self.hiding(registers)?.to_write(title))
    }

    /// Whether a write to a title with these `registers` would be hidden immediately.
    pub fn covers(&self, registers: &[(Slot, Register)], write: &Write) -> bool {
        let Write { key, stamp, value } = write;
        let others = values(registers).filter(|(slot, _)| *slot != key.slot);
        let tombstone = self.of_title(others.chain([(key.slot, &**value)]));
        tombstone.is_some_and(|tombstone| hides(tombstone, key.slot, *stamp))
    }

    /// The erasure that hides some of a title's registers.
    fn hiding(&self, registers: &[(Slot, Register)]) -> Option<Tombstone> {
        let tombstone = self.of_title(values(registers))?;
        registers.iter().any(|(slot, register)| hides(tombstone, *slot, register.stamp)).then_some(tombstone)
    }

    /// The latest erasure of any series that a title's values name.
    fn of_title<'a>(&self, values: impl Iterator<Item = (Slot, &'a [u8])>) -> Option<Tombstone> {
        if self.is_empty() {
            return None;
        }
        let mut named: Vec<_> = values.filter_map(|(slot, value)| named_series(slot, value)).collect();
        // A title's reports usually all name the same series, so this saves most searches.
        named.dedup();
        named.iter().filter_map(|series| self.of_series(series)).max()
    }

    fn of_series(&self, series: &Series) -> Option<Tombstone> {
        Some(self.0.as_ref()?.iter().find(|erasure| erasure.series == *series)?.tombstone)
    }
}

/// Returns the series that a report or a mark names.
pub(super) fn named_series(slot: Slot, value: &[u8]) -> Option<Series> {
    if slot == WATCHED {
        Watched::decode(value).ok()?.series
    } else if is_position(slot) {
        Sample::decode(value).ok()?.series
    } else {
        None
    }
}

fn values(registers: &[(Slot, Register)]) -> impl Iterator<Item = (Slot, &[u8])> {
    registers.iter().map(|(slot, register)| (*slot, &*register.value))
}

/// A title's own tombstone stays visible, because it ends the title's sessions.
fn hides(tombstone: Tombstone, slot: Slot, stamp: Stamp) -> bool {
    slot != TOMBSTONE && stamp <= tombstone.stamp
}

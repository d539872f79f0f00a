//! Hides what the erasures of parts of a profile cover.
//!
//! A merge cannot apply a [`SeriesErasure`], because a title's series is part of its values. Instead,
//! every read hides the late reports that it covers, until a purge
//! [removes them](PartialErasures::remove_hidden). The same holds for the time ranges of [`format7`].
//!
//! A profile keeps only its [latest partial erasures](super::slot::SERIES_ERASURES_MAX). The titles
//! of an older one stay erased through their tombstones.

use std::sync::Arc;

use crate::{
    crdt::{Register, Slot, Stamp, TitleId, WallTime},
    playback::{
        Series, SeriesErasure, Tombstone, Write,
        format7::{self, RangeErasure},
        series_erasure::named_series,
        slot::TOMBSTONE,
    },
};

/// The erasure of a part of a profile.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PartialErasure {
    /// Of a series.
    Series(SeriesErasure),
    /// Of a time range.
    Range(RangeErasure),
}

impl PartialErasure {
    /// Decodes a register in a profile's own entry, if it holds a partial erasure.
    pub fn decode(slot: Slot, register: &Register) -> Option<Self> {
        let of_series =
            SeriesErasure::decode(slot, register).or_else(|| format7::decode_series_erasure(slot, register));
        of_series.map(Self::Series).or_else(|| RangeErasure::decode(slot, register).map(Self::Range))
    }

    /// When the erasure was requested, and the last stamp it covers.
    pub const fn tombstone(&self) -> Tombstone {
        match self {
            Self::Series(SeriesErasure { tombstone, .. }) | Self::Range(RangeErasure { tombstone, .. }) => {
                *tombstone
            }
        }
    }
}

/// A profile's partial erasures. Most profiles have none.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct PartialErasures(Option<Arc<Erasures>>);

#[derive(PartialEq, Eq, Default, Debug)]
struct Erasures {
    series: Vec<SeriesErasure>,
    ranges: Vec<RangeErasure>,
}

impl PartialErasures {
    /// Collects the partial erasures from a profile's own entry.
    pub fn new(registers: &[(Slot, Register)]) -> Self {
        let mut erasures = Erasures::default();
        for (slot, register) in registers {
            match PartialErasure::decode(*slot, register) {
                Some(PartialErasure::Series(erasure)) => erasures.series.push(erasure),
                Some(PartialErasure::Range(erasure)) => erasures.ranges.push(erasure),
                None => {}
            }
        }
        Self((erasures != Erasures::default()).then(|| Arc::new(erasures)))
    }

    /// Whether the profile has no partial erasures.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Stamp of the latest erasure.
    pub fn latest(&self) -> Option<Stamp> {
        let Erasures { series, ranges } = self.0.as_deref()?;
        let of_series = series.iter().map(|erasure| erasure.tombstone.stamp);
        of_series.chain(ranges.iter().map(|erasure| erasure.tombstone.stamp)).max()
    }

    /// The greatest stamp among a title's blanks. Other hidden registers are never later than their erasure.
    pub(super) fn latest_hidden(&self, registers: &[(Slot, Register)]) -> Option<Stamp> {
        self.0.as_ref()?;
        registers.iter().filter(|(_, it)| format7::is_blank(it)).map(|(_, register)| register.stamp).max()
    }

    /// The last event time that may be erased in a title of this series.
    pub(super) fn erased_until(&self, series: Option<&Series>) -> Option<WallTime> {
        let erasures = self.0.as_deref()?;
        let of_series = series.and_then(|series| erasures.of_series(series));
        let of_ranges = erasures.ranges.iter().map(RangeErasure::erased_until).max();
        of_series.map(|tombstone| tombstone.stamp.time).max(of_ranges)
    }

    /// Filters out a title's erased registers.
    #[must_use]
    pub fn apply(&self, registers: Arc<[(Slot, Register)]>) -> Arc<[(Slot, Register)]> {
        let Some(erasures) = &self.0 else { return registers };
        let of_series = erasures.of_title(values(&registers));
        let is_visible = |(slot, register): &&(Slot, Register)| {
            !erasures.hides(of_series, *slot, register.stamp) && !format7::is_blank(register)
        };
        if registers.iter().all(|register| is_visible(&register)) {
            return registers;
        }
        registers.iter().filter(is_visible).cloned().collect()
    }

    /// Returns the writes that remove a title's hidden registers. Every node computes the same
    /// writes, and they do not affect what reads return.
    pub fn remove_hidden(&self, title: &TitleId, registers: &[(Slot, Register)]) -> Vec<Write> {
        let Some(erasures) = &self.0 else { return Vec::new() };
        let mut writes = Vec::new();
        // The tombstone goes first, because a blank can remove the only mention of the series.
        if let Some(tombstone) = erasures.of_title(values(registers))
            && registers.iter().any(|(slot, it)| *slot != TOMBSTONE && it.stamp <= tombstone.stamp)
        {
            writes.push(tombstone.to_write(title));
        }
        writes.extend(format7::blanks(title, registers, |register| erasures.is_in_range(register.stamp)));
        writes
    }

    /// Whether a write to a title with these `registers` would be hidden immediately.
    pub fn covers(&self, registers: &[(Slot, Register)], write: &Write) -> bool {
        let Some(erasures) = &self.0 else { return false };
        let Write { key, stamp, value } = write;
        let others = values(registers).filter(|(slot, _)| *slot != key.slot);
        let of_series = erasures.of_title(others.chain([(key.slot, &**value)]));
        erasures.hides(of_series, key.slot, *stamp)
    }
}

impl Erasures {
    /// Whether a register is erased. `of_series` is the result of [`Self::of_title`].
    fn hides(&self, of_series: Option<Tombstone>, slot: Slot, stamp: Stamp) -> bool {
        let is_in_series = of_series.is_some_and(|tombstone| stamp <= tombstone.stamp);
        // A title's own tombstone stays visible, because it ends the title's sessions.
        slot != TOMBSTONE && (is_in_series || self.is_in_range(stamp))
    }

    fn is_in_range(&self, stamp: Stamp) -> bool {
        self.ranges.iter().any(|range| range.covers(stamp))
    }

    /// The latest erasure of any series that a title's values name.
    fn of_title<'a>(&self, values: impl Iterator<Item = (Slot, &'a [u8])>) -> Option<Tombstone> {
        let mut named: Vec<_> = values.filter_map(|(slot, value)| named_series(slot, value)).collect();
        // A title's reports usually all name the same series, so this saves most searches.
        named.dedup();
        named.iter().filter_map(|series| self.of_series(series)).max()
    }

    /// The latest erasure of a series, which can have one register in each store format.
    fn of_series(&self, series: &Series) -> Option<Tombstone> {
        self.series.iter().filter(|erasure| erasure.series == *series).map(|erasure| erasure.tombstone).max()
    }
}

fn values(registers: &[(Slot, Register)]) -> impl Iterator<Item = (Slot, &[u8])> {
    registers.iter().map(|(slot, register)| (*slot, &*register.value))
}

//! Erasures of a series.
//!
//! The node that accepts the request writes a tombstone for each title that it knows to be in the
//! series. It cannot know an episode that only an offline phone or an isolated region has seen, so
//! it also stores a [`SeriesErasure`] in the profile's own entry, which [hides](super::PartialErasures)
//! late reports.

use sha2::{Digest, Sha256};

use crate::{
    crdt::{ProfileId, Register, Slot, decode, encode_named},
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

    pub(super) fn decode(slot: Slot, register: &Register) -> Option<Self> {
        if SlotKind::from_slot(slot) != Some(SlotKind::Tombstone) || slot == TOMBSTONE {
            return None;
        }
        let (series, requested_at) = decode(FORMAT, &register.value).ok()?;
        Some(Self { series, tombstone: Tombstone { stamp: register.stamp, requested_at } })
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

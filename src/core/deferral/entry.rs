//! A deferred heartbeat, and its promotion.

use serde::{Deserialize, Serialize};

use crate::{
    crdt::{Key, RegisterValue, Slot, Stamp},
    playback::{TitleState, Write},
};

/// The writes of a deferred heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    pub(super) key: Key,
    pub(super) report: Report,
}

/// An entry without its key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) stamp: Stamp,
    pub(super) value: RegisterValue,
    /// Other registers of the title, such as the next title and the end.
    pub(super) repeated: Vec<Repeated>,
}

/// A register whose stored value a heartbeat repeats with a later stamp.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Repeated {
    slot: Slot,
    stamp: Stamp,
    pub(super) value: RegisterValue,
}

impl Entry {
    /// The key of the position.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The stamp of the position.
    pub fn stamp(&self) -> Stamp {
        self.report.stamp
    }

    /// Returns the writes that promote the entry, the position last. Empty if it is obsolete or erased.
    ///
    /// `state` is the committed title, read with its erasures.
    pub fn to_writes(&self, state: &TitleState) -> Vec<Write> {
        let Report { stamp, value, repeated } = &self.report;
        let position = Write { key: self.key.clone(), stamp: *stamp, value: value.clone() };
        // The node that erased the title did not know this stamp, so its tombstone can be earlier.
        if state.register(self.key.slot).is_none() {
            return Vec::new();
        }
        if state.profile.partial_erasures.covers(&state.registers, &position) {
            return Vec::new();
        }
        let mut writes = Vec::with_capacity(repeated.len() + 1);
        for Repeated { slot, stamp, value } in repeated {
            if state.register(*slot).is_some_and(|stored| stored.stamp < *stamp) {
                writes.push(Write { key: self.key.title.key(*slot), stamp: *stamp, value: value.clone() });
            }
        }
        let stored = state.register(self.key.slot);
        if stored.is_none_or(|stored| (stored.stamp, &stored.value) < (*stamp, value)) {
            writes.push(position);
        }
        writes
    }
}

impl Report {
    pub(super) fn new(position: &Write, others: &[Write]) -> Self {
        let mut repeated = Vec::with_capacity(others.len());
        for Write { key, stamp, value } in others {
            repeated.push(Repeated { slot: key.slot, stamp: *stamp, value: value.clone() });
        }
        Self { stamp: position.stamp, value: position.value.clone(), repeated }
    }

    /// Whether it would replace the other one in a register.
    pub(super) fn wins_over(&self, other: &Self) -> bool {
        (self.stamp, &self.value) > (other.stamp, &other.value)
    }
}

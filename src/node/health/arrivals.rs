//! Remembers since when the node has had writes whose event time is in the future.
//!
//! Suppose a node's clock is three days ahead when Ada erases her profile, and is then put right. The tombstone
//! deletes everything up to its event time, so for three days also what her tablet plays offline. The event
//! time does not tell whether a session began before or after the erasure. But if the node already had the
//! tombstone when the session began, the session is later.
//!
//! While the store holds versions from the future, the node therefore records its vector together
//! with the monotonic time. With a correct clock it records nothing. The records are kept in
//! memory, so a restart clears them.

use std::time::Duration;

use parking_lot::Mutex;
use playmark_core::{
    crdt::{Dot, Monotonic, Now, VersionVector, WallTime},
    replica::OFFSET_MAX,
};

/// Interval between two records.
pub(crate) const RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of records. Beyond it, every second one is dropped, so some writes seem to have arrived later.
const RECORDS_MAX: usize = 32;

/// What the node had at some moments, the earliest first.
#[derive(Default, Debug)]
pub(crate) struct Arrivals(Mutex<Vec<ArrivalRecord>>);

#[derive(Debug)]
struct ArrivalRecord {
    at: Monotonic,
    vector: VersionVector,
}

impl Arrivals {
    /// Records a vector if it is new and has a version in the future.
    pub(crate) fn record(&self, vector: &VersionVector, now: Now) {
        if Duration::from_millis(newest_write(vector).ms_since(now.wall)) <= OFFSET_MAX {
            return;
        }
        let mut records = self.0.lock();
        if records.last().is_some_and(|last| last.vector == *vector) {
            return;
        }
        if records.len() == RECORDS_MAX {
            *records = std::mem::take(&mut *records).into_iter().step_by(2).collect();
        }
        records.push(ArrivalRecord { at: now.mono, vector: vector.clone() });
    }

    /// A time at which the node already had a write; `None` if no record covers it.
    pub(crate) fn known_since(&self, dot: Dot) -> Option<Monotonic> {
        self.0.lock().iter().find(|record| record.vector.covers(dot)).map(|record| record.at)
    }
}

/// The time of the newest version in a vector.
pub(crate) fn newest_write(vector: &VersionVector) -> WallTime {
    vector.iter().map(|(_, version)| version.wall()).max().unwrap_or_default()
}

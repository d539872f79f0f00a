//! The traffic of nodes at rest is bounded.
//!
//! At rest, nodes with equal data send no part of a feed and no repair, and only a few bytes a second
//! to each peer. A repair that triggers the next one breaks this, and so does a response that always
//! triggers another.

use std::{collections::BTreeMap, time::Duration};

use super::Violation;
use crate::time::SimTime;

/// Maximum number of bytes that a node at rest sends to each peer in a second, on average: a
/// status, and occasional digests.
const BYTES_PER_SECOND_MAX: u64 = 2_048;

/// Additional bytes for each origin that ever wrote, as an entry in version vectors. Statuses
/// repeat an entry until it is confirmed, which takes a few seconds at most.
const ORIGIN_BYTES: u64 = 64;

/// Counts the bytes from each node to each other one at rest.
#[derive(Default, Debug)]
pub(crate) struct TrafficAtRest {
    started_at: SimTime,
    bytes: BTreeMap<(usize, usize), u64>,
}

impl TrafficAtRest {
    /// Starts to count.
    pub(crate) fn new(now: SimTime) -> Self {
        Self { started_at: now, bytes: BTreeMap::new() }
    }

    /// Time since the start of the count.
    pub(crate) fn duration(&self, now: SimTime) -> Duration {
        now.since(self.started_at)
    }

    pub(crate) fn record(&mut self, from: usize, to: usize, bytes: usize) {
        *self.bytes.entry((from, to)).or_default() += bytes as u64;
    }

    /// Checks the traffic since the start, for a cluster with this many origins.
    pub(crate) fn check(&self, origins: usize, now: SimTime) -> Result<(), Violation> {
        let seconds = self.duration(now).as_secs().max(1);
        let allowed = seconds * (BYTES_PER_SECOND_MAX + ORIGIN_BYTES * origins as u64);
        match self.bytes.iter().find(|&(_, &bytes)| bytes > allowed) {
            None => Ok(()),
            Some(((from, to), bytes)) => {
                let details = format!("at rest n{from} sends {} bytes a second to n{to}", bytes / seconds);
                Err(Violation::new("traffic", details))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_much_traffic_to_one_peer_is_detected() {
        let mut traffic = TrafficAtRest::new(SimTime::from_ms(5_000));
        traffic.record(0, 1, 20_480);
        traffic.record(0, 2, 20_480);
        assert_eq!(traffic.check(0, SimTime::from_ms(15_000)), Ok(()));
        traffic.record(0, 2, 1);
        assert!(traffic.check(0, SimTime::from_ms(15_000)).is_err());
        assert_eq!(traffic.check(1, SimTime::from_ms(15_000)), Ok(()));
    }
}

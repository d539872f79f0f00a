//! Detects a wrong system clock of this node, by comparison with its peers.
//!
//! A clock that is off by an hour timestamps sessions and tokens wrongly by an hour. No data is lost,
//! because stamps never go below those that a player has seen, but titles run ahead of all
//! other clocks. Each status contains its sender's system time, and arrives half a round trip later
//! (Cristian 1989). A peer that disagrees may be wrong itself, so the majority decides. This node
//! is wrong if more peers agree with each other but not with it than agree with it, itself
//! included. It then rejects writes until its clock is set or a peer agrees with it. A lost link or a
//! delayed status does not make the clock right.
//!
//! Statuses arrive one after another, and a wrong clock may stop or run fast in between. So
//! readings are stored relative to this node's monotonic clock. Its system clock is compared with
//! all of them at the same moment. If it jumps ahead, the machine has slept or its clock was set,
//! and earlier readings no longer count.
//!
//! Rejected: correcting this node's clock by its peers. That is the job of the time service, and
//! the two would interfere.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use crate::crdt::{Monotonic, Now, ReplicaId, WallTime};

/// Maximum difference between clocks that agree, in addition to half a round trip. A busy node reads
/// statuses late, up to a second after they arrive.
pub const AGREEMENT_TOLERANCE: Duration = Duration::from_secs(1);

/// Maximum offset of a correct clock, in addition to half a round trip. Time services leave far
/// less, and viewers need longer to change devices.
pub const OFFSET_MAX: Duration = Duration::from_secs(2);

/// Maximum number of readings kept for each peer. Only the least delayed one counts, because a
/// delay makes the peer's clock seem slow. A paused node's backlog is smaller than this limit: one
/// reading per second until its links ended.
const READINGS_MAX: usize = 8;

/// Compares this node's clock with its peers' clocks.
#[derive(Clone, Default, Debug)]
pub struct ClockCheck {
    peers: BTreeMap<ReplicaId, VecDeque<Reading>>,
    /// This node's system time minus its monotonic time, at the last reading.
    own_epoch_ms: i64,
    /// The last majority against this clock. `None` if a peer has agreed with it since.
    outvoted: Option<Outvoted>,
}

/// A majority of peers that agreed with each other, but not with this node's clock.
#[derive(Clone, Copy, Debug)]
struct Outvoted {
    /// The clock of this node, as in [`ClockCheck::own_epoch_ms`].
    own_epoch_ms: i64,
    /// The peers' clock, as in [`Reading::epoch_ms`].
    peer_epoch_ms: i64,
}

/// A reading of a peer's clock.
#[derive(Clone, Copy, Debug)]
struct Reading {
    /// The peer's system time minus this node's monotonic time.
    epoch_ms: i64,
    /// Uncertainty in both directions.
    uncertainty_ms: i64,
}

impl ClockCheck {
    /// Adds a peer whose link came up. It counts as agreeing until its first reading.
    pub fn peer_up(&mut self, peer: ReplicaId) {
        self.peers.insert(peer, VecDeque::new());
    }

    /// Records a peer's system time. `rtt` is the round-trip time of its link.
    pub fn record(&mut self, peer: ReplicaId, peer_time: WallTime, now: Now, rtt: Duration) {
        if self.has_jumped(now) {
            self.peers.values_mut().for_each(VecDeque::clear);
        }
        self.own_epoch_ms = epoch_ms(now.wall, now.mono);
        let uncertainty_ms = ms(rtt) / 2;
        let epoch_ms = epoch_ms(peer_time, now.mono).saturating_add(uncertainty_ms);
        let readings = self.peers.entry(peer).or_default();
        readings.push_back(Reading { epoch_ms, uncertainty_ms });
        readings.drain(..readings.len().saturating_sub(READINGS_MAX));
        if let Some(peer_epoch_ms) = self.majority_against(self.own_epoch_ms) {
            self.outvoted = Some(Outvoted { own_epoch_ms: self.own_epoch_ms, peer_epoch_ms });
        } else if self.is_confirmed(self.own_epoch_ms) {
            self.outvoted = None;
        }
    }

    /// Removes a peer whose link ended.
    pub fn peer_down(&mut self, peer: ReplicaId) {
        self.peers.remove(&peer);
    }

    fn has_jumped(&self, now: Now) -> bool {
        epoch_ms(now.wall, now.mono).saturating_sub(self.own_epoch_ms) > ms(OFFSET_MAX)
    }

    /// Offset of this node's clock in ms, if it is the wrong one. Positive if it is ahead.
    pub fn offset_ms(&self, now: Now) -> Option<i64> {
        if self.has_jumped(now) {
            return None;
        }
        let own = epoch_ms(now.wall, now.mono);
        if let Some(peer_epoch_ms) = self.majority_against(own) {
            return Some(own - peer_epoch_ms);
        }
        let outvoted = self.outvoted?;
        let is_set = (own - outvoted.own_epoch_ms).abs() > ms(OFFSET_MAX);
        if is_set || self.is_confirmed(own) { None } else { Some(own - outvoted.peer_epoch_ms) }
    }

    /// Whether a peer agrees with this clock.
    fn is_confirmed(&self, own_epoch_ms: i64) -> bool {
        let mut readings = self.peers.values().filter_map(least_delayed);
        readings.any(|reading| !reading.differs_from(own_epoch_ms))
    }

    /// The clock of the peers that outvote this clock, if they do.
    fn majority_against(&self, own_epoch_ms: i64) -> Option<i64> {
        // This node, and the peers without a reading, count as agreeing.
        let mut agreeing = 1;
        let mut disagreeing = Vec::new();
        for readings in self.peers.values() {
            match least_delayed(readings) {
                Some(reading) if reading.differs_from(own_epoch_ms) => disagreeing.push(reading),
                Some(_) | None => agreeing += 1,
            }
        }
        disagreeing.sort_unstable_by_key(|reading| reading.epoch_ms);
        // The largest group of peers that agree with each other, and its earliest clock.
        let mut largest = 0;
        let mut peer_epoch_ms = 0;
        for earliest in &disagreeing {
            let size = disagreeing.iter().filter(|reading| earliest.agrees_with_later(reading)).count();
            if size >= largest {
                largest = size;
                peer_epoch_ms = earliest.epoch_ms;
            }
        }
        if largest >= 2 && largest > agreeing { Some(peer_epoch_ms) } else { None }
    }

    /// Difference to the closest peer's clock in ms, if no peer agrees and no majority decides
    /// which one is wrong. Positive if this node is ahead. `None` also before the first reading.
    pub fn unconfirmed_offset_ms(&self, now: Now) -> Option<i64> {
        if self.offset_ms(now).is_some() || self.has_jumped(now) {
            return None;
        }
        let own = epoch_ms(now.wall, now.mono);
        let readings = self.peers.values().filter_map(least_delayed);
        let nearest =
            readings.min_by_key(|reading| (reading.epoch_ms - own).abs() - reading.uncertainty_ms)?;
        if nearest.differs_from(own) { Some(own - nearest.epoch_ms) } else { None }
    }

    /// Whether there is a reading of this peer.
    pub fn has_reading(&self, peer: ReplicaId) -> bool {
        self.peers.get(&peer).is_some_and(|readings| !readings.is_empty())
    }

    /// Whether there is a reading of any peer.
    pub fn has_readings(&self) -> bool {
        self.peers.values().any(|readings| !readings.is_empty())
    }
}

impl Reading {
    /// Whether the clock differs from this node's by more than correct clocks can.
    fn differs_from(&self, own_epoch_ms: i64) -> bool {
        (self.epoch_ms - own_epoch_ms).abs() > ms(OFFSET_MAX) + self.uncertainty_ms
    }

    /// Whether a clock that is not behind this one agrees with it.
    fn agrees_with_later(&self, later: &Self) -> bool {
        let tolerance_ms = ms(AGREEMENT_TOLERANCE) + self.uncertainty_ms.max(later.uncertainty_ms);
        (0..=tolerance_ms).contains(&(later.epoch_ms - self.epoch_ms))
    }
}

/// A delay makes a clock seem slow, so the latest time is the least delayed.
fn least_delayed(readings: &VecDeque<Reading>) -> Option<Reading> {
    readings.iter().copied().max_by_key(|reading| reading.epoch_ms)
}

fn ms(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// System time minus monotonic time. It changes only if the system clock is adjusted.
fn epoch_ms(wall: WallTime, mono: Monotonic) -> i64 {
    let wall = i64::try_from(wall.as_ms()).unwrap_or(i64::MAX);
    wall.saturating_sub(ms(mono.since(Monotonic::default())))
}

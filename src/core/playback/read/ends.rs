//! Tells the ends of a title from slips of the finger.
//!
//! A viewer who jumps into the credits and leaves has seen the title. One who jumps back has not. Each report in
//! the credits replaces the end of its session, so that register does not say how the viewer got there. Each
//! seek to the end therefore has another register, and a read compares both with the session's position.

use std::collections::BTreeSet;

use super::resume::has_played_since;
use crate::{
    crdt::{Register, Slot, WallTime},
    playback::{
        Completion, EndReport, Milestone, SessionId, SessionPosition,
        policy::{SLIP_DISTANCE_MS, SLIP_PERIOD_MS},
        sample::VERY_END_MS,
        slot,
    },
};

/// A register of the kind `completed`, decoded.
#[derive(Clone, Copy, Debug)]
pub(in crate::playback) struct End {
    pub(in crate::playback) slot: Slot,
    pub(in crate::playback) milestone: Milestone,
    pub(in crate::playback) completion: Completion,
}

impl End {
    /// Returns `None` if this build cannot decode the register.
    pub(super) fn decode(slot: Slot, register: &Register) -> Option<Self> {
        let completion = Completion::decode(&register.value).ok()?;
        Some(Self { slot, milestone: Milestone { stamp: register.stamp, dot: register.dot }, completion })
    }

    pub(super) fn session(&self) -> SessionId {
        SessionId::from_bytes(self.milestone.stamp.writer)
    }

    /// Orders the ends of a session. A pause or a stop has the event time of the seek before it.
    pub(super) fn rank(&self) -> (WallTime, bool) {
        (self.milestone.stamp.time, self.seek_ms().is_none())
    }

    /// Orders the ends of a title, session by session.
    fn order(&self) -> (SessionId, (WallTime, bool)) {
        (self.session(), self.rank())
    }

    /// Target of the seek in milliseconds, if this end is one.
    pub(in crate::playback) fn seek_ms(&self) -> Option<u64> {
        self.completion.report.seek_ms()
    }

    /// Returns the target of the session's latest seek to the end, if it was in the minute up to this end.
    pub(in crate::playback) fn find_seek_ms(&self, ends: &[Self]) -> Option<u64> {
        let seeks = ends.iter().filter(|end| end.seek_ms().is_some() && end.session() == self.session());
        self.reached_by(seeks.filter(|seek| seek.rank() <= self.rank()).max_by_key(|seek| seek.rank())?)
    }

    /// Returns the target of an earlier seek, if the same session made it in the minute up to this end.
    fn reached_by(&self, seek: &Self) -> Option<u64> {
        let is_recent = self.milestone.stamp.time.ms_since(seek.milestone.stamp.time) < SLIP_PERIOD_MS;
        seek.seek_ms().filter(|_| is_recent && seek.session() == self.session())
    }

    /// Whether the viewer had just jumped to this end, and has not stayed there.
    ///
    /// `ends` are all those of the title, and `seeks` the seeks among them. Both are [sorted](Self::order).
    fn is_slip(&self, ends: &[Self], seeks: &[Self], positions: &[SessionPosition]) -> bool {
        let is_up_to_here = |other: &Self| other.order() <= self.order();
        let last_seek = seeks[..seeks.partition_point(is_up_to_here)].last();
        let next_end = ends.get(ends.partition_point(is_up_to_here));
        let Some(seek_ms) = last_seek.and_then(|seek| self.reached_by(seek)) else { return false };
        let report = self.completion.report;
        let is_final = match report {
            EndReport::Stopped => true,
            // Players report `ended` as soon as the slider touches the end of the bar.
            EndReport::Ended => self.completion.length_ms.saturating_sub(seek_ms) > VERY_END_MS,
            EndReport::Seeked { .. } | EndReport::Other => false,
        };
        if is_final {
            return false;
        }
        // The later end decides about this viewing.
        if next_end.is_some_and(|later| later.session() == self.session()) {
            return true;
        }
        let own = positions.iter().filter(|position| position.counts && position.session == self.session());
        let Some(position) = own.max_by_key(|position| position.stamp) else {
            // The title has dropped the session. Had the viewer stayed at the end, the player would have said so.
            return report != EndReport::Ended;
        };
        has_played_since(Some(position), self.milestone.stamp)
            && seek_ms.saturating_sub(position.sample.position_ms) > SLIP_DISTANCE_MS
    }
}

/// Removes the slips, and leaves one end for each viewing.
pub(super) fn remove_slips(ends: &mut Vec<End>, positions: &[SessionPosition]) {
    if ends.iter().all(|end| end.seek_ms().is_none()) {
        return;
    }
    let mut sorted = ends.clone();
    sorted.sort_by_key(End::order);
    let seeks: Vec<_> = sorted.iter().filter(|end| end.seek_ms().is_some()).copied().collect();
    ends.retain(|end| !end.is_slip(&sorted, &seeks, positions));

    // A seek that remains is the latest end of its session.
    let mut earlier = BTreeSet::new();
    for seek in ends.iter().filter(|end| end.seek_ms().is_some()) {
        // A session with a token is one viewing, and has these slots. Without a token, each viewing has another.
        let session = seek.session();
        earlier.extend([slot::completed(session), slot::completed(session.of_clip())]);
    }
    ends.retain(|end| !earlier.contains(&end.slot));
}

//! Orders the answers that different nodes give for one title.
//!
//! While regions are partitioned, a player asks several of them, and must choose. It gets one value to
//! compare, so it needs no copy of the rules. Two answers are not merged: the version selects the one
//! that knows what decides.
//!
//! Until the partition heals, the selected answer differs from the merged one in three cases:
//!
//! - The title is marked as unwatched during the partition. The mark wins, and its node answers with
//!   the position it knows, although another region may have a later one or may have erased it.
//! - The viewer glances at an old position during the partition. That node knows no better, and
//!   holds the later report.
//! - A series is erased, and the player names no `series`. A node that has never seen the episode
//!   cannot tell that the erasure covers it.
//!
//! Rejected: letting the player carry the other region's registers to its node. The node would have
//! to trust a client with event times, or need a second signed format.

use std::fmt;

use crate::{
    crdt::WallTime,
    playback::{ResumePoint, Series, TitleState},
};

/// The rank of an answer for a title. The greater one wins, and earlier fields count more.
///
/// The text form has a fixed length, and sorts in the same order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AnswerVersion {
    /// The event time of the deciding report or mark. If an erasure is later, the first time that it does not cover.
    time: WallTime,
    /// The latest position beyond the start, end or mark. It decides between nodes that know the same erasure.
    decided_at: WallTime,
    /// The counter of that stamp. A paused player repeats its event time.
    counter: u32,
    /// The event time of the winning position, unless that is the latest viewing. A node that knows the place which
    /// a glance has missed thus outranks one that knows only the glance.
    winner_at: WallTime,
}

impl AnswerVersion {
    /// Ranks what a node knows of a title. `point` is its resume point.
    ///
    /// `series` is the one that the player names. A node that has erased a series may never have seen this episode.
    pub fn new(title: &TitleState, point: &ResumePoint, series: Option<&Series>) -> Self {
        let decided = point.latest_viewing.max(point.end_or_mark.map(|milestone| milestone.stamp));
        let winner = point.position.as_ref().map(|position| position.stamp);
        let decided_at = decided.map_or_default(|stamp| stamp.time);

        let partly_erased_until = title.profile.partial_erasures.erased_until(series.or(point.series()));
        let erased_until = title.tombstone().map(|stamp| stamp.time).max(partly_erased_until);
        Self {
            time: erased_until.map_or(decided_at, |until| until.plus_ms(1).max(decided_at)),
            decided_at,
            counter: decided.map_or(0, |stamp| stamp.counter),
            winner_at: winner.filter(|_| winner != point.latest_viewing).map_or_default(|stamp| stamp.time),
        }
    }
}

impl fmt::Display for AnswerVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Event times have 48 bits.
        write!(f, "{:012x}", self.time.as_ms())?;
        write!(f, "{:012x}{:08x}{:012x}", self.decided_at.as_ms(), self.counter, self.winner_at.as_ms())
    }
}

//! Requests to erase a title, a series, a span of time or a profile.
//!
//! An erasure covers two things. The node reads what it has stored, and erases that whatever its stamps are. It cannot
//! read what other nodes have just acknowledged, so it stamps the erasure ahead, by a clock-skew [`Margin`].

use std::collections::BTreeSet;

use crate::{
    crdt::{ContentId, Origin, ProfileId, Series, Stamp, TitleId, WallTime},
    playback::{
        CLOCK_TOLERANCE_MS, CLOCKS_APART_MS_MAX, Deletion, DeletionScope, TIME_MS_MAX, TitleState, Tombstone,
        Write,
        deletion::{named_series, overwrite},
    },
};

/// Time by which a report that another node has accepted can be ahead of this node's clock.
pub const MARGIN_MS: u64 = CLOCK_TOLERANCE_MS + CLOCKS_APART_MS_MAX;

/// How far an erasure's stamp is ahead of its request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Margin {
    /// Not at all, because no other node accepts reports.
    None,
    /// By [`MARGIN_MS`].
    ClockSkew,
}

/// The node that accepts an erasure, and its time.
#[derive(Clone, Copy, Debug)]
pub struct Eraser {
    /// Origin of the node's writes.
    pub origin: Origin,
    /// The node's wall time.
    pub now: WallTime,
    /// Whether other nodes may have reports that this one has not seen.
    pub margin: Margin,
}

/// The erasure of a profile, or of a part of it.
///
/// Write what [`Self::erase_stored`] returns for each title of the profile, and then [`Self::to_write`]. A replica
/// that has this last write has all others, so its dot names the erasure.
#[derive(Clone, Debug)]
pub struct ProfileErasure {
    eraser: Eraser,
    profile: ProfileId,
    tombstone: Tombstone,
    /// `None` for the whole profile.
    scope: Option<DeletionScope>,
    /// Titles of an erased series that do not name it.
    listed: BTreeSet<ContentId>,
}

impl Eraser {
    /// Erases a title. Later sessions start afresh.
    pub fn erase_title(self, title: &TitleId, state: &TitleState) -> Write {
        self.tombstone(state.next_time(self.reach())).to_write(title)
    }

    /// Erases all titles of a profile. Its settings stay. `entry` is the state of the profile's own entry.
    pub fn erase_profile(self, profile: &ProfileId, entry: &TitleState) -> ProfileErasure {
        // Raised only above the previous tombstone. Otherwise one title with stamps in the far future would block
        // new activity in all others.
        let after_previous = entry.tombstone().map(|previous| previous.time.plus_ms(1));
        self.begin(profile, self.reach().max(after_previous.unwrap_or_default()), None)
    }

    /// Erases the titles that name a series, and those that its page has `listed`.
    pub fn erase_series(
        self,
        profile: &ProfileId,
        entry: &TitleState,
        series: Series,
        listed: BTreeSet<ContentId>,
    ) -> ProfileErasure {
        let erasure = self.begin(profile, entry.next_time(self.reach()), Some(DeletionScope::Series(series)));
        ProfileErasure { listed, ..erasure }
    }

    /// Erases what the viewer did from the first to the last of two times, in milliseconds.
    pub fn erase_span(
        mut self,
        profile: &ProfileId,
        entry: &TitleState,
        from_ms: u64,
        mut to_ms: u64,
    ) -> ProfileErasure {
        if to_ms.saturating_add(CLOCK_TOLERANCE_MS) < self.now.as_ms() {
            self.margin = Margin::None;
        } else {
            // To a caller whose clock is a little behind, the span ends now.
            to_ms = TIME_MS_MAX;
        }
        self.begin(profile, entry.next_time(self.reach()), Some(DeletionScope::Span(from_ms, to_ms)))
    }

    fn begin(self, profile: &ProfileId, time: WallTime, scope: Option<DeletionScope>) -> ProfileErasure {
        let tombstone = self.tombstone(time);
        ProfileErasure { eraser: self, profile: profile.clone(), tombstone, scope, listed: BTreeSet::new() }
    }

    /// The latest time that a report can have which this node has not seen.
    fn reach(self) -> WallTime {
        match self.margin {
            Margin::None => self.now,
            Margin::ClockSkew => self.now.plus_ms(MARGIN_MS),
        }
    }

    fn tombstone(self, time: WallTime) -> Tombstone {
        let stamp = Stamp { time, counter: 0, writer: *self.origin.as_bytes() };
        match self.margin {
            // The node knows every session that it must end, also one that a clock which was ahead has opened.
            Margin::None => Tombstone::at(stamp),
            Margin::ClockSkew => Tombstone { stamp, requested_at: self.now },
        }
    }
}

impl ProfileErasure {
    /// Returns the writes that erase what the node has stored of a title, also beyond the erasure's stamp.
    ///
    /// `stored` must include what earlier deletions hide, which may have arrived after them.
    pub fn erase_stored(&self, title: &TitleId, stored: &TitleState) -> Vec<Write> {
        let needs_tombstone = match &self.scope {
            None => stored.registers.iter().any(|(_, register)| register.stamp > self.tombstone.stamp),
            Some(DeletionScope::Series(series)) => {
                self.listed.contains(&title.content) || named_series(&*stored.registers).contains(series)
            }
            Some(scope @ DeletionScope::Span(..)) => {
                return overwrite(title, &stored.registers, |stamp| scope.contains(stamp.time));
            }
        };
        Vec::from_iter(needs_tombstone.then(|| self.eraser.erase_title(title, stored)))
    }

    /// Returns the write that covers what arrives later.
    pub fn to_write(&self) -> Write {
        let Self { profile, tombstone, .. } = self;
        let scope = match self.scope.clone() {
            None => return tombstone.to_write(&profile.profile_entry()),
            // Nodes whose clocks are behind accept later activity, so a span ends with the erasure.
            Some(DeletionScope::Span(from_ms, to_ms)) => {
                DeletionScope::Span(from_ms, to_ms.min(tombstone.stamp.time.as_ms()))
            }
            Some(scope @ DeletionScope::Series(_)) => scope,
        };
        Deletion { scope, tombstone: *tombstone }.to_write(profile)
    }
}

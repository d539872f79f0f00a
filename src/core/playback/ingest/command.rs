//! Viewer commands: mark as watched, dismiss, set a position, change settings.
//!
//! A command has no session clock, so the accepting node stamps it once, with
//! [`TitleState::next_time`]. The command therefore beats everything that the viewer had seen,
//! through any node and with any clock. A repeated command counts as a new, later one.

use crate::{
    crdt::{ContentId, Origin, ProfileId, RegisterValue, Slot, Stamp, TitleId, WallTime},
    playback::{
        Device, Dismissal, Policy, Sample, Series, SessionId, Settings, TitleState, Watched, Write,
        ingest::accept::{write_end, write_position},
        policy::{bookmark_event, find_end},
        slot,
    },
};

/// A position that the viewer sets. Playback resumes there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bookmark {
    /// Position in milliseconds.
    pub position_ms: u64,
    /// Length of the title in milliseconds.
    pub duration_ms: Option<u64>,
    /// Start of the credits in milliseconds.
    pub credits_ms: Option<u64>,
    /// Device that set the position.
    pub device: Option<Device>,
    /// Key of the title's series.
    pub series: Option<Series>,
}

/// The node's state and time when it accepts a command.
#[derive(Clone, Copy, Debug)]
pub struct CommandContext<'a> {
    /// The title that the command changes.
    pub title: &'a TitleId,
    /// The title's state.
    pub state: &'a TitleState,
    /// Origin of the node's writes.
    pub origin: Origin,
    /// The node's wall time.
    pub now: WallTime,
}

impl CommandContext<'_> {
    /// Marks the title as watched or unwatched. Fields that `mark` omits default to the title's
    /// state.
    pub fn mark_watched(&self, mut mark: Watched) -> Write {
        let point = self.state.resume();
        let position_ms = point.position.as_ref().map_or(0, |position| position.sample.position_ms);
        mark.position_ms.get_or_insert(position_ms);
        // Carry the series over: the mark being replaced may be the only register that names it.
        mark.series = mark.series.or_else(|| point.series().cloned());
        self.write(slot::WATCHED, mark.encode())
    }

    /// Names the title that follows this one, such as the next episode.
    pub fn set_next(&self, next: &ContentId) -> Write {
        self.write(slot::NEXT, next.as_str().as_bytes().into())
    }

    /// Removes the title from the continue-watching row until it is played again.
    pub fn dismiss(&self) -> Write {
        let position_ms = self.state.resume().position.map_or(0, |position| position.sample.position_ms);
        self.write(slot::DISMISSED, Dismissal::Dismissed { position_ms: Some(position_ms) }.encode())
    }

    /// Undoes a dismissal, even one that has not reached this node yet.
    pub fn undo_dismissal(&self) -> Write {
        self.write(slot::DISMISSED, Dismissal::Undone.encode())
    }

    /// Sets the position, as a report that counts. Earlier positions remain as alternatives.
    ///
    /// `session` must be new, or the id of an earlier bookmark to replace.
    pub fn set_position(&self, session: SessionId, bookmark: &Bookmark, policy: &Policy) -> Vec<Write> {
        let stamp = Stamp { writer: *session.as_bytes(), ..self.stamp() };
        self.write_bookmark(stamp, bookmark, policy)
    }

    /// Returns the stored writes of the same bookmark, if it was accepted before under this id.
    ///
    /// Writing them again changes nothing, so a retry is not a new command.
    pub fn repeat_position(
        &self,
        session: SessionId,
        bookmark: &Bookmark,
        policy: &Policy,
    ) -> Option<Vec<Write>> {
        let existing = self.state.session_register(session)?;
        let is_erased = existing.stamp.is_covered_by(self.state.tombstone());
        if is_erased || existing.value != bookmark.to_sample().encode() {
            return None;
        }
        Some(self.write_bookmark(existing.stamp, bookmark, policy))
    }

    fn write_bookmark(&self, stamp: Stamp, bookmark: &Bookmark, policy: &Policy) -> Vec<Write> {
        let sample = bookmark.to_sample();
        let completed_percent = self.state.profile.settings.completed_percent(policy);
        let end = find_end(&sample, bookmark.credits_ms, completed_percent);
        let mut writes = Vec::new();
        writes.extend(end.map(|end| write_end(self.title, stamp, &sample, end)));
        writes.push(write_position(self.title, stamp, &sample));
        writes
    }

    fn write(&self, slot: Slot, value: RegisterValue) -> Write {
        Write { key: self.title.key(slot), stamp: self.stamp(), value }
    }

    fn stamp(&self) -> Stamp {
        stamp_command(self.state, self.origin, self.now)
    }
}

impl Settings {
    /// Returns the write that gives a profile these settings. `entry` is the state of the profile's own entry.
    pub fn to_write(&self, profile: &ProfileId, entry: &TitleState, origin: Origin, now: WallTime) -> Write {
        let key = profile.profile_entry().key(slot::SETTINGS);
        Write { key, stamp: stamp_command(entry, origin, now), value: self.encode() }
    }
}

fn stamp_command(state: &TitleState, origin: Origin, now: WallTime) -> Stamp {
    Stamp { time: state.next_time(now), counter: 0, writer: *origin.as_bytes() }
}

impl Bookmark {
    fn to_sample(&self) -> Sample {
        Sample {
            position_ms: self.position_ms,
            duration_ms: self.duration_ms,
            event: bookmark_event(self.position_ms),
            rate_thousandths: Sample::NORMAL_RATE,
            device: self.device.clone(),
            series: self.series.clone(),
            row: None,
            has_marker: false,
            glance_ms: None,
            is_chosen: true,
        }
        .with_credits(self.credits_ms)
    }
}

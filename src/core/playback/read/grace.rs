//! Keeps a player that is still running from undoing a mark or a dismissal.

use super::ends::End;
use crate::{
    crdt::Stamp,
    playback::{
        EndReport, Event, SessionPosition,
        policy::{GRACE_DISTANCE_MS, GRACE_PERIOD_MS},
    },
};

/// The grace period of a command. It covers reports that are close in both time and position.
#[derive(Clone, Copy)]
pub(super) struct Grace {
    /// The stamp of the command.
    pub(super) stamp: Stamp,
    /// Where the title stood at the time.
    pub(super) position_ms: Option<u64>,
}

impl Grace {
    /// Whether a position comes from a player that merely kept running after the command.
    pub(super) fn covers_position(self, position: &SessionPosition) -> bool {
        let SessionPosition { stamp, sample, .. } = position;
        // Seeks and restarts are deliberate. A command that sets a position also uses these events.
        let is_chosen = matches!(sample.event, Event::Seeked | Event::Restarted);
        stamp.time > self.stamp.time && !is_chosen && self.is_close(*stamp, Some(sample.position_ms))
    }

    /// Whether a later end comes from such a player. Only the end of a seek records its position.
    pub(super) fn covers_end(self, end: &End) -> bool {
        end.completion.report != EndReport::Ended && self.is_close(end.milestone.stamp, end.seek_ms())
    }

    fn is_close(self, stamp: Stamp, position_ms: Option<u64>) -> bool {
        let moved_ms = self.position_ms.zip(position_ms).map_or(0, |(from, to)| from.abs_diff(to));
        stamp.time.ms_since(self.stamp.time) < GRACE_PERIOD_MS && moved_ms < GRACE_DISTANCE_MS
    }
}

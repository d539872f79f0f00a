//! What counts as watching, and as the end of a title.
//!
//! A sample is judged once, by the node that accepts it. Except for `completed_percent`, the thresholds
//! are constants, so that every node and every retry write the same registers.

use std::time::Duration;

use crate::{
    crdt::Slot,
    playback::{Completion, EndReport, Event, Sample, SessionId, slot},
};

/// Position from which a report counts. Before it, the viewer may have chosen the wrong title, or may
/// not have found the right place yet. They notice within a minute.
pub const COUNTS_FROM_MS: u64 = 90_000;

/// Playing time below which a session stores no position. Excludes failed starts, and the position 0
/// before a player seeks to the resume point.
pub const PLAYED_MS_MIN: u64 = 3_000;

/// Playing time below which a viewing that the viewer did not choose is a *glance*. By then, she has either found
/// her place or wants to stay.
pub(super) const GLANCE_MS_MAX: u64 = 600_000;

/// Maximum error of the position at which a glance began, which is computed from its playing time.
pub(super) const GLANCE_TOLERANCE_MS: u64 = 5_000;

/// Time within which two heartbeats without a token belong to one viewing, so that the second may be late.
pub(super) const LATE_MS_MAX: u64 = 60_000;

/// Default share of a title's length from which it is completed, in percent.
pub(super) const COMPLETED_PERCENT: u8 = 95;

/// Maximum time between an end and the end of the title. Credits are shorter, and a share of a long book
/// is hours.
const CREDITS_MS_MAX: u64 = 600_000;

/// Rest of a title within which `ended` is an end, however short the title is. Lengths are often rounded.
const ENDED_REST_MS_MAX: u64 = 5_000;

/// Minimum length of another cut of a title, in percent.
const CUT_PERCENT_MIN: u8 = 80;

/// Length below which a film is a clip. In a title that is twice as long, it is an advertisement or a
/// trailer, which some players report under the id of the title.
const CLIP_MS_MAX: u64 = 600_000;

/// Position below which a watched title is only rewound, not played again. Many players return to the start
/// after the end, and some play on for a moment until the next title has loaded.
pub(super) const REWOUND_MS: u64 = 10_000;

/// Time within which a player that still runs does not undo a mark or a dismissal. It covers the
/// interval of heartbeats, by which the node's position is behind, and the viewer's way out of the player.
pub(super) const GRACE_PERIOD_MS: u64 = 30_000;

/// Distance that such a player moves in the title during the grace period.
pub(super) const GRACE_DISTANCE_MS: u64 = GRACE_PERIOD_MS;

/// Time within which a viewer notices an accidental jump to the end.
pub(super) const SLIP_PERIOD_MS: u64 = 60_000;

/// Distance that a viewer must go back to undo a jump to the end. A shorter way back only
/// repeats the last scene.
pub(super) const SLIP_DISTANCE_MS: u64 = 60_000;

/// Maximum change of a position that counts as no movement.
pub const UNMOVED_TOLERANCE_MS: u64 = 1_000;

/// The node's settings for sessions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Policy {
    /// Percentage of a title's length from which it counts as completed: 1 to 100.
    pub completed_percent: u8,
    /// Maximum duration of a session under one authorisation. A longer lifetime means fewer new
    /// sessions; a shorter one revokes access sooner. A day covers a binge.
    pub token_lifetime: Duration,
    /// Heartbeat interval. A longer one saves traffic; a shorter one loses less progress if a
    /// player crashes.
    pub heartbeat_interval: Duration,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            completed_percent: COMPLETED_PERCENT,
            token_lifetime: Duration::from_hours(24),
            heartbeat_interval: Duration::from_secs(1),
        }
    }
}

/// Returns how a position that counts ends the title, if it does.
///
/// Reaching the last part of a title is not a certain end, because a recording may still be
/// running. If the start of the credits is known, it decides instead.
pub(super) fn find_end(
    sample: &Sample,
    credits_ms: Option<u64>,
    completed_percent: u8,
) -> Option<Completion> {
    let position_ms = sample.position_ms;
    let length_ms = sample.duration_ms.unwrap_or(position_ms);
    if credits_ms.is_some_and(|credits_ms| position_ms >= credits_ms) {
        return Some(Completion { is_certain: true, length_ms, report: EndReport::Other });
    }
    // Players also say `ended` when their stream breaks off.
    if sample.event == Event::Ended
        && (is_near_end(position_ms, length_ms, completed_percent.min(COMPLETED_PERCENT))
            || length_ms.saturating_sub(position_ms) <= ENDED_REST_MS_MAX)
    {
        return Some(Completion { is_certain: true, length_ms, report: EndReport::Other });
    }
    if credits_ms.is_none()
        && sample.duration_ms.is_some()
        && is_near_end(position_ms, length_ms, completed_percent)
    {
        return Some(Completion { is_certain: false, length_ms, report: EndReport::Other });
    }
    None
}

/// The event of a position that the viewer sets with a command.
///
/// Near the start, a seek would look like a player that rewinds a watched title.
pub const fn bookmark_event(position_ms: u64) -> Event {
    if position_ms < REWOUND_MS { Event::Restarted } else { Event::Seeked }
}

/// Whether a position is past this share of the length, and at most [`CREDITS_MS_MAX`] before the end.
pub(super) fn is_near_end(position_ms: u64, length_ms: u64, percent: u8) -> bool {
    length_ms.saturating_sub(position_ms) <= CREDITS_MS_MAX
        && position_ms.saturating_mul(100) >= length_ms.saturating_mul(percent.into())
}

/// Whether a film of this length is a clip.
pub(super) fn is_clip(length_ms: u64) -> bool {
    length_ms < CLIP_MS_MAX
}

/// Whether a film of this length is only an advertisement or a trailer for the title.
pub(super) fn is_advertisement(length_ms: u64, title_length_ms: u64) -> bool {
    is_clip(length_ms) && length_ms < title_length_ms / 2
}

/// Whether a sample is a glance that has stayed near the start, so that it is judged like a start.
pub(super) fn is_early_glance(sample: &Sample) -> bool {
    sample.glance_ms.is_some() && sample.position_ms < COUNTS_FROM_MS
}

/// The slot of a position that is no start. An advertisement or a glance must not replace the session's position,
/// nor evict that of another.
pub(super) fn choose_slot(sample: &Sample, session: SessionId) -> Slot {
    let is_clip = sample.duration_ms.is_some_and(is_clip);
    match sample.glance_ms {
        Some(_) if is_clip || is_early_glance(sample) => slot::minor_glance(session),
        Some(_) => slot::glance(session),
        None if is_clip => slot::clip(session),
        None => slot::session(session),
    }
}

/// Whether a stream of this length lacks too much of the title to end it. Two cuts of a film differ by less.
pub(super) fn is_cut_short(length_ms: u64, title_length_ms: u64) -> bool {
    length_ms.saturating_mul(100) < title_length_ms.saturating_mul(CUT_PERCENT_MIN.into())
}

/// Converts a duration to whole milliseconds. Saturates.
pub fn to_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

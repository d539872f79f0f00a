//! Records that a session without a token has reached the end of a title.
//!
//! A device may use one session id for all its viewings of a title. The node tells them apart by the stored state.

use super::accept::write_end;
use crate::{
    crdt::{Stamp, TitleId, WallTime},
    playback::{Completion, EndReport, Sample, SessionId, TitleState, Write, policy::SLIP_PERIOD_MS, slot},
};

/// Returns the register of an end that a heartbeat without a token has reached.
pub(super) fn write_unsigned_end(
    title: &TitleId,
    stamp: Stamp,
    sample: &Sample,
    mut end: Completion,
    state: &TitleState,
) -> Write {
    let session = SessionId::from_bytes(stamp.writer);
    let current = state.current_end(session).filter(|current| current.seek_ms().is_none());
    let slot = match (current, end.report) {
        (Some(current), EndReport::Seeked { .. }) => {
            // The viewer was at the end before this seek.
            end.report = EndReport::Other;
            current.slot
        }
        (Some(current), _) => current.slot,
        (None, EndReport::Seeked { .. }) => return write_end(title, stamp, sample, end),
        // Each viewing needs its own end.
        (None, _) => slot::completed(session.at(stamp.time)),
    };
    Write { key: title.key(slot), ..write_end(title, stamp, sample, end) }
}

/// Whether a session has been silent for at least [`SLIP_PERIOD_MS`], the time allowed for undoing an
/// accidental seek.
pub(super) fn is_after_break(session: SessionId, time: WallTime, state: &TitleState) -> bool {
    state
        .session_register(session)
        .is_some_and(|register| time.ms_since(register.stamp.time) >= SLIP_PERIOD_MS)
}

/// Records that the viewer has left a session without tokens right after a jump to an end.
///
/// The next viewing may reuse the session id, and would otherwise look like the viewer undoing an
/// accidental seek.
pub(super) fn leave_after_seek(title: &TitleId, session: SessionId, state: &TitleState) -> Option<Write> {
    let current = state.current_end(session)?;
    current.find_seek_ms(&state.ends())?;
    let stamp = current.milestone.stamp;
    let slot =
        if current.seek_ms().is_some() { slot::completed(session.at(stamp.time)) } else { current.slot };
    let end = Completion { report: EndReport::Stopped, ..current.completion };
    Some(Write { key: title.key(slot), stamp, value: end.encode() })
}

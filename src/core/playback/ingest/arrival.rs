//! Orders the heartbeats that a node timestamps on arrival, by what they say and what their session has stored.

use crate::{
    crdt::{Register, Stamp, TitleId, WallTime},
    playback::{
        Event, Heartbeat, PlayerState, Sample, SessionId, TitleState, UNMOVED_TOLERANCE_MS, Write,
        policy::{
            COMPLETED_PERCENT, GLANCE_TOLERANCE_MS, LATE_MS_MAX, REWOUND_MS, choose_slot, is_clip,
            is_cut_short,
        },
        slot,
    },
};

/// Maximum number of heartbeats by which one of a device's default session can be late.
const LATE_HEARTBEATS_MAX: u32 = 32;

/// Returns the event time of a heartbeat that a later one of its session has overtaken: just before that one.
pub(super) fn find_overtaken_time(
    heartbeat: &Heartbeat,
    session: SessionId,
    state: &TitleState,
    now: WallTime,
) -> Option<WallTime> {
    let order = heartbeat.order?;
    let is_later = |register: &&Register| register.stamp.counter > order;
    let later = if heartbeat.names_session() {
        state.session_registers(session).filter(is_later).min_by_key(|register| register.stamp)
    } else {
        // A device has one default session for all its viewings, and may number each from 1.
        state.session_register(session).filter(is_later).filter(|Register { stamp, .. }| {
            stamp.counter - order <= LATE_HEARTBEATS_MAX && now.ms_since(stamp.time) < LATE_MS_MAX
        })
    };
    later.map(|register| register.stamp.time.minus_ms(1))
}

/// Whether a sample shows no movement. Only activity earns a new event time: a paused television may go on
/// reporting for hours.
pub(super) fn is_unmoved(
    sample: &Sample,
    order: Option<u32>,
    session: SessionId,
    state: &TitleState,
) -> bool {
    let Some(register) = state.session_register(session) else { return false };
    let Ok(current) = Sample::decode(&register.value) else { return false };
    let moved_ms = sample.position_ms.abs_diff(current.position_ms);
    match sample.event {
        Event::Paused | Event::Stopped | Event::Failed => moved_ms <= UNMOVED_TOLERANCE_MS,
        // Reaching the end counts as a change, but only once.
        Event::Ended => moved_ms <= UNMOVED_TOLERANCE_MS && current.event == Event::Ended,
        Event::Playing => moved_ms == 0,
        // The viewer may choose the same position again, so only the number shows a retry.
        Event::Seeked | Event::Restarted => *sample == current && order == Some(register.stamp.counter),
    }
}

/// Gives a session's position the number of an unmoved heartbeat, so that those before it count as late.
pub(super) fn renumber(
    heartbeat: &Heartbeat,
    title: &TitleId,
    session: SessionId,
    state: &TitleState,
) -> Option<Write> {
    let write = state.repeat_position(title, session)?;
    let counter =
        heartbeat.order.filter(|order| heartbeat.names_session() && *order > write.stamp.counter)?;
    Some(Write { stamp: Stamp { counter, ..write.stamp }, ..write })
}

/// Whether a write of `state` or `next` is the first one, or changes what its own session has stored.
pub(super) fn is_changed_text(write: &Write, state: &TitleState) -> bool {
    let Some(stored) = state.register(write.key.slot) else { return true };
    if write.key.slot == slot::NEXT {
        return stored.stamp.writer == write.stamp.writer && stored.value != write.value;
    }
    let text = |value| PlayerState::decode(value).ok().map(|state| state.text);
    text(&stored.value) != text(&write.value)
}

/// Gives the sample of a stream that broke off the length that its session had before.
///
/// Without tokens, a device may use one session id for ever. Its report would replace the only one with that length.
pub(super) fn keep_greater_length(
    sample: &mut Sample,
    session: SessionId,
    time: WallTime,
    state: &TitleState,
) {
    let length_ms = match sample.duration_ms {
        // A clip has another register.
        Some(length_ms) if !sample.has_marker && !is_clip(length_ms) => length_ms,
        None if sample.event == Event::Ended && sample.position_ms >= REWOUND_MS => sample.position_ms,
        _ => return,
    };
    let viewings = state.session_registers(session).filter_map(|register| {
        let before = Sample::decode(&register.value).ok()?;
        Some((register.stamp, before.position_ms, before.duration_ms.filter(|ms| !is_clip(*ms))?))
    });
    let Some((stamp, position_ms, before_ms)) = viewings.max() else { return };
    // Another viewing may have another cut, but no film gets shorter while it plays.
    let has_shrunk = time.ms_since(stamp.time).max(sample.position_ms.abs_diff(position_ms)) < LATE_MS_MAX
        && length_ms * 100 < before_ms.saturating_mul(COMPLETED_PERCENT.into());
    if has_shrunk || is_cut_short(length_ms, before_ms) {
        sample.duration_ms = Some(before_ms);
    }
}

/// Returns the playing time of a glance, plus that of the session's stored glance if this one continues it.
///
/// The viewings of a device's default session replace each other, so reads cannot add them up.
pub(super) fn add_earlier_glance(glance: &Sample, session: SessionId, state: &TitleState) -> Option<u64> {
    let played_ms = glance.glance_ms?;
    let stored = state.register(choose_slot(glance, session));
    let earlier = stored.and_then(|register| Sample::decode(&register.value).ok());
    let skipped_ms = earlier
        .filter(|earlier| glance.glance_start_ms().saturating_sub(earlier.position_ms) <= GLANCE_TOLERANCE_MS)
        .map_or(0, |earlier| glance.glance_start_ms().saturating_sub(earlier.glance_start_ms()));
    Some(played_ms + skipped_ms * 1_000 / glance.forward_rate().max(1))
}

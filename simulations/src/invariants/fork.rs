//! A replica detects a fork exactly if a peer claims a later version than it has written, or
//! if its clock jumps ahead.

use playmark_core::{
    crdt::{Now, Origin, Version},
    replica::{CLOCK_JUMP_MIN, ForkDetected, HandleError, Message},
};

use super::Violation;

/// The version up to which a message claims the writes of an origin. `None` if it claims none.
pub(crate) fn claimed_version(message: &Message, origin: Origin) -> Option<Version> {
    let claimed = match message {
        Message::Status(status) => status.vector.get(origin),
        Message::Subscribe(subscribe) => subscribe.after.get(&origin).copied().unwrap_or_default(),
        Message::Ack(ack) => ack.synced.get(origin),
        Message::Part(_) | Message::Comparison(_) | Message::ChunkRequest(_) | Message::Chunk(_) => {
            return None;
        }
    };
    (claimed > Version::ZERO).then_some(claimed)
}

/// Checks the result of a message that claims this origin's writes up to `claimed`.
pub(crate) fn check_claim(
    written: Version,
    claimed: Option<Version>,
    error: Option<&HandleError>,
) -> Result<(), Violation> {
    let detected = matches!(error, Some(HandleError::Forked(ForkDetected::ByPeer { .. })));
    let expected = claimed.is_some_and(|claimed| claimed > written);
    compare(detected, expected, || format!("written up to {written}, claimed up to {claimed:?}"))
}

/// Checks the result of a comparison of both clocks, at this turn and at the last one.
pub(crate) fn check_clock(last: Now, now: Now, was_found: bool) -> Result<(), Violation> {
    let wall_ms = i128::from(now.wall.as_ms()) - i128::from(last.wall.as_ms());
    let mono_us = now.mono.since(last.mono).as_micros().cast_signed();
    let expected = wall_ms * 1_000 - mono_us > CLOCK_JUMP_MIN.as_micros().cast_signed();
    compare(was_found, expected, || format!("clocks at the last turn: {last:?}, now: {now:?}"))
}

fn compare(detected: bool, expected: bool, facts: impl FnOnce() -> String) -> Result<(), Violation> {
    if detected == expected {
        return Ok(());
    }
    Err(Violation::new("fork", format!("fork detected: {detected}, expected: {expected}; {}", facts())))
}

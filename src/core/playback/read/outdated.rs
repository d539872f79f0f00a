//! Finds the positions that their own session has replaced, but in another slot, and those that may be missing.
//! Neither needs any decoding.

use crate::{
    crdt::{Register, Slot, Stamp, WallTime},
    playback::{
        SlotKind,
        policy::LATE_MS_MAX,
        slot::{self, SESSIONS_MAX},
    },
};

/// Returns a test for such positions among the registers of a title.
pub(super) fn find_outdated(registers: &[(Slot, Register)]) -> impl Fn(Slot, Stamp) -> bool {
    // Few titles have one, and lists read thousands of titles.
    let has_even_slot = registers.iter().any(|(slot, it)| slot::is_even(*slot, it.stamp));
    move |slot, stamp| {
        (slot::is_glance(slot, stamp) && has_grown_long(stamp, registers))
            || (has_even_slot && is_overtaken(slot, stamp, registers))
    }
}

/// Returns the event time of the oldest glance or clip, if the title has no room for another.
pub(super) fn find_dropped_until(registers: &[(Slot, Register)]) -> Option<WallTime> {
    let clips = registers.iter().filter(|(slot, _)| slot.kind == SlotKind::Clip.number());
    clips.clone().nth(SESSIONS_MAX - 1)?;
    clips.map(|(_, register)| register.stamp.time).min()
}

/// Whether the session of a glance has gone on to a position that always counts, or the title has dropped it.
fn has_grown_long(glance: Stamp, registers: &[(Slot, Register)]) -> bool {
    let viewings = registers.iter().filter(|(slot, _)| slot.kind == SlotKind::Session.number());
    let mut later = viewings.map(|(_, register)| register.stamp).filter(|stamp| *stamp > glance);
    later.clone().any(|stamp| stamp.writer == glance.writer) || later.nth(SESSIONS_MAX - 1).is_some()
}

/// Whether a heartbeat with a greater number has arrived just before this one, at a node that this one's did not
/// hear from in time.
fn is_overtaken(slot: Slot, stamp: Stamp, registers: &[(Slot, Register)]) -> bool {
    let twin = slot::even(slot);
    registers.iter().any(|(slot, Register { stamp: other, .. })| {
        *slot == twin
            && other.writer == stamp.writer
            && other.counter > stamp.counter
            // A heartbeat without a number has the counter 0, and shares the slot of the odd ones.
            && other.counter % 2 != stamp.counter % 2
            && stamp.time.ms_since(other.time) < LATE_MS_MAX
    })
}

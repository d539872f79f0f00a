//! Whether a heartbeat only continues the stored position.

use std::time::Duration;

use crate::{
    crdt::Stamp,
    playback::{Event, Sample, TitleState, Write},
};

/// How far a heartbeat is ahead of the stored position that it continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lead {
    /// The difference in event time or in position, whichever is greater.
    pub ahead: Duration,
    /// The stamp of the stored position.
    pub stored: Stamp,
}

/// Returns the lead of a heartbeat whose writes only continue the committed title. `None` if they say anything
/// else. The position is the last of the writes.
pub fn continues(writes: &[Write], state: &TitleState) -> Option<Lead> {
    let (position, others) = writes.split_last()?;
    let stored = state.register(position.key.slot)?;
    if position.stamp.time <= stored.stamp.time {
        return None;
    }
    // After a mark, a dismissal or a report of another device, this heartbeat changes the answer.
    if state.registers.iter().any(|(_, register)| register.stamp.time > stored.stamp.time) {
        return None;
    }
    // Each heartbeat repeats the next title and the end.
    for write in others {
        if state.register(write.key.slot)?.value != write.value {
            return None;
        }
    }
    let before = Sample::decode(&stored.value).ok()?;
    let after = Sample::decode(&position.value).ok()?;
    // Only the position and the playing time may change. A new field that varies between heartbeats, such as a bitrate,
    // must come from `after` too, or no heartbeat is ever deferred.
    let continued = Sample {
        position_ms: after.position_ms,
        glance_ms: after.glance_ms,
        event: before.event,
        duration_ms: before.duration_ms,
        rate_thousandths: before.rate_thousandths,
        device: before.device,
        series: before.series,
        row: before.row,
        has_marker: before.has_marker,
        is_chosen: before.is_chosen,
    };
    let moved_ms = after.position_ms.checked_sub(before.position_ms)?;
    if after.event != Event::Playing || after != continued {
        return None;
    }
    let later_ms = position.stamp.time.ms_since(stored.stamp.time);
    Some(Lead { ahead: Duration::from_millis(moved_ms.max(later_ms)), stored: stored.stamp })
}

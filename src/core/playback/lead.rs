//! The *lead* of an erasure: how far its date is ahead of its request.
//!
//! Another node may just have acknowledged a report that is dated ahead. The lead covers it. The counter of a
//! tombstone's stamp has no other use, so it holds the lead. That tells the sessions that were opened before the
//! request from later ones.

use crate::{
    crdt::{Stamp, WallTime},
    playback::{CLOCK_TOLERANCE_MS, CLOCKS_APART_MS_MAX, TitleState, slot::TOMBSTONE},
};

/// Time by which a report that another node has accepted can be ahead of this node's time.
const LEAD_MS_MIN: u64 = CLOCK_TOLERANCE_MS + CLOCKS_APART_MS_MAX;

/// Maximum lead. New sessions are dated after it, so it must not follow a wrong clock.
const LEAD_MS_MAX: u32 = 60_000;

/// The counter of a tombstone with a lead is this number plus the lead. The tombstone of a full profile has the stamp
/// of a report, whose counter is a `seq`. No player counts this far.
const LEAD_COUNTER_BASE: u32 = 4_000_000_000;

/// Time after its last report for which a session counts as running.
const RUNNING_MS: u64 = 24 * 3_600_000;

/// Returns the lead in milliseconds that covers the reports of a title which are still on their way.
///
/// A session that was opened during an earlier lead stays ahead for its whole life. Its stored reports show how far.
pub fn find_lead_ms(title: &TitleState, now: WallTime) -> u32 {
    let mut ahead_ms = 0;
    for (slot, register) in &*title.registers {
        let written_at = register.dot.version.wall();
        if slot.kind != TOMBSTONE.kind && now.ms_since(written_at) < RUNNING_MS {
            ahead_ms = register.stamp.time.ms_since(written_at).max(ahead_ms);
        }
    }
    u32::try_from(LEAD_MS_MIN + ahead_ms).unwrap_or(u32::MAX).min(LEAD_MS_MAX)
}

/// Returns the counter for the stamp of a command with this lead.
pub(super) fn encode_lead(lead_ms: u32) -> u32 {
    if lead_ms == 0 { 0 } else { LEAD_COUNTER_BASE + lead_ms.min(LEAD_MS_MAX) }
}

/// Returns the date of an erasure without its lead.
pub fn requested_at(tombstone: Stamp) -> WallTime {
    let lead_ms = tombstone.counter.checked_sub(LEAD_COUNTER_BASE).filter(|lead_ms| *lead_ms <= LEAD_MS_MAX);
    WallTime::from_ms(tombstone.time.as_ms().saturating_sub(lead_ms.unwrap_or_default().into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crdt::{Origin, ProfileId},
        playback::{CommandContext, erase_oldest},
    };

    #[test]
    fn only_the_tombstone_of_a_request_has_a_lead() {
        let now = WallTime::from_ms(100_000);
        let title = &ProfileId::parse("ada").expect("an id").profile_entry();
        let state = &TitleState::default();
        for lead_ms in [0, 9_000, LEAD_MS_MAX] {
            let context = CommandContext { title, state, origin: Origin::from_random(1), now, lead_ms };
            assert_eq!(requested_at(context.erase_profile().stamp), now, "{lead_ms}");
        }
        for seq in [0, 9_000, 70_000, u32::MAX] {
            let report = Stamp { time: now, counter: seq, writer: [1; 16] };
            let tombstone = erase_oldest(&title.profile, vec![report], 0).expect("it is beyond the quota");
            assert_eq!(requested_at(tombstone.stamp), now, "{seq}");
        }
    }
}

//! Timestamps a session that began offline, so that earlier erasures do not delete it.

use std::time::Duration;

use crate::{
    crdt::{Dot, Register, Slot, TitleId, WallTime},
    playback::{Claims, OfflineSession, PartialErasure, Policy, Rights, Tombstone, slot::TOMBSTONE},
};

/// Returns the claims of a session that began without a token.
///
/// `registers` holds the registers of the title and of the profile's own entry. `has_had_for`
/// returns whether the node is certain that it has held a write for at least the given duration.
pub fn open_offline_session<'a>(
    title: TitleId,
    offline: OfflineSession,
    registers: impl IntoIterator<Item = &'a (Slot, Register)>,
    has_had_for: impl Fn(Dot, Duration) -> bool,
    now: WallTime,
    policy: &Policy,
) -> Claims {
    let anchor = offline.anchor(now);
    let OfflineSession { session, device, series, elapsed_ms, started_ago_ms, .. } = offline;
    let claims =
        Claims { series, ..Claims::open_offline(title, session, device, Rights::ALL, anchor, now, policy) };
    let Some(started_ago_ms) = started_ago_ms else { return claims };
    let age = Duration::from_millis(started_ago_ms.max(elapsed_ms));

    // An erasure that preceded the session can still carry a later timestamp, because of its
    // clock-skew margin or a fast clock. In that case, anchor the session after the erasure.
    let mut erased_until = None;
    for (slot, register) in registers {
        if slot.kind != TOMBSTONE.kind || register.stamp.time < anchor {
            continue;
        }
        let partial = PartialErasure::decode(*slot, register);
        let tombstone = partial.map_or_else(|| Tombstone::decode(register), |erasure| erasure.tombstone());
        let came_before = tombstone.requested_at < anchor || has_had_for(register.dot, age);
        if !came_before {
            return claims;
        }
        erased_until = erased_until.max(Some(register.stamp.time));
    }
    match erased_until {
        Some(time) => claims.anchored_after(time),
        None => claims,
    }
}

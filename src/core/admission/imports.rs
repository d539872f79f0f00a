//! Decides what an imported row writes.

use std::cmp::Reverse;

use crate::{
    crdt::WallTime,
    playback::{
        CLOCK_TOLERANCE_MS, ImportRow, Policy, ProfileState, RejectReason, Settings, TitleState, Write,
    },
};

/// The sort key for admitting rows. The latest row comes first, so that a full profile rejects
/// older rows instead of storing and then erasing them.
pub const fn row_order(row: &ImportRow) -> Reverse<WallTime> {
    Reverse(row.time)
}

/// Returns the writes for a row, given the `state` of its title.
///
/// A row [below the tombstone](is_below_tombstone) of its profile writes nothing. The caller should
/// reject it only after processing the whole request, because a later row may fill the profile.
///
/// # Errors
/// The profile is closed, the row's event time is in the future, or its title was erased later.
pub fn decide_row(
    row: &ImportRow,
    state: &TitleState,
    now: WallTime,
    policy: &Policy,
) -> Result<Vec<Write>, RejectReason> {
    state.profile.check_open()?;
    if row.time > now.plus_ms(CLOCK_TOLERANCE_MS) {
        return Err(RejectReason::InFuture);
    }
    let writes = row.to_writes(state.profile.settings.completed_percent(policy));
    // Erasures do not apply to settings.
    if row.title.is_profile_entry() {
        // Merging a guest into an account must not overwrite the owner's settings.
        let has_own_settings = state.profile.settings != Settings::default();
        return Ok(if has_own_settings { Vec::new() } else { writes });
    }
    if is_below_tombstone(row, &state.profile) {
        return Ok(Vec::new());
    }
    let is_erased = writes.iter().any(|write| state.profile.partial_erasures.covers(&state.registers, write));
    if row.stamp().is_covered_by(state.tombstone()) || is_erased {
        return Err(RejectReason::TitleErased);
    }
    Ok(writes)
}

/// Whether a row is covered by its profile's tombstone.
pub fn is_below_tombstone(row: &ImportRow, profile: &ProfileState) -> bool {
    !row.title.is_profile_entry() && row.stamp().is_covered_by(profile.erased_up_to())
}

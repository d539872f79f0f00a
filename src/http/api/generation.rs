//! Finds the [generation](Generation) of a profile that a request is about.

use playmark_core::{
    crdt::ProfileId,
    playback::{Generation, is_overtaken},
};

use crate::{problems::Problem, server::App};

/// Returns the open generation of a profile id.
///
/// # Errors
/// [`Problem::ERASED`] if it is closed, or a failure of the store.
pub(super) fn find_open_generation(app: &App, profile: ProfileId) -> Result<ProfileId, Problem> {
    match Generation::latest(&app.node, profile)? {
        Generation::Open(generation) => Ok(generation),
        Generation::Closed(_) => Err(closed()),
    }
}

/// Checks the generation that a token names. Its own tombstone rejects it in all other cases.
///
/// # Errors
/// [`Problem::ERASED`] if a closing has overtaken it, or a failure of the store.
pub(super) fn check_not_overtaken(app: &App, generation: &ProfileId) -> Result<(), Problem> {
    if is_overtaken(&app.node, generation)? { Err(closed()) } else { Ok(()) }
}

fn closed() -> Problem {
    Problem::ERASED.because("the profile is closed: the service must open it again")
}

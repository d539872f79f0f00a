//! A new session supersedes everything that its player was shown.
//!
//! Its timeline starts above the title's registers at its node, even if the node's clock is behind.

use playmark_core::playback::Claims;

use super::Violation;
use crate::disk::DiskImage;

/// Checks a token before the node returns it.
pub(crate) fn check(claims: &Claims, image: &DiskImage) -> Result<(), Violation> {
    let observed = image.title(&claims.title).iter().map(|(_, register)| register.stamp).max();
    match observed.filter(|observed| observed.time >= claims.anchor) {
        None => Ok(()),
        Some(observed) => {
            let details = format!(
                "a session starts at {}, but its player has observed {observed:?}",
                claims.anchor.as_ms()
            );
            Err(Violation::new("causality", details))
        }
    }
}

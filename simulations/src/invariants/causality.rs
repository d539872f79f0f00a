//! A new session supersedes everything that its player was shown.
//!
//! Its timeline starts above the title's registers at its node, even if the node's clock is behind.

use playmark_core::playback::Claims;

use super::Violation;
use crate::disk::DiskImage;

/// The value with which the erasure of a span overwrites a register.
const ERASED: &[u8] = &[0xFF];

/// Checks a token before the node returns it.
pub(crate) fn check(claims: &Claims, image: &DiskImage) -> Result<(), Violation> {
    let mut registers = image.title(&claims.title);
    // An erased register keeps its stamp, even one beyond the margin, but no player is shown it.
    registers.retain(|(_, register)| *register.value != *ERASED);
    let observed = registers.iter().map(|(_, register)| register.stamp).max();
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

//! At rest, every node returns the resume point that the oracle expects.
//!
//! If the clocks allow it, that is the position of the last activity.

use playmark_core::crdt::TitleId;

use super::Violation;
use crate::{disk::DiskImage, players::ExpectedResumePoint};

pub(crate) fn check(
    title: &TitleId,
    expected: &Result<Option<ExpectedResumePoint>, String>,
    image: &DiskImage,
) -> Result<(), Violation> {
    let expected = match expected {
        Ok(expected) => *expected,
        Err(error) => return Err(Violation::new("resume_point", format!("{title}: {error}"))),
    };
    let position = image.title_state(title).resume().position;
    let actual = position.map(|position| (position.session, position.stamp, position.sample.position_ms));
    if actual == expected.map(|point| (point.session, point.stamp, point.position_ms)) {
        return Ok(());
    }
    Err(Violation::new("resume_point", format!("{title}: the resume point is {actual:?}, not {expected:?}")))
}

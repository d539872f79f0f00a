//! The versions of an origin strictly increase.
//!
//! After a restart, they continue above all of that origin's versions in the store.

use playmark_core::crdt::{Origin, Version};

use super::Violation;
use crate::ledger::Ledger;

/// Checks a new version. `floor` is the greatest version of the origin in the store.
pub(crate) fn check(
    ledger: &Ledger,
    origin: Origin,
    version: Version,
    floor: Version,
) -> Result<(), Violation> {
    let last = ledger.last_version(origin);
    if version > last && version > floor {
        return Ok(());
    }
    let details = format!("{origin:?} assigned {version} after {last}, with a floor of {floor}");
    Err(Violation::new("versions_increase", details))
}

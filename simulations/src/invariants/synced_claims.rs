//! A peer has synced everything that a replica believes it has synced. Forked origins are exempt.

use playmark_core::crdt::{Dot, VersionVector};

use super::Violation;
use crate::ledger::Ledger;

/// Compares the believed version vector of a peer with the one that its disk has synced.
pub(crate) fn check(
    believed: &VersionVector,
    synced: &VersionVector,
    ledger: &Ledger,
) -> Result<(), Violation> {
    let forked = ledger.fork().map(|fork| fork.origin);
    for (&origin, &version) in believed {
        if Some(origin) != forked && !synced.covers(Dot { origin, version }) {
            let real = synced.get(origin);
            let details =
                format!("a replica assumes that a peer synced {origin:?} up to {version}, not {real}");
            return Err(Violation::new("synced_claims", details));
        }
    }
    Ok(())
}

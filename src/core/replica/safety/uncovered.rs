//! Uncovered writes: registers that the version vector does not cover yet.
//!
//! Each part of a span is merged when it arrives, and an entry of one origin may be sent with a
//! register of another. Both bring registers whose dots the vector does not cover yet. Usually the
//! rest of the span follows. It never does if the writer lost power, and with it writes that it had
//! sent but not synced. Then no vector ever covers those dots, no replica requests them, and the
//! replicas that hold them differ from the others permanently.
//!
//! To prevent this divergence, uncovered writes are logged under their own dots, above the vector,
//! where they claim nothing. If for a while no peer is ahead in its origin or runs it, a write is
//! *reissued*. Its title is logged under a new dot of this replica, the register stays as it is, and
//! feeds send it like any other write. If the origin returns after all, the register was sent once
//! too often.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    crdt::{Dot, EntryKind, IndexEntry, Monotonic, Now, Origin, Register},
    replica::{core::Core, peers::Peers},
    store::StoreError,
};

/// How long no peer may be able to complete an origin before its uncovered writes are reissued.
///
/// A longer wait avoids duplicates if the writer is merely partitioned. A shorter one lets replicas
/// converge sooner after a loss.
pub const REISSUE_AFTER: Duration = Duration::from_secs(5);

/// Maximum number of writes that are reissued in one turn. The rest follows in the next turns.
const REISSUED_PER_TURN_MAX: usize = 512;

/// Cost of a search for the writes of an origin, in index entries.
const ORIGIN_COST: usize = 16;

/// Reissues the uncovered writes of lost origins.
#[derive(Debug, Default, Clone)]
pub(in crate::replica) struct UncoveredWrites {
    /// Since when no peer could complete each origin.
    orphaned_since: BTreeMap<Origin, Monotonic>,
    /// Origins whose uncovered writes are reissued with the next commits.
    orphans: BTreeSet<Origin>,
}

impl UncoveredWrites {
    /// Finds the origins whose uncovered writes must be reissued.
    pub(in crate::replica) fn handle_timeout(&mut self, core: &Core, peers: &Peers, now: Monotonic) {
        let mut orphaned_since = BTreeMap::new();
        self.orphans.clear();
        for &origin in core.uncovered_origins() {
            let version = core.vector().get(origin);
            let has_source =
                peers.values().any(|peer| peer.origin == origin || peer.is_ahead(origin, version));
            if has_source || peers.is_empty() {
                continue;
            }
            let since = self.orphaned_since.get(&origin).copied().unwrap_or(now);
            orphaned_since.insert(origin, since);
            if now.since(since) >= REISSUE_AFTER {
                self.orphans.insert(origin);
            }
        }
        self.orphaned_since = orphaned_since;
    }

    pub(in crate::replica) fn next_timeout(&self) -> Option<Monotonic> {
        if self.orphans.is_empty() { None } else { Some(Monotonic::default()) }
    }

    pub(in crate::replica) fn before_commit(&mut self, core: &mut Core, now: Now) -> Result<(), StoreError> {
        let mut budget = REISSUED_PER_TURN_MAX;
        while budget > 0
            && let Some(&origin) = self.orphans.first()
        {
            let reissued = reissue_origin(core, origin, budget, now)?;
            if reissued == 0 {
                core.remove_uncovered_origin(origin);
                self.orphaned_since.remove(&origin);
            }
            if reissued < budget {
                self.orphans.pop_first();
            }
            budget = budget.saturating_sub(reissued.max(ORIGIN_COST));
        }
        core.save_uncovered_origins();
        Ok(())
    }
}

/// Reissues at most `limit` uncovered writes of an origin, and returns their number.
///
/// Removes the old index entries of these writes. If the origin returns, its spans must be complete
/// without them, so its sender starts again from the vector.
fn reissue_origin(core: &mut Core, origin: Origin, limit: usize, now: Now) -> Result<usize, StoreError> {
    let covered = core.version(origin);
    let entries = core.entries_after(Dot { origin, version: covered }, limit)?;
    for (version, IndexEntry { key, .. }) in &entries {
        let uncovered = Dot { origin, version: *version };
        let registers = core.merger().title(&key.title)?;
        let is_needed = registers.iter().any(|(slot, Register { dot, .. })| match key.kind {
            EntryKind::Register(named) => *slot == named && *dot == uncovered,
            // The entry's own write may be overwritten, but it also stands for earlier ones.
            EntryKind::FilteredTitle | EntryKind::WholeTitle => dot.origin == origin && dot.version > covered,
        });
        if is_needed {
            core.reissue(key, now)?;
        }
        core.stage.remove_uncovered(uncovered);
    }
    Ok(entries.len())
}

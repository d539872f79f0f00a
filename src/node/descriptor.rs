//! The mark of the node's cell, for threads other than the driver's.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use arc_swap::{ArcSwap, Guard};
use playmark_core::{
    cells::{CellMark, ShardRange},
    crdt::ProfileId,
};

/// The mark as of the last commit.
#[derive(Debug)]
pub(super) struct PublishedMark {
    mark: ArcSwap<CellMark>,
    /// Its first and last shard, in two halves. Each read and write checks them, and this is ten times as cheap.
    shards: AtomicU32,
}

impl Default for PublishedMark {
    fn default() -> Self {
        Self { mark: ArcSwap::default(), shards: pack(CellMark::default().shards).into() }
    }
}

impl PublishedMark {
    pub(super) fn load(&self) -> Guard<Arc<CellMark>> {
        self.mark.load()
    }

    /// Replaces the mark, and logs a change.
    pub(super) fn store(&self, mark: CellMark) {
        if **self.load() == mark {
            return;
        }
        let mark = Arc::new(mark);
        // First, so that a request that was routed by the mark is checked by the same shards.
        self.shards.store(pack(mark.shards), Ordering::Release);
        self.mark.store(Arc::clone(&mark));
        tracing::info!(state = mark.state.as_str(), shards = %mark.shards, "cell has a new mark");
    }

    /// Whether the cell stores this profile.
    pub(super) fn has_profile(&self, profile: &ProfileId) -> bool {
        let packed = self.shards.load(Ordering::Acquire);
        let [a, b, c, d] = packed.to_be_bytes();
        ShardRange::new(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]))
            .is_some_and(|shards| shards.has_profile(profile))
    }
}

fn pack(shards: ShardRange) -> u32 {
    u32::from(shards.first()) << 16 | u32::from(shards.last())
}

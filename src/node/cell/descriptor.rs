//! The descriptor of the node's cell, for threads other than the driver's.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use arc_swap::{ArcSwap, Guard};
use playmark_core::{
    cells::{CellDescriptor, ShardRange},
    crdt::ProfileId,
};

/// The descriptor as of the last commit.
#[derive(Debug)]
pub(crate) struct PublishedDescriptor {
    descriptor: ArcSwap<CellDescriptor>,
    /// The cell's first and last shard, packed into 16 bits each. Every read and write checks them,
    /// and loading this atomic costs a tenth as much as loading the descriptor.
    shards: AtomicU32,
}

impl Default for PublishedDescriptor {
    fn default() -> Self {
        Self { descriptor: ArcSwap::default(), shards: pack(CellDescriptor::default().shards).into() }
    }
}

impl PublishedDescriptor {
    pub(crate) fn load(&self) -> Guard<Arc<CellDescriptor>> {
        self.descriptor.load()
    }

    /// Replaces the descriptor, and logs a change.
    pub(crate) fn store(&self, descriptor: CellDescriptor) {
        if **self.load() == descriptor {
            return;
        }
        let descriptor = Arc::new(descriptor);
        // Publish the shards first, so that a request routed by the new descriptor is checked
        // against the same shards.
        self.shards.store(pack(descriptor.shards), Ordering::Release);
        self.descriptor.store(Arc::clone(&descriptor));
        tracing::info!(state = descriptor.state.as_str(), shards = %descriptor.shards, "cell descriptor changed");
    }

    /// Whether the cell stores this profile.
    pub(crate) fn has_profile(&self, profile: &ProfileId) -> bool {
        let packed = self.shards.load(Ordering::Acquire);
        let [a, b, c, d] = packed.to_be_bytes();
        ShardRange::new(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]))
            .is_some_and(|shards| shards.has_profile(profile))
    }
}

fn pack(shards: ShardRange) -> u32 {
    u32::from(shards.first()) << 16 | u32::from(shards.last())
}

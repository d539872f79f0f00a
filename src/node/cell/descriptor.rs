//! The descriptor of the node's cell, for threads other than the driver's.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use arc_swap::{ArcSwap, Guard};
use playmark_core::{
    cells::{CellDescriptor, CellState, ShardRange},
    crdt::ProfileId,
};

use crate::{changes::Subscribers, deferral::Deferrals};

/// The descriptor as of the last commit.
#[derive(Debug)]
pub(crate) struct PublishedDescriptor {
    descriptor: ArcSwap<CellDescriptor>,
    /// The cell's first and last shard, packed into 16 bits each. Every read and write checks them,
    /// and loading this atomic costs a tenth as much as loading the descriptor.
    shards: AtomicU32,
    deferrals: Arc<Deferrals>,
    subscribers: Arc<Subscribers>,
}

impl PublishedDescriptor {
    /// Begins with the descriptor of a whole service. The arguments are closed when the cell retires.
    pub(crate) fn new(deferrals: Arc<Deferrals>, subscribers: Arc<Subscribers>) -> Self {
        let shards = pack(CellDescriptor::default().shards).into();
        Self { descriptor: ArcSwap::default(), shards, deferrals, subscribers }
    }

    pub(crate) fn load(&self) -> Guard<Arc<CellDescriptor>> {
        self.descriptor.load()
    }

    /// Publishes the descriptor as it is committed. If the cell has retired, also ends deferral and subscriptions.
    pub(crate) fn store(&self, descriptor: CellDescriptor) {
        let is_retired = descriptor.state == CellState::Retired;
        if **self.load() != descriptor {
            self.replace(descriptor);
        }
        if is_retired {
            self.deferrals.close();
            // Nothing changes here any more. Clients connect again, and reach the successor.
            self.subscribers.close();
        }
    }

    fn replace(&self, descriptor: CellDescriptor) {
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

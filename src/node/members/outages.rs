//! The regions that the node cannot reach, as [`regions`](super::regions) has last found them.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwap;
use playmark_core::crdt::{Region, WallTime};

/// The current outages. Reading them takes no lock.
#[derive(Default, Debug)]
pub(crate) struct RegionOutages {
    start_times: ArcSwap<BTreeMap<Region, WallTime>>,
    unreachable: ArcSwap<Vec<UnreachableRegion>>,
}

/// A region whose writes a node may lack.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnreachableRegion {
    /// The region's name.
    pub region: Region,
    /// When the node last heard it. If it never has, about when the node started.
    pub since: WallTime,
}

impl RegionOutages {
    /// When the outage of each region began, including those that reads no longer name.
    pub(crate) fn start_times(&self) -> Arc<BTreeMap<Region, WallTime>> {
        self.start_times.load_full()
    }

    /// The regions that reads name.
    pub(crate) fn unreachable(&self) -> Arc<Vec<UnreachableRegion>> {
        self.unreachable.load_full()
    }

    pub(super) fn publish(
        &self,
        start_times: BTreeMap<Region, WallTime>,
        unreachable: Vec<UnreachableRegion>,
    ) {
        self.start_times.store(Arc::new(start_times));
        self.unreachable.store(Arc::new(unreachable));
    }
}

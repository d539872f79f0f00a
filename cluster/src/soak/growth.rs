//! Checks that the stores do not grow while viewers only play on.
//!
//! New sessions and faults add data by design, and would hide a leak. So in this part of a soak, nothing fails,
//! and only the crowd reports, for titles that the nodes have already.

use std::{fs, time::Duration};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{crowd::Crowd, positions};
use crate::{history::Recorder, local::LocalCluster, topology::NodeName};

/// Number of heartbeats of each viewer in a period. A leak leaves an index entry for nearly each of them.
const HEARTBEATS: u32 = 6;

/// Growth of the index that is no leak, in entries for 100 viewers. Some of their requests can fail.
const ENTRIES_TOLERANCE_PERCENT: u64 = 10;

/// The same for the tables, in percent of their size. Other values compress a little differently.
const BYTES_TOLERANCE_PERCENT: u64 = 5;

/// Further growth of the tables that is no leak, because a small store has little besides their metadata.
const BYTES_TOLERANCE: u64 = 64 * 1024;

/// The size of a node's store.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct StoreSize {
    /// Entries of the change index that a purge finds, including those that it removes.
    pub(super) index_entries: u64,
    /// Size of the tables after that purge.
    pub(super) table_bytes: u64,
}

/// A node's store before and after a period in which viewers only played on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Growth {
    pub(super) node: String,
    pub(super) before: StoreSize,
    pub(super) after: StoreSize,
}

impl Growth {
    /// Lets the crowd play for two periods, and measures all nodes around the second one.
    pub(super) async fn measure(
        cluster: &LocalCluster,
        crowd: &mut Crowd,
        period: Duration,
    ) -> Result<Vec<Self>> {
        // After this, each node of a region has written each of its titles.
        play(cluster, crowd, period).await?;
        let mut growths = Vec::new();
        for (node, _) in cluster.nodes() {
            // The first purge removes what the faults have left.
            purge(cluster, &node).await?;
            growths.push((purge(cluster, &node).await?, node));
        }
        play(cluster, crowd, period).await?;
        let mut measured = Vec::new();
        for (before, node) in growths {
            measured.push(Self { node: node.to_string(), before, after: purge(cluster, &node).await? });
        }
        Ok(measured)
    }

    /// Describes the leak, if the store has grown with the heartbeats of these viewers.
    pub(super) fn find_leak(&self, viewers: u32) -> Option<String> {
        let Self { node, before, after } = self;
        let entries_max = before.index_entries + u64::from(viewers) * ENTRIES_TOLERANCE_PERCENT / 100;
        let bytes_max =
            before.table_bytes + before.table_bytes * BYTES_TOLERANCE_PERCENT / 100 + BYTES_TOLERANCE;
        (after.index_entries > entries_max || after.table_bytes > bytes_max).then(|| {
            format!(
                "during uninterrupted playback, {node} grew from {} to {} index entries and from {} to {} bytes",
                before.index_entries, after.index_entries, before.table_bytes, after.table_bytes
            )
        })
    }
}

async fn play(cluster: &LocalCluster, crowd: &mut Crowd, period: Duration) -> Result<()> {
    crowd.play_on(cluster, period / HEARTBEATS);
    sleep(period).await;
    crowd.stop().await?;
    positions::read_at_rest(cluster, &[], &Recorder::new(0)).await.map(drop)
}

async fn purge(cluster: &LocalCluster, node: &NodeName) -> Result<StoreSize> {
    let index_entries = cluster.purge(node).await?;
    let store = cluster.dir().join("nodes").join(node.to_string()).join("data/store");
    let mut table_bytes = 0;
    for entry in fs::read_dir(&store).with_context(|| store.display().to_string())? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            // The node may delete a file meanwhile.
            table_bytes += path.metadata().map_or(0, |metadata| metadata.len());
        }
    }
    Ok(StoreSize { index_entries, table_bytes })
}

//! Which replicas have a write, such as an erasure.

use std::collections::BTreeSet;

use playmark_core::crdt::Dot;
use playmark_transport::PeerStatus;
use tokio::time::timeout;

use crate::{COVERED_TIMEOUT, ProfileReader, WriteError};

/// Which replicas have synced a write, as far as a node knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicationStatus {
    /// Whether the node holds the write.
    pub is_stored: bool,
    /// Whether the node has synced it.
    pub is_synced: bool,
    /// Every peer that is configured or a known member, and whether it has confirmed a sync
    /// of the write over its current link.
    pub peers: Vec<(PeerStatus, bool)>,
}

impl ProfileReader<'_> {
    /// Waits until committed state covers a write, at most [`COVERED_TIMEOUT`]. Returns whether it
    /// does.
    pub async fn wait_until_covered(&self, dot: Dot) -> bool {
        let mut vector = self.node.commits();
        let covered = vector.wait_for(|vector| vector.covers(dot));
        matches!(timeout(COVERED_TIMEOUT, covered).await, Ok(Ok(_)))
    }

    /// Returns which replicas have synced a write.
    pub async fn replication_status(&self, dot: Dot) -> Result<ReplicationStatus, WriteError> {
        let (is_stored, is_synced, synced) = self
            .node
            .query(move |replica| {
                let mut synced = BTreeSet::new();
                for (id, peer) in replica.peers() {
                    if peer.synced.covers(dot) {
                        synced.insert(*id);
                    }
                }
                (replica.vector().covers(dot), replica.synced().covers(dot), synced)
            })
            .await?;
        let mut peers = Vec::new();
        for peer in self.node.all_peers()? {
            let has_synced = peer.replica.is_some_and(|(replica, _)| synced.contains(&replica));
            peers.push((peer, has_synced));
        }
        Ok(ReplicationStatus { is_stored, is_synced, peers })
    }
}

//! Commands that change the members of a cluster.

use std::{collections::BTreeSet, io, time::Duration};

use playmark_core::replica::Readiness;
use playmark_transport::{NodeName, PeerState, RemovalMode, RemovalReceipt, RemoveError, Transport};
use tokio::time::{Instant, sleep};

use crate::{Operator, WriteError};

/// Time for the peers to notice that a node has stopped, and to confirm its removal.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(6);

/// Interval at which a removal checks for that.
const REMOVE_INTERVAL: Duration = Duration::from_millis(50);

/// Time for a node to reach peers that have just started, and the interval at which it checks.
const REACH_TIMEOUT: Duration = Duration::from_secs(3);
const REACH_INTERVAL: Duration = Duration::from_millis(50);

/// Interval at which a node checks whether its peers have synced its data.
const SYNCED_INTERVAL: Duration = Duration::from_millis(100);

impl Operator<'_> {
    /// Initializes the cluster, if this node is new and has not met a peer that has caught up or has data.
    ///
    /// [`Handle::health`](crate::Handle::health) shows the result after the next [`Self::status`].
    pub async fn init_cluster(&self) -> Result<(), WriteError> {
        let initialized = self.node.upkeep(|replica| {
            replica.init_cluster();
            Ok(())
        });
        initialized.await
    }

    /// Returns the configured addresses and known nodes that this node does not reach, or whose first status it
    /// lacks. Gives dials that have just begun a few seconds.
    pub async fn unreached(&self) -> Vec<String> {
        let deadline = Instant::now() + REACH_TIMEOUT;
        loop {
            let mut unreached = self.node.read_links(Transport::unreached).unwrap_or_default();
            if unreached.is_empty() {
                unreached = self.peers_without_status().await;
            }
            if unreached.is_empty() || Instant::now() >= deadline {
                return unreached;
            }
            sleep(REACH_INTERVAL).await;
        }
    }

    /// Returns the linked peers that have not yet reported whether they have data.
    async fn peers_without_status(&self) -> Vec<String> {
        let reported = self.node.query(|replica| {
            let peers = replica.peers().iter();
            peers.filter_map(|(id, peer)| peer.wall.map(|_| *id)).collect::<BTreeSet<_>>()
        });
        let reported = reported.await.unwrap_or_default();
        let mut silent = Vec::new();
        for peer in self.node.peers() {
            let has_reported = peer.replica.is_some_and(|(replica, _)| reported.contains(&replica));
            if peer.state == PeerState::Up && !has_reported {
                silent.push(peer.name.to_string());
            }
        }
        silent
    }

    /// Returns why a peer has refused this node, or the other way round.
    pub fn refusal(&self) -> Option<String> {
        self.node.read_links(Transport::refusal)?
    }

    /// Waits until each of these nodes has a link, and has synced all writes that this node holds now.
    ///
    /// Writes from other origins count too, because this node may hold their only copy. There is no
    /// timeout. The call first waits for this node to catch up, because until then its vector may
    /// not cover its data.
    pub async fn wait_until_synced_by(&self, nodes: &[NodeName]) -> Result<(), WriteError> {
        while !self.node.health().readiness.is_some_and(Readiness::is_caught_up) {
            sleep(SYNCED_INTERVAL).await;
        }
        // No vector covers deferred heartbeats.
        self.node.deferred().promote_all().await?;
        let held = self.node.query(|replica| replica.vector().clone()).await?;
        loop {
            let held = held.clone();
            let synced = self
                .node
                .query(move |replica| {
                    let mut synced = BTreeSet::new();
                    for (id, peer) in replica.peers() {
                        if peer.synced.covers_all(&held) {
                            synced.insert(*id);
                        }
                    }
                    synced
                })
                .await?;
            let mut confirmed = BTreeSet::new();
            for peer in self.node.peers() {
                if peer.replica.is_some_and(|(replica, _)| synced.contains(&replica)) {
                    confirmed.insert(peer.name);
                }
            }
            if nodes.iter().all(|node| confirmed.contains(node)) {
                return Ok(());
            }
            sleep(SYNCED_INTERVAL).await;
        }
    }

    /// Removes the node with this name, or `NAME.REGION`, until it connects again. Waits until all
    /// linked peers have confirmed that, and for a few seconds at most.
    pub async fn remove_node(
        &self,
        name: &str,
        mode: RemovalMode,
    ) -> Result<(NodeName, Vec<RemovalReceipt>), RemoveError> {
        let deadline = Instant::now() + REMOVE_TIMEOUT;
        let removed = loop {
            match self.node.read_links(|links| links.remove(name, mode)) {
                Some(Err(RemoveError::Up { .. })) if Instant::now() < deadline => {
                    sleep(REMOVE_INTERVAL).await;
                }
                Some(result) => break result?,
                None => return Err(RemoveError::Unknown(name.to_owned())),
            }
        };
        loop {
            let receipts = self.node.read_links(|links| links.removal_receipts(&removed)).unwrap_or_default();
            let is_complete = receipts.iter().all(|receipt| receipt.is_confirmed || !receipt.is_up);
            if is_complete || Instant::now() >= deadline {
                return Ok((removed, receipts));
            }
            sleep(REMOVE_INTERVAL).await;
        }
    }

    /// Saves the list of members, so that a restart keeps its changes so far.
    ///
    /// # Errors
    /// The disk has failed, or the replica restarts.
    pub async fn save_members(&self) -> io::Result<()> {
        let members =
            self.node.read_links(Transport::members).ok_or(io::Error::other(WriteError::Restarting))?;
        self.members_file.save(members).await
    }
}

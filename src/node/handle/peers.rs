//! What the node knows of its peers.

use std::{collections::BTreeSet, sync::Arc};

use playmark_core::crdt::Version;
use playmark_transport::{PeerStatus, Transport};
use tokio::sync::watch;

use crate::{Handle, WriteError, jobs::turn::Turn};

impl Handle {
    /// Whether other nodes can accept writes of this cluster.
    pub fn replicates(&self) -> bool {
        self.read_links(|_| ()).is_some()
    }

    /// Lists the peers. The list is empty while the replica restarts.
    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        self.all_peers().unwrap_or_default()
    }

    /// Lists the peers, but fails while the replica restarts. Use this to decide for all members,
    /// where an empty list would mean "all agree".
    pub(crate) fn all_peers(&self) -> Result<Vec<PeerStatus>, WriteError> {
        let incarnation = self.incarnation();
        let active = incarnation.active.as_ref().ok_or(WriteError::Restarting)?;
        let peers = active.links.lock().as_ref().map_or_default(Transport::status);
        // An incarnation is marked as ended before its links are closed.
        if Arc::ptr_eq(&incarnation, &self.incarnation()) { Ok(peers) } else { Err(WriteError::Restarting) }
    }

    /// The full names of the nodes that were removed, or that had an earlier disk.
    pub(crate) fn given_up_members(&self) -> BTreeSet<String> {
        let Some(members) = self.read_links(Transport::members) else { return BTreeSet::new() };
        let cluster = self.name().cluster();
        members
            .borrow()
            .given_up()
            .map(|member| format!("{}.{}.{cluster}", member.name, member.region))
            .collect()
    }

    /// This node's turn among the members that it knows.
    pub(crate) fn turn(&self) -> Turn {
        let peers = self.peers();
        Turn::new(peers.iter().filter(|peer| peer.name < *self.name()).count(), peers.len() + 1)
    }

    /// Watches the version of this node's origin up to which every linked peer has committed.
    pub(crate) fn confirmed_by_peers(&self) -> watch::Receiver<Version> {
        self.shared.published.confirmed_by_peers.subscribe()
    }

    /// Calls the transport, if it is running.
    pub(crate) fn read_links<T>(&self, call: impl FnOnce(&Transport) -> T) -> Option<T> {
        let incarnation = self.incarnation();
        incarnation.active.as_ref()?.links.lock().as_ref().map(call)
    }
}

//! Invariants of the transport and the cluster, during a run and after it.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use playmark_core::crdt::VersionVector;
use playmark_transport::{LinkId, PeerState, Priority, QUEUE_FRAMES_MAX};

use crate::{
    node::Node,
    simulation::{LINKS_MAX, Simulation},
};

/// Maximum time for which a link outlives its path: the idle timeout, and the time to notice it.
const DEAD_LINK_MAX: Duration = Duration::from_secs(4);

/// Time in which a healthy cluster must stay so.
const REST: Duration = Duration::from_secs(3);

/// Maximum number of datagrams that each link needs in that time.
const REST_DATAGRAMS_MAX: u64 = 100;

/// Maximum time until a crashed node has its links back: three round trips on the longest path, and the
/// pause after a failed dial. The old links end later, so peers must not wait for that.
const RESTART_MAX: Duration = Duration::from_secs(2);

impl Simulation {
    /// Both sides must close a link whose path is partitioned, even if only one direction is.
    pub(crate) fn check_dead_links(&mut self) {
        for (one, node) in self.nodes.iter().enumerate() {
            if !node.is_running(self.now) {
                continue;
            }
            for (other, peer) in self.nodes.iter().enumerate() {
                let pair = (one, other);
                if peer.is_running(self.now) && self.network.connects(node.address, peer.address) {
                    self.reachable_at.insert(pair, self.now);
                    continue;
                }
                let reachable_at = self.reachable_at.get(&pair).copied().unwrap_or_default();
                // A stopped process cannot close its links.
                let since = reachable_at.max(node.stopped_until);
                let has_link = has_link(node, peer) && self.now > since + DEAD_LINK_MAX;
                assert!(!has_link, "{} has a link to {}, but no path since {since:?}", node.name, peer.name);
            }
        }
    }

    /// Whether all nodes have a link with each other.
    pub(crate) fn is_linked(&self) -> bool {
        self.nodes.iter().all(|node| self.links(node).len() == self.nodes.len() - 1)
    }

    /// The links of a node whose peers agree that they are up.
    fn links(&self, node: &Node) -> Vec<LinkId> {
        let Some(process) = &node.process else { return Vec::new() };
        let mut links = Vec::new();
        for status in process.transport.status() {
            let peer = self.nodes.iter().find(|peer| peer.name == status.name);
            let link = peer.and_then(|peer| process.host.links.get(peer.replica));
            if status.state == PeerState::Up
                && let Some(link) = link
            {
                links.push(link.id());
            }
        }
        links
    }

    pub(crate) fn has_converged(&self) -> bool {
        let first = &self.nodes[0];
        for node in &self.nodes {
            let is_equal =
                vector(node) == vector(first) && node.store().registers().eq(first.store().registers());
            if !is_equal || !self.is_serving(node) {
                return false;
            }
        }
        true
    }

    pub(crate) fn check_acknowledged(&self) {
        for node in &self.nodes {
            for write in &self.acknowledged {
                assert!(node.has(write), "{} lacks the acknowledged {write:?}", node.name);
            }
        }
    }

    /// A healthy cluster keeps its links, and sends little.
    pub(crate) fn check_rest(&mut self) {
        // A link whose path was partitioned can end after the path has healed.
        let settled_at = self.now + DEAD_LINK_MAX;
        while self.now < settled_at {
            self.step();
        }
        self.run_until("have links to each other", LINKS_MAX, Self::is_linked);
        let links: Vec<_> = self.nodes.iter().map(|node| self.links(node)).collect();
        let accepted = self.network.accepted();
        let until = self.now + REST;
        while self.now < until {
            self.step();
        }
        let links_after: Vec<_> = self.nodes.iter().map(|node| self.links(node)).collect();
        assert_eq!(links, links_after, "links changed without a fault");
        let pairs = u64::try_from(self.nodes.len() * (self.nodes.len() - 1) / 2).unwrap();
        let datagrams = (self.network.accepted() - accepted) / pairs;
        assert!(datagrams <= REST_DATAGRAMS_MAX, "{datagrams} datagrams per link, although nothing happens");
        self.run_until("have sent all frames", Duration::from_secs(1), Self::has_empty_queues);
    }

    /// A healthy cluster replaces the links of a crashed node when that has started again.
    pub(crate) fn check_restart(&mut self) {
        let links = self.links_to_first();
        self.network.record(format_args!("{} crashes", self.nodes[0].name));
        self.nodes[0].kill(self.now, &self.network);
        self.run_until("have new links to the first", RESTART_MAX, |simulation| {
            simulation.is_linked() && simulation.links_to_first().is_disjoint(&links)
        });
    }

    /// The links of the other nodes to the first one, with their addresses.
    fn links_to_first(&self) -> BTreeSet<(SocketAddr, LinkId)> {
        let mut links = BTreeSet::new();
        for node in &self.nodes {
            if let Some(process) = &node.process
                && let Some(link) = process.host.links.get(self.nodes[0].replica)
            {
                links.insert((node.address, link.id()));
            }
        }
        links
    }

    fn has_empty_queues(&self) -> bool {
        for node in &self.nodes {
            for peer in &self.nodes {
                if let Some(process) = &node.process
                    && let Some(link) = process.host.links.get(peer.replica)
                    && Priority::ALL.iter().any(|&priority| link.capacity(priority) < QUEUE_FRAMES_MAX)
                {
                    return false;
                }
            }
        }
        true
    }

    /// State of all nodes and of their links, for a failure.
    pub(crate) fn status(&self) -> String {
        let mut lines = Vec::new();
        for node in &self.nodes {
            let Some(process) = &node.process else {
                lines.push(format!("{}: down", node.name));
                continue;
            };
            let replica = process.driver.replica();
            let readiness = replica.readiness();
            let registers = node.store().registers().count();
            lines.push(format!(
                "{}: {readiness:?}, {registers} registers, {:?}",
                node.name,
                replica.vector()
            ));
            for peer in process.transport.status() {
                lines.push(format!("  {} {:?} {:?}", peer.name, peer.state, peer.last_error));
            }
        }
        lines.join("\n")
    }
}

/// Whether the driver of a running node has a link to another one.
fn has_link(node: &Node, peer: &Node) -> bool {
    node.process.as_ref().is_some_and(|process| process.host.links.get(peer.replica).is_some())
}

fn vector(node: &Node) -> Option<&VersionVector> {
    node.process.as_ref().map(|process| process.driver.replica().vector())
}

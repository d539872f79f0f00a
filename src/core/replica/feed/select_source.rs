//! Selects the peer that feeds an origin.
//!
//! Within a region, each origin is fed by its owner. Writes from another region arrive only once,
//! however many nodes the regions have. One member of this region is its **bridgehead** to the other
//! one. It receives all origins of that region from one member there, over one link, and feeds them
//! to its own region.
//!
//! Rendezvous hashing (Thaler and Ravishankar 1998) selects both ends, the bridgehead among the
//! members that report a link to the other region. So all members make the same choice without
//! coordination. Each pair of regions uses its own pair of nodes, and a lost link or node is
//! replaced.
//!
//! An origin without a running owner is fed by a peer that is ahead in it, preferably in the same
//! region.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::plan::FeedPlan;
use crate::{
    crdt::{Origin, Region, ReplicaId},
    replica::{
        core::Core,
        peers::{Peers, RemoteReplica},
        readiness::Readiness,
    },
};

/// Selects the peer for one origin.
pub(super) struct SourceSelector<'a> {
    pub(super) origin: Origin,
    pub(super) core: &'a Core,
    pub(super) peers: &'a Peers,
    /// A replica that is catching up becomes the bridgehead only if no other member can.
    pub(super) readiness: Readiness,
    /// The previous plan, with the peers to avoid.
    pub(super) plan: &'a FeedPlan,
}

impl SourceSelector<'_> {
    /// Returns the selected peer, or `None` if no peer knows the origin.
    pub(super) fn select(&self) -> Option<ReplicaId> {
        let owner = self.peers.iter().find(|(_, view)| view.origin == self.origin);
        let region = match owner {
            Some((&owner, view)) if view.is_in_region(self.region()) && self.is_usable(owner) => {
                return Some(owner);
            }
            Some((_, view)) => Some(&view.region),
            None => self.peers.values().find_map(|view| view.remote_links.get(&self.origin)),
        };
        if let Some(region) = region
            && region != self.region()
            && let Some(source) = self.bridgehead_to(region)
        {
            return Some(source);
        }
        self.relay(owner.map(|(&owner, _)| owner))
    }

    /// The source of an origin from another region: the bridgehead, or if this replica is the bridgehead,
    /// a member of that region.
    fn bridgehead_to(&self, region: &Region) -> Option<ReplicaId> {
        let seed = region_seed(region);
        // Whether each member has caught up, its weight, and the source if it is the bridgehead.
        let mut candidates = Vec::new();
        if let Some(sender) = self.sender_in(region) {
            candidates.push((self.readiness.is_caught_up(), weight(self.core.options.id, seed), sender));
        }
        for (&peer, view) in self.same_region_peers() {
            if view.links_to(region) {
                candidates.push((!view.is_catching_up, weight(peer, seed), peer));
            }
        }
        candidates.retain(|&(.., source)| self.is_usable(source));
        candidates.into_iter().max().map(|(.., source)| source)
    }

    /// The member of another region that feeds this replica.
    fn sender_in(&self, region: &Region) -> Option<ReplicaId> {
        let seed = region_seed(self.region());
        let mut best = None;
        for (&peer, view) in self.peers {
            if view.is_in_region(region) && self.is_usable(peer) {
                best = best.max(Some((!view.is_catching_up, weight(peer, seed), peer)));
            }
        }
        best.map(|(.., peer)| peer)
    }

    /// A peer that is ahead in an origin whose owner is not available.
    ///
    /// Prefers a peer in this region. Otherwise one member of this region relays from another
    /// region.
    fn relay(&self, owner: Option<ReplicaId>) -> Option<ReplicaId> {
        let local_version = self.core.vector().get(self.origin);
        let mut ahead = Vec::new();
        let mut regional = Vec::new();
        for (&peer, view) in self.peers {
            if !view.is_ahead(self.origin, local_version) {
                continue;
            }
            ahead.push(peer);
            if view.is_in_region(self.region()) && self.is_usable(peer) {
                regional.push(peer);
            }
        }
        let current = self.plan.source(self.origin).filter(|peer| self.peers.contains_key(peer));
        if let Some(current) = current
            && self.is_usable(current)
            && (regional.is_empty() || regional.contains(&current))
        {
            return Some(current);
        }
        if !regional.is_empty() {
            return self.best(&regional);
        }
        if ahead.is_empty() {
            return owner.or(current);
        }
        if let Some(bridgehead) = self.bridgehead() {
            return Some(bridgehead);
        }
        let usable: Vec<_> = ahead.iter().copied().filter(|&peer| self.is_usable(peer)).collect();
        self.best(if usable.is_empty() { &ahead } else { &usable })
    }

    /// The member of this region that receives origins without a known owner from other regions.
    /// `None` if that is this replica.
    fn bridgehead(&self) -> Option<ReplicaId> {
        let own = self.core.options.id;
        let mut members = vec![own];
        for (&peer, view) in self.same_region_peers() {
            if !view.is_catching_up && self.is_usable(peer) {
                members.push(peer);
            }
        }
        self.best(&members).filter(|&bridgehead| bridgehead != own)
    }

    fn region(&self) -> &Region {
        &self.core.options.region
    }

    fn same_region_peers(&self) -> impl Iterator<Item = (&ReplicaId, &RemoteReplica)> {
        self.peers.iter().filter(|(_, view)| view.is_in_region(self.region()))
    }

    fn best(&self, candidates: &[ReplicaId]) -> Option<ReplicaId> {
        let seed = origin_seed(self.origin);
        candidates.iter().copied().max_by_key(|&peer| weight(peer, seed))
    }

    fn is_usable(&self, peer: ReplicaId) -> bool {
        self.plan.is_usable(peer, self.origin)
    }
}

/// The weight in rendezvous hashing. Each seed orders the replicas differently.
fn weight(peer: ReplicaId, seed: u64) -> u64 {
    xxh3_64_with_seed(peer.as_bytes(), seed)
}

fn origin_seed(origin: Origin) -> u64 {
    u64::from_be_bytes(origin.as_bytes()[..8].try_into().expect("eight of sixteen bytes"))
}

fn region_seed(region: &Region) -> u64 {
    xxh3_64(region.as_str().as_bytes())
}

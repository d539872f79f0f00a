//! Decides which peer feeds each origin. The receiver decides, whenever it learns something new.
//!
//! `select_source` selects the peer. This module decides when, and how long a stalled peer is
//! avoided.
//!
//! The decision is level-triggered: it depends on the current state, never on the event that
//! changed it. A feed is stalled if it makes no progress while a status shows that its origin is
//! ahead, whatever the state of its link. So a link that fails in one direction only is bypassed
//! through a third replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::select_source::SourceSelector;
use crate::{
    crdt::{Monotonic, Origin, ReplicaId},
    replica::{
        core::Core,
        peers::{Peers, RemoteReplica},
        readiness::Readiness,
    },
};

/// Maximum time without progress of a feed whose origin is ahead: two statuses and a long path.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces [`STALL_TIMEOUT`] for a bridgehead that has not received the writes itself yet.
///
/// The cross-region path may be slow and busy with other origins, which only the bridgehead can
/// see. Replacing the bridgehead too soon doubles the load on that path.
const BRIDGEHEAD_STALL_TIMEOUT: Duration = Duration::from_secs(6);

/// How long a peer with a stalled feed is avoided, if there is another one. Longer while it lags.
pub const AVOID_TIMEOUT: Duration = Duration::from_secs(10);

/// Which peer feeds each origin, and its progress.
#[derive(Debug, Default, Clone)]
pub(super) struct FeedPlan {
    sources: BTreeMap<Origin, ReplicaId>,
    /// Since when each origin has been behind without progress.
    behind_since: BTreeMap<Origin, Monotonic>,
    /// When the last part of each peer arrived, of any origin and subscription.
    last_part_at: BTreeMap<ReplicaId, Monotonic>,
    avoided: BTreeMap<(ReplicaId, Origin), Monotonic>,
}

impl FeedPlan {
    /// The peer that feeds an origin.
    pub(super) fn source(&self, origin: Origin) -> Option<ReplicaId> {
        self.sources.get(&origin).copied()
    }

    /// The origins that a peer is to feed.
    pub(super) fn origins_from(&self, peer: ReplicaId) -> impl Iterator<Item = Origin> + '_ {
        self.sources.iter().filter(move |&(_, &source)| source == peer).map(|(&origin, _)| origin)
    }

    /// Records that a part has arrived, even if it was ignored.
    ///
    /// A feed serves its origins one after another, so on a slow path most of them make no progress
    /// for a long time. A new subscription would discard the parts in flight, and would be no
    /// further at the next timeout.
    pub(super) fn record_arrival(&mut self, source: ReplicaId, now: Monotonic) {
        self.last_part_at.insert(source, now);
    }

    /// Records progress of an origin.
    pub(super) fn record_progress(&mut self, origin: Origin) {
        self.behind_since.remove(&origin);
    }

    /// Selects the peers for all known origins, except the local one.
    pub(super) fn recompute(&mut self, core: &Core, peers: &Peers, readiness: Readiness, now: Monotonic) {
        self.avoided.retain(|(peer, origin), until| {
            *until > now || peers.get(peer).is_some_and(|peer| lags_behind(core, peer, *origin))
        });
        self.last_part_at.retain(|peer, _| peers.contains_key(peer));
        let mut origins = BTreeSet::new();
        for peer in peers.values() {
            origins.insert(peer.origin);
            origins.extend(peer.vector.iter().map(|(&origin, _)| origin));
            origins.extend(peer.remote_links.keys());
        }
        origins.remove(&core.options.origin);
        let mut sources = BTreeMap::new();
        for origin in origins {
            let selector = SourceSelector { origin, core, peers, readiness, plan: self };
            if let Some(source) = selector.select() {
                sources.insert(origin, source);
            }
        }
        self.sources = sources;
    }

    /// Whether a peer's feed of an origin has not stalled recently.
    pub(super) fn is_usable(&self, peer: ReplicaId, origin: Origin) -> bool {
        !self.avoided.contains_key(&(peer, origin))
    }

    /// Returns the peers with stalled feeds, and avoids them. If there is no other peer, subscribe
    /// to them again.
    pub(super) fn avoid_stalled(&mut self, core: &Core, peers: &Peers, now: Monotonic) -> Vec<ReplicaId> {
        let mut stalled = Vec::new();
        for (&origin, &source) in &self.sources {
            let version = core.vector().get(origin);
            if !peers.values().any(|peer| peer.is_ahead(origin, version)) {
                self.behind_since.remove(&origin);
                continue;
            }
            let mut since = *self.behind_since.entry(origin).or_insert(now);
            let mut timeout = STALL_TIMEOUT;
            if let Some(peer) = peers.get(&source) {
                if peer.is_ahead(origin, version) {
                    since = since.max(self.last_part_at.get(&source).copied().unwrap_or_default());
                } else if peer.is_in_region(&core.options.region) && peer.remote_links.contains_key(&origin) {
                    timeout = BRIDGEHEAD_STALL_TIMEOUT;
                }
            }
            if now.since(since) >= timeout {
                self.behind_since.insert(origin, now);
                self.avoided.insert((source, origin), now.plus(AVOID_TIMEOUT));
                stalled.push(source);
            }
        }
        stalled
    }
}

/// Whether a peer is far behind in an origin, as happens when its store hangs but its links stay
/// up.
fn lags_behind(core: &Core, peer: &RemoteReplica, origin: Origin) -> bool {
    let behind_ms = core.vector().get(origin).wall().ms_since(peer.vector.get(origin).wall());
    u128::from(behind_ms) > AVOID_TIMEOUT.as_millis()
}

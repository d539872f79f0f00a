//! Feeds, the streams of delta gossip: send and receive parts, and choose the peer that feeds each origin.
//!
//! Classic gossip picks a random peer for each round. Here a replica keeps one peer for each origin until it
//! stalls, so a write arrives once, and without waiting for a round. Any peer that has the writes can take over.
//!
//! Acks belong to feeds: they acknowledge parts, and report which writes are synced.

mod entry;
mod index_cursor;
mod linger;
mod plan;
mod receiver;
mod select_source;
mod sender;
mod sent_titles;

pub use index_cursor::LISTED_MAX;
pub use plan::{AVOID_TIMEOUT, STALL_TIMEOUT};
pub(super) use receiver::merge_delta;
pub use sender::{PART_BYTES_MAX, WINDOW_PARTS};

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Ack, InvalidMessage, Message, Part, Subscribe, Transmit,
    bootstrap::Bootstrap,
    core::{Committed, Core},
    options::ReplicaOptions,
    peers::Peers,
    readiness::{Readiness, has_caught_up},
};
use crate::{
    crdt::{Monotonic, Origin, ReplicaId, WallTime},
    store::StoreError,
};
use linger::AdaptiveLinger;
use plan::FeedPlan;
use receiver::FeedReceiver;
use sender::FeedSender;

/// The feeds to and from all peers.
#[derive(Debug, Default, Clone)]
pub(super) struct Feeds {
    senders: BTreeMap<ReplicaId, FeedSender>,
    /// One receiver per peer, because even peers that feed nothing to this replica need acks.
    receivers: BTreeMap<ReplicaId, FeedReceiver>,
    plan: FeedPlan,
    linger: AdaptiveLinger,
    last_subscription: u64,
}

impl Feeds {
    /// Numbers subscriptions above those of earlier processes.
    pub(super) fn new(now: WallTime) -> Self {
        Self { last_subscription: now.as_ms(), ..Self::default() }
    }

    pub(super) fn source(&self, origin: Origin) -> Option<ReplicaId> {
        self.plan.source(origin)
    }

    pub(super) fn in_flight(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        self.senders.iter().map(|(&peer, sender)| (peer, sender.in_flight()))
    }

    pub(super) fn peer_up(&mut self, peer: ReplicaId) {
        self.receivers.insert(peer, FeedReceiver::default());
    }

    pub(super) fn peer_down(&mut self, peer: ReplicaId) {
        self.senders.remove(&peer);
        self.receivers.remove(&peer);
    }

    /// Opens a feed to a peer, unless this subscription is older than its current one.
    pub(super) fn handle_subscribe(&mut self, from: ReplicaId, subscribe: Subscribe, now: Monotonic) {
        let current = self.senders.get(&from).map(FeedSender::subscription);
        if current.is_none_or(|current| current < subscribe.subscription) {
            self.senders.insert(from, FeedSender::open(subscribe, now));
        }
    }

    pub(super) fn handle_ack(&mut self, core: &Core, from: ReplicaId, ack: &Ack, now: Monotonic) {
        if let Some(sender) = self.senders.get_mut(&from) {
            sender.handle_ack(ack, core.vector(), now);
        }
    }

    /// Returns whether to merge a part: if it is the next one of its subscription.
    pub(super) fn accept_part(
        &mut self,
        core: &Core,
        bootstrap: &Bootstrap,
        from: ReplicaId,
        part: &Part,
        now: Monotonic,
    ) -> Result<bool, InvalidMessage> {
        let origin = part.delta.origin;
        self.plan.record_arrival(from, now);
        let up_to = core.version(origin).max(bootstrap.completed_up_to(origin));
        let receiver = self.receivers.get_mut(&from).expect("every peer has a receiver");
        if !receiver.accept(part, up_to)? {
            return Ok(false);
        }
        self.plan.record_progress(origin);
        Ok(true)
    }

    /// Renews stalled feeds.
    pub(super) fn handle_timeout(
        &mut self,
        core: &Core,
        peers: &Peers,
        bootstrap: &Bootstrap,
        now: Monotonic,
    ) {
        // The bootstrap copies these origins, so they have no feed that could stall.
        for origin in bootstrap.deferred_origins() {
            self.plan.record_progress(origin);
        }
        for source in self.plan.avoid_stalled(core, peers, now) {
            if let Some(receiver) = self.receivers.get_mut(&source) {
                receiver.resubscribe();
            }
        }
    }

    /// Selects the source of each origin again.
    pub(super) fn replan(
        &mut self,
        core: &Core,
        peers: &Peers,
        readiness: Readiness,
        bootstrap: &Bootstrap,
        now: Monotonic,
    ) {
        self.plan.recompute(core, peers, readiness, now);
        let deferred: BTreeSet<_> = bootstrap.deferred_origins().collect();
        for (&peer, receiver) in &mut self.receivers {
            let origins = self.plan.origins_from(peer).filter(|origin| !deferred.contains(origin));
            receiver.set_origins(origins.collect());
        }
    }

    pub(super) fn after_commit(
        &mut self,
        core: &Core,
        peers: &Peers,
        readiness: Readiness,
        bootstrap: &Bootstrap,
        committed: &Committed,
        now: Monotonic,
    ) {
        for receiver in self.receivers.values_mut() {
            for &origin in &committed.restarted_origins {
                receiver.restart_origin(origin);
            }
        }
        if committed.has_synced {
            self.schedule_acks(core, peers);
        }
        if has_caught_up(committed) {
            self.replan(core, peers, readiness, bootstrap, now);
        }
        if !committed.batch.vector.is_empty() {
            self.linger.record_commit(committed.batch.registers.len(), now);
            let ReplicaOptions { region, linger, .. } = &core.options;
            for (peer, sender) in &mut self.senders {
                let is_near = peers[peer].is_in_region(region);
                let linger = if is_near { self.linger.same_region(*linger) } else { linger.cross_region };
                sender.wake(core.vector(), now.plus(linger));
            }
        }
    }

    /// Schedules acks because the synced vector has grown: for peers of the region and for senders.
    /// The others get theirs with a status.
    pub(super) fn schedule_acks(&mut self, core: &Core, peers: &Peers) {
        for (peer, receiver) in &mut self.receivers {
            receiver.schedule_ack(peers[peer].is_in_region(&core.options.region));
        }
    }

    pub(super) fn poll_ack(&mut self, core: &Core, peers: &Peers) -> Option<Transmit> {
        for (&to, receiver) in &mut self.receivers {
            if let Some(ack) = receiver.acknowledge(core.synced(), peers[&to].origin) {
                return Some(Transmit { to, message: Message::Ack(ack) });
            }
        }
        None
    }

    pub(super) fn poll_subscribe(&mut self, core: &Core, bootstrap: &Bootstrap) -> Option<Transmit> {
        let next = self.last_subscription + 1;
        for (&to, receiver) in &mut self.receivers {
            if let Some(subscribe) = receiver.subscribe(core, bootstrap, next) {
                self.last_subscription = next;
                return Some(Transmit { to, message: Message::Subscribe(subscribe) });
            }
        }
        None
    }

    pub(super) fn poll_part(
        &mut self,
        core: &Core,
        peers: &Peers,
        now: Monotonic,
    ) -> Result<Option<Transmit>, StoreError> {
        for (&to, sender) in &mut self.senders {
            if let Some(part) = sender.poll(core, &peers[&to].vector, now)? {
                return Ok(Some(Transmit { to, message: Message::Part(part) }));
            }
        }
        Ok(None)
    }

    pub(super) fn next_timeout(&self) -> Option<Monotonic> {
        self.senders.values().filter_map(FeedSender::next_timeout).min()
    }
}

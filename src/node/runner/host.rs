//! Connects the driver to clients and links, and publishes its state to other threads.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use playmark_core::{
    cells::CellDescriptor,
    crdt::{Origin, ReplicaId, VersionVector},
    driver::{DriverPhase, Host, PeerEvent, WriteResponse},
    replica::{ForkDetected, HandleError, Message, Readiness, Status, Transmit},
};
use playmark_transport::LinkEvent;
use tokio::sync::watch;

use super::{ChunkServer, Published, inbox::Reply, links::Links};
use crate::{health::Health, identity, instruments::Instruments};

/// The environment of a node's driver.
pub(crate) struct NodeHost {
    pub(super) instruments: Instruments,
    pub(super) published: Arc<Published>,
    pub(super) links: Links,
    chunk_server: ChunkServer,
    /// Link events for the next turn.
    pub(super) events: VecDeque<LinkEvent>,
    /// Publishes what is committed.
    pub(super) vector: watch::Sender<VersionVector>,
    commit_began: Duration,
}

impl NodeHost {
    pub(crate) fn new(
        instruments: Instruments,
        published: Arc<Published>,
        vector: watch::Sender<VersionVector>,
        chunk_server: ChunkServer,
    ) -> Self {
        let links = Links::new(Arc::clone(&instruments.counters));
        let events = VecDeque::new();
        Self { instruments, published, links, chunk_server, events, vector, commit_began: Duration::ZERO }
    }

    /// Fixes the cluster ID before the replica learns that a peer serves. Returns `false` if the link has closed.
    ///
    /// The link may date from before `playmark init`, when both nodes were new. If this node caught up and then
    /// adopted the ID of a third new node, the two would become a second cluster.
    fn pin_cluster_id(&self, peer: ReplicaId) -> bool {
        // An adoption closes all links under this lock, so an open link has the current ID.
        let mut cluster = self.published.cluster.lock();
        let is_open = self.links.get(peer).is_some_and(|link| !link.is_closed());
        if is_open {
            cluster.record_catching_up();
        }
        is_open
    }

    /// Whether messages of the peers may have waited for this node.
    fn is_behind(&self) -> bool {
        self.instruments.health.gap.is_behind(self.instruments.clock.now().mono)
    }
}

impl Host for NodeHost {
    type Reply = Reply;

    fn enter(&mut self, phase: DriverPhase) {
        self.instruments.health.turn_timer.enter(phase);
        if phase == DriverPhase::Committing {
            self.commit_began = self.instruments.clock.since_start();
        }
    }

    fn next_event(&mut self) -> Option<PeerEvent> {
        while let Some(event) = self.events.pop_front() {
            let Some(mut event) = self.links.handle(event) else { continue };
            if let PeerEvent::Message { from, message, rtt } = &mut event {
                // A bootstrap reads much. Another thread serves it, so that it delays no turn.
                if let Message::ChunkRequest(request) = message {
                    if let Some(link) = self.links.get(*from) {
                        self.chunk_server.enqueue(link.clone(), request.clone());
                    }
                    continue;
                }
                if let Message::Status(Status { is_catching_up: false, .. }) = message
                    && self.instruments.health.flags().readiness != Some(Readiness::CaughtUp)
                    && !self.pin_cluster_id(*from)
                {
                    continue;
                }
                // Only messages that the node reads without delay tell the time.
                *rtt = rtt.filter(|_| !self.is_behind());
            }
            return Some(event);
        }
        None
    }

    fn is_disk_full(&self) -> bool {
        self.instruments.health.flags().drops_peer_data()
    }

    fn new_origin(&mut self, fork: &ForkDetected) -> Origin {
        let origin = identity::new_origin();
        *self.published.origin.lock() = origin;
        match fork {
            // A precaution after each start while a member is down.
            ForkDetected::Unverified { .. } => {
                tracing::info!(reason = %fork, %origin, "writing under a new origin");
            }
            ForkDetected::ByPeer { .. } | ForkDetected::ByClock { .. } => {
                tracing::warn!(reason = %fork, %origin, "writing under a new origin");
            }
        }
        origin
    }

    fn committed(&mut self, advanced: VersionVector, readiness: Readiness) {
        if !advanced.is_empty() {
            let took = self.instruments.clock.since_start().saturating_sub(self.commit_began);
            self.instruments.counters.commits.record(took);
        }
        publish(&advanced, readiness, &self.vector, &self.instruments.health);
    }

    fn descriptor_committed(&mut self, descriptor: CellDescriptor) {
        self.published.descriptor.store(descriptor);
    }

    fn respond(&mut self, reply: Reply, response: WriteResponse) {
        reply.send(response);
    }

    fn close_link(&mut self, peer: ReplicaId, error: &HandleError) {
        self.links.disconnect(peer, &error.to_string());
    }

    fn send(&mut self, transmit: &Transmit) {
        self.links.send(transmit);
    }
}

/// Tells other threads what is committed, and only then whether the node has caught up.
///
/// In the other order, a node that has just copied its peers' data would look like a new, empty cluster for a
/// moment. It could then write a first descriptor, and a wrong `cells_file` would stop all members.
fn publish(
    advanced: &VersionVector,
    readiness: Readiness,
    vector: &watch::Sender<VersionVector>,
    health: &Health,
) {
    if !advanced.is_empty() {
        vector.send_modify(|vector| vector.merge(advanced));
    }
    health.report_readiness(readiness);
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        sync::OnceLock,
        task::{Context, Wake, Waker},
    };

    use playmark_core::crdt::Version;

    use super::*;

    /// Records the readiness at the moment when the vector changes.
    #[derive(Default)]
    struct Observer {
        health: Health,
        seen: OnceLock<Option<Readiness>>,
    }

    impl Wake for Observer {
        fn wake(self: Arc<Self>) {
            self.seen.get_or_init(|| self.health.flags().readiness);
        }
    }

    #[test]
    fn node_is_not_caught_up_before_its_vector_is_published() {
        let observer = Arc::<Observer>::default();
        observer.health.report_readiness(Readiness::CatchingUp);
        let (vector, mut receiver) = watch::channel(VersionVector::default());
        let waker = Waker::from(Arc::clone(&observer));
        let mut changed = pin!(receiver.changed());
        assert!(changed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

        let mut copied = VersionVector::default();
        copied.advance(identity::new_origin(), Version::from_u64(1));
        publish(&copied, Readiness::CaughtUp, &vector, &observer.health);
        assert_eq!(observer.seen.get(), Some(&Some(Readiness::CatchingUp)));
        assert_eq!(observer.health.flags().readiness, Some(Readiness::CaughtUp));
    }
}

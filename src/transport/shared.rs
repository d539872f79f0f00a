//! State that the transport's tasks share.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering},
};

use playmark_util::{backoff::Backoff, file_watch::Reloaded};
use tokio::{
    sync::{Semaphore, mpsc},
    time::Instant,
};

use crate::{
    LinkEvent, LinkId, PeerHello, TransportOptions, health::HealthReport, join_addresses::JoinAddresses,
    peers::Peers, tls::Identity,
};

/// The endpoint with its peers, and the receivers of its events.
pub(super) struct Shared {
    pub(super) endpoint: quinn::Endpoint,
    pub(super) local: SocketAddr,
    /// The current certificate. Existing links keep theirs, as TLS requires.
    pub(super) identity: Reloaded<Identity>,
    /// This node's hello as of its start.
    pub(super) hello: PeerHello,
    pub(super) started: Instant,
    pub(super) options: TransportOptions,
    pub(super) peers: Peers,
    pub(super) joins: JoinAddresses,
    /// What this node tells its peers about its health.
    pub(super) health: HealthReport,
    pub(super) events: mpsc::Sender<LinkEvent>,
    /// Limits the dials in progress.
    pub(super) dials: Semaphore,
    pub(super) last_link_id: AtomicU64,
}

impl Shared {
    /// Creates the pauses between dials.
    pub(super) fn backoff(&self) -> Backoff {
        Backoff::new(self.options.backoff_min, self.options.backoff_max)
    }

    /// The hello that this node sends now.
    pub(super) fn hello(&self) -> PeerHello {
        let cluster_identity = *self.options.cluster.lock();
        PeerHello { uptime: self.started.elapsed(), cluster_identity, ..self.hello.clone() }
    }

    pub(super) fn next_link_id(&self) -> LinkId {
        LinkId(self.last_link_id.fetch_add(1, Ordering::Relaxed) + 1)
    }
}

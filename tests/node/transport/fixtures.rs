//! Transports on the loopback, and a CA for them.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

use harness::{TEST_TIMEOUT, wait_for, with_timeout};
use playmark_core::crdt::{Origin, ReplicaId, WallTime};
use playmark_transport::{
    CloseReason, Link, LinkEvent, LinkId, NodeName, PeerAddress, PeerHello, PeerState, PeerStatus, TlsPaths,
    Transport, TransportOptions, certs,
};
use playmark_util::clock::Clock;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tokio::sync::mpsc;

use super::wan_emulator::WanEmulator;

pub(crate) const LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Incompressible bytes, different for each seed.
pub(crate) fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    SmallRng::seed_from_u64(seed).fill(&mut bytes[..]);
    bytes
}

/// Creates a directory for this test.
pub(crate) fn create_directory() -> PathBuf {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("certs-{}-{number}", std::process::id()));
    std::fs::create_dir_all(&path).unwrap();
    path
}

/// The CA of a cluster, and the certificates it signs.
pub(crate) struct Authority {
    pub(crate) directory: PathBuf,
    cluster: String,
}

impl Authority {
    pub(crate) fn new(cluster: &str) -> Self {
        let directory = create_directory();
        certs::make_ca(cluster, &directory, Clock::wall()).unwrap();
        Self { directory, cluster: cluster.to_owned() }
    }

    pub(crate) fn name(&self, name: &str) -> NodeName {
        NodeName::new(name, "eu".parse().unwrap(), &self.cluster).unwrap()
    }

    pub(crate) fn certify(&self, name: &str) -> TlsPaths {
        self.certify_at(name, Clock::wall())
    }

    pub(crate) fn certify_at(&self, name: &str, now: WallTime) -> TlsPaths {
        let region = "eu".parse().unwrap();
        let files = certs::make_node(&self.directory, name, &region, None, &create_directory(), now).unwrap();
        TlsPaths { ca: self.directory.join("ca.crt"), certificate: files.certificate, key: files.key }
    }

    /// Options whose links never time out. Both ends share the test's thread, which a busy machine can stop for
    /// longer than the default timeout. A test that waits for a timeout sets its own.
    pub(crate) fn options(&self, name: &str, replica: u128) -> TransportOptions {
        let defaults = TransportOptions::new(
            LOOPBACK,
            self.name(name),
            ReplicaId::from_random(replica),
            Origin::from_random(replica),
            self.certify(name),
        );
        TransportOptions { idle_timeout: TEST_TIMEOUT, ..defaults }
    }

    pub(crate) fn peer(&self, name: &str, address: SocketAddr) -> PeerAddress {
        PeerAddress { name: self.name(name), address: address.to_string() }
    }
}

/// Starts `a`, which dials the running `b`. Returns it with the links to `b` and to `a`.
pub(crate) async fn link_to(b: &mut Node, demo: &Authority) -> (Node, Link, Link) {
    let mut a = Node::dial(demo.options("a", 1), demo.peer("b", b.address()));
    let (_, to_b) = a.wait_up().await;
    let (_, to_a) = b.wait_up().await;
    (a, to_b, to_a)
}

/// Starts two nodes that dial each other at the same moment.
pub(crate) async fn pair(a: TransportOptions, b: TransportOptions) -> (Node, Node, [WanEmulator; 2]) {
    let before_a = WanEmulator::bind().await;
    let before_b = WanEmulator::bind().await;
    let peer_a = PeerAddress { name: a.name.clone(), address: before_a.address.to_string() };
    let peer_b = PeerAddress { name: b.name.clone(), address: before_b.address.to_string() };
    let a = Node::dial(a, peer_b);
    let b = Node::dial(b, peer_a);
    before_a.set_target(&a);
    before_b.set_target(&b);
    (a, b, [before_a, before_b])
}

/// A transport and the events it has sent.
pub(crate) struct Node {
    pub(crate) transport: Transport,
    pub(crate) events: mpsc::Receiver<LinkEvent>,
}

impl Node {
    pub(crate) fn start(options: TransportOptions) -> Self {
        Self::start_with(options, 1_024)
    }

    pub(crate) fn dial(options: TransportOptions, peer: PeerAddress) -> Self {
        Self::start(TransportOptions { peers: vec![peer], ..options })
    }

    pub(crate) fn start_with(options: TransportOptions, events_max: usize) -> Self {
        let (sender, events) = mpsc::channel(events_max);
        Self { transport: Transport::start(options, sender).unwrap(), events }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.transport.local_addr()
    }

    pub(crate) async fn next_event(&mut self) -> LinkEvent {
        with_timeout(self.events.recv()).await.unwrap()
    }

    pub(crate) async fn wait_up(&mut self) -> (PeerHello, Link) {
        match self.next_event().await {
            LinkEvent::Up { peer, link } => (peer, link),
            other @ (LinkEvent::Frame { .. } | LinkEvent::Down { .. }) => {
                panic!("{other:?} where a link was to come up")
            }
        }
    }

    pub(crate) async fn next_frame(&mut self) -> (LinkId, Vec<u8>) {
        match self.next_event().await {
            LinkEvent::Frame { link, frame, .. } => (link, frame.to_vec()),
            other @ (LinkEvent::Up { .. } | LinkEvent::Down { .. }) => {
                panic!("{other:?} where a frame was to come")
            }
        }
    }

    /// Waits for the end of a link, and skips frames before it.
    pub(crate) async fn wait_down(&mut self) -> (LinkId, CloseReason) {
        loop {
            match self.next_event().await {
                LinkEvent::Down { link, reason, .. } => return (link, reason),
                LinkEvent::Frame { .. } => {}
                other @ LinkEvent::Up { .. } => panic!("{other:?} where a link was to go down"),
            }
        }
    }

    pub(crate) fn status(&self, name: &NodeName) -> Option<PeerStatus> {
        self.transport.status().into_iter().find(|status| status.name == *name)
    }

    /// Waits for an error of a peer that contains all `expected`.
    pub(crate) async fn wait_for_error(&self, name: &NodeName, expected: &[&str]) -> PeerStatus {
        let mut last = None;
        let matching = wait_for(async || {
            let status = self.status(name)?;
            last.clone_from(&status.last_error);
            let error = status.last_error.as_ref()?;
            expected.iter().all(|text| error.contains(text)).then_some(status)
        });
        let Ok(status) = tokio::time::timeout(TEST_TIMEOUT / 2, matching).await else {
            panic!("{last:?} where all of {expected:?} were to be said of {name}");
        };
        assert_ne!(status.state, PeerState::Up);
        status
    }
}

//! The QUIC endpoint: one UDP socket that dials and accepts connections.

use std::{
    collections::BTreeMap,
    fmt, io,
    net::{SocketAddr, UdpSocket},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use playmark_core::{
    crdt::{Region, WallTime},
    membership::Members,
};
use playmark_util::{
    clock::Clock,
    file_watch::Reloaded,
    pem::{self, PemError},
};
use quinn::{
    AsyncUdpSocket, Endpoint, EndpointConfig, IdleTimeout, Incoming, Runtime, ServerConfig, TokioRuntime,
    TransportConfig, VarInt, congestion::BbrConfig,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    CloseReason, Contact, DIALS_MAX, FRAME_BYTES_MAX, HELLO_BYTES_MAX, LinkEvent, NodeName, PeerHello,
    PeerStatus, Priority, RemovalMode, RemovalReceipt, RemoveError, TlsPaths, TransportOptions,
    dial::dial_members,
    discovery::discover,
    handshake::{handshake, run_link},
    health::HealthReport,
    join_addresses::JoinAddresses,
    members::member,
    peers::Peers,
    shared::Shared,
    tls::{Identity, check_identity},
};

/// Maximum number of unfinished incoming handshakes. More connections are refused.
pub const HANDSHAKES_MAX: usize = 64;

/// Maximum time in which a shutdown sends its close frames: three times the longest round trip.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Flow-control window of a stream: 10 MB/s over a round trip of 200 ms.
const STREAM_WINDOW_BYTES: u32 = 2 * 1_024 * 1_024;

/// Flow-control window of a link: four streams, so that bulk data never blocks urgent frames.
const LINK_WINDOW_BYTES: u32 = 4 * STREAM_WINDOW_BYTES;

/// Round trip assumed before the first measurement: that of most pairs of regions. A lost first
/// datagram is sent again after three of these. A lower value causes needless retransmissions.
const INITIAL_RTT: Duration = Duration::from_millis(200);

const _: () = assert!(FRAME_BYTES_MAX < STREAM_WINDOW_BYTES as usize && HELLO_BYTES_MAX < FRAME_BYTES_MAX);

/// The links with all peers. Dials and accepts them, and sends their events to the owner.
///
/// The transport's tasks end when it is closed or dropped.
pub struct Transport {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

impl Transport {
    /// Binds the socket, and starts to dial and to accept connections.
    ///
    /// If `events` is full, all events wait, and flow control slows the peers down. If its receiver
    /// is dropped, the links end.
    ///
    /// # Errors
    /// If certificates are unusable, or the socket cannot be bound.
    ///
    /// # Panics
    /// If called outside a tokio runtime.
    pub fn start(options: TransportOptions, events: mpsc::Sender<LinkEvent>) -> Result<Self, TransportError> {
        match UdpSocket::bind(options.listen).and_then(|socket| TokioRuntime.wrap_udp_socket(socket)) {
            Ok(socket) => Self::start_on(socket, options, events),
            Err(error) => Err(TransportError::Bind(options.listen, error)),
        }
    }

    /// Like [`Transport::start`], on another kind of socket, such as one of a simulated network.
    ///
    /// # Errors
    /// If certificates are unusable.
    ///
    /// # Panics
    /// If called outside a tokio runtime.
    pub fn start_on(
        socket: Arc<dyn AsyncUdpSocket>,
        options: TransportOptions,
        events: mpsc::Sender<LinkEvent>,
    ) -> Result<Self, TransportError> {
        let quic = Arc::new(quic_config(&options));
        let paths = options.identity.clone();
        let name = options.name.clone();
        let TlsPaths { ca, certificate, key } = &options.identity;
        let identity = Reloaded::start([ca.as_path(), certificate, key], move |previous| {
            // Open links outlive their certificate, so a bad one would show only when they end.
            if previous.is_some() {
                let now = Clock::wall();
                pem::check_not_expired(&paths.certificate, check_identity(&paths, &name, now)?, now)?;
            }
            Identity::load(&paths, &name, &quic)
        })?;
        let (endpoint, local) = open_endpoint(socket, identity.current().server.clone())
            .map_err(|error| TransportError::Bind(options.listen, error))?;
        let hello = PeerHello {
            replica: options.replica,
            origin: options.origin,
            name: options.name.clone(),
            started_at: options.started_at,
            uptime: Duration::ZERO,
            address: options.advertise.address(local),
            cluster_identity: *options.cluster.lock(),
        };
        let mut members = options.members.clone();
        members.admit(hello.replica, member(&hello), true).expect("the name counts as free");
        let shared = Arc::new(Shared {
            endpoint,
            local,
            identity,
            hello,
            started: Instant::now(),
            peers: Peers::new(&options, members),
            joins: JoinAddresses::new(&options.join),
            health: HealthReport::default(),
            options,
            events,
            dials: Semaphore::new(DIALS_MAX),
            last_link_id: AtomicU64::new(0),
        });

        let mut tasks = JoinSet::new();
        tasks.spawn(accept(Arc::clone(&shared)));
        tasks.spawn(dial_members(Arc::clone(&shared)));
        for address in shared.options.join.clone() {
            tasks.spawn(discover(Arc::clone(&shared), address));
        }
        tracing::info!(%local, name = %shared.hello.name, replica = %shared.hello.replica, "transport listening");
        Ok(Self { shared, tasks })
    }

    /// The address that the socket is bound to.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.local
    }

    /// Expiry of this node's certificate. No new link comes up after it.
    pub fn certificate_expires(&self) -> WallTime {
        self.shared.identity.current().expires
    }

    /// Watches the known members, including this node.
    pub fn members(&self) -> watch::Receiver<Members> {
        self.shared.peers.members.subscribe()
    }

    /// Removes the node with this name, or `NAME.REGION`, until it connects again. The peers get to
    /// know that with their next ping.
    pub fn remove(&self, name: &str, mode: RemovalMode) -> Result<NodeName, RemoveError> {
        self.shared.peers.remove(name, mode)
    }

    /// Which peers know that the node with this name was removed.
    pub fn removal_receipts(&self, name: &NodeName) -> Vec<RemovalReceipt> {
        self.shared.peers.removal_receipts(name)
    }

    /// Status of every member, and of peers that are configured or were rejected.
    pub fn status(&self) -> Vec<PeerStatus> {
        self.shared.peers.status()
    }

    /// Sets what this node says about its health. The peers get it with their next ping.
    pub fn set_health(&self, health: &str) {
        self.shared.health.replace(health);
    }

    /// The contact with each region that has other members.
    pub fn contacts(&self) -> BTreeMap<Region, Contact> {
        self.shared.peers.contacts()
    }

    /// The last errors at addresses of the `join` list where no node has answered since.
    pub fn join_errors(&self) -> BTreeMap<String, String> {
        let errors = self.shared.joins.errors(&self.shared.peers.link_addresses());
        errors.into_iter().map(|(address, error)| (address, error.to_string())).collect()
    }

    /// The addresses of the `join` list where no node has ever answered, and the known nodes without a link.
    pub fn unreached(&self) -> Vec<String> {
        let mut unreached = self.shared.joins.unreached(&self.shared.peers.link_addresses());
        unreached.extend(self.shared.peers.unlinked().iter().map(NodeName::to_string));
        unreached
    }

    /// Returns why a peer that this node dials has refused it, or the other way round.
    pub fn refusal(&self) -> Option<String> {
        for (address, error) in self.shared.joins.errors(&self.shared.peers.link_addresses()) {
            if error.is_refusal() {
                return Some(format!("{address}: {error}"));
            }
        }
        self.shared.peers.refusal()
    }

    /// Closes all links with `reason`, and waits [`CLOSE_TIMEOUT`] at most until that is sent.
    /// Drops queued frames.
    pub async fn close(mut self, reason: &str) {
        self.close_connections(reason);
        // Peers that do not get the close frame detect the end by their own timeout.
        let _ = timeout(CLOSE_TIMEOUT, self.shared.endpoint.wait_idle()).await;
        self.tasks.shutdown().await;
    }

    fn close_connections(&self, reason: &str) {
        let close_reason = CloseReason::Shutdown(reason.to_owned());
        self.shared.peers.close_all(&close_reason);
        self.shared.endpoint.close(VarInt::from_u32(close_reason.code()), reason.as_bytes());
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.close_connections("dropped");
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").field("hello", &self.shared.hello).finish_non_exhaustive()
    }
}

/// Opens the endpoint on a socket. Also returns its address.
fn open_endpoint(
    socket: Arc<dyn AsyncUdpSocket>,
    mut server: ServerConfig,
) -> io::Result<(Endpoint, SocketAddr)> {
    server.max_incoming(HANDSHAKES_MAX);
    let local = socket.local_addr()?;
    let config = EndpointConfig::default();
    let runtime = Arc::new(TokioRuntime);
    Ok((Endpoint::new_with_abstract_socket(config, Some(server), socket, runtime)?, local))
}

/// Accepts connections until the endpoint is closed.
async fn accept(shared: Arc<Shared>) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let mut connections = JoinSet::new();
    while let Some(incoming) = shared.endpoint.accept().await {
        // Remove finished tasks, so that the set does not outgrow the open links.
        while connections.try_join_next().is_some() {}
        // Under load, clients must prove their address, and half of the permits are for peers.
        if handshakes.available_permits() < HANDSHAKES_MAX / 2 {
            if !incoming.remote_address_validated() {
                let _ = incoming.retry();
                continue;
            }
            if !shared.peers.is_dialled(incoming.remote_address()) {
                incoming.refuse();
                continue;
            }
        }
        match Arc::clone(&handshakes).try_acquire_owned() {
            Ok(permit) => _ = connections.spawn(handle_incoming(Arc::clone(&shared), incoming, permit)),
            Err(_) => incoming.refuse(),
        }
    }
    connections.join_all().await;
}

/// Runs the handshake of an incoming connection, and then its link.
async fn handle_incoming(shared: Arc<Shared>, incoming: Incoming, permit: OwnedSemaphorePermit) {
    let address = incoming.remote_address();
    // The endpoint's own configuration has the certificate from the start.
    let connecting = incoming
        .accept_with(Arc::new(shared.identity.current().server.clone()))
        .map_err(|error| CloseReason::from_quic(&error, shared.options.idle_timeout));
    let result = handshake(&shared, connecting, None).await;
    drop(permit);
    run_link(&shared, result, Some(address)).await;
}

fn quic_config(options: &TransportOptions) -> TransportConfig {
    let idle_timeout = IdleTimeout::try_from(options.idle_timeout).expect("it is below 146 million years");
    let streams = u32::try_from(Priority::ALL.len()).expect("three") + 1;
    let mut config = TransportConfig::default();
    config
        .max_idle_timeout(Some(idle_timeout))
        .keep_alive_interval(Some(options.keep_alive))
        .initial_rtt(INITIAL_RTT)
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(streams))
        // The default, CUBIC, takes random loss for congestion. Losing one packet in a thousand
        // would limit a link with a 90 ms RTT to about 250 kB/s, whatever its bandwidth. BBR sizes
        // its window by delivery rate and RTT instead. Quinn calls it experimental and paces by
        // that window, so a bootstrap can overflow the queue of a narrow path.
        .congestion_controller_factory(Arc::new(BbrConfig::default()))
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES))
        .receive_window(VarInt::from_u32(LINK_WINDOW_BYTES))
        // 1.5 times the window: data acknowledged late still counts here after its window is free.
        .send_window(u64::from(LINK_WINDOW_BYTES) * 3 / 2)
        .datagram_receive_buffer_size(None);
    config
}

/// The transport could not start. Nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The socket cannot be bound: the address is in use, or does not belong to this machine.
    #[error("cannot listen on {0}/udp: {1}")]
    Bind(SocketAddr, io::Error),
    /// The certificate files are unusable.
    #[error(transparent)]
    Identity(#[from] PemError),
}

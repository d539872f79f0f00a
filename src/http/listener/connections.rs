//! Limits on open connections: in total, and for each client address.
//!
//! A client with many connections must not lock out other clients or health checks, so the server
//! accepts every new connection. When it reaches a limit, it evicts the connection that has been
//! idle the longest. At the per-address limit, it picks among that address's connections. If the
//! server is full, it picks among those of the address with the most connections.
//!
//! A trusted proxy carries many clients, so each of its connections counts as a separate client. A
//! connection from another cell is treated the same way after its first signed request. Loopback is
//! also exempt from the per-address limit, because a proxy or a sidecar may run there.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use ipnet::IpNet;
use parking_lot::Mutex;
use playmark_node::Counter;
use playmark_util::throttle::Throttle;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::AbortHandle,
    time::Instant,
};

use crate::listener::client_network::{ClientNetwork, is_in_any};

/// Maximum number of open connections, if the file descriptor limit allows. Beyond it, each new
/// connection evicts an old one. At most [`STREAMS_MAX`](crate::server::STREAMS_MAX) are event
/// streams.
pub const CONNECTIONS_MAX: usize = 16_384;

/// Share of all connections that one client address may hold: one in four.
const ADDRESS_SHARE: usize = 4;

/// Maximum number of evicted connections that are still closing, perhaps due to a slow disk.
pub const CLOSING_MAX: usize = 64;

/// Minimum time between two log lines about a limit.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The open connections of a server. Clones share them.
#[derive(Clone, Debug)]
pub struct Connections(Arc<ConnectionsInner>);

#[derive(Debug)]
struct ConnectionsInner {
    max: usize,
    trusted: Vec<IpNet>,
    /// A permit for each socket, held until its thread has closed it.
    permits: Arc<Semaphore>,
    table: Mutex<Table>,
    started: Instant,
    counts: Counts,
    is_draining: AtomicBool,
}

/// Connections that the server has closed since it started.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// Connections evicted because their address was at its limit.
    pub(crate) over_address: Counter,
    /// Connections evicted because the server was full.
    pub(crate) over_server: Counter,
    /// Connections closed because the client accepted no data.
    pub(crate) stalled: Counter,
}

#[derive(Debug, Default)]
struct Table {
    next: u64,
    count: usize,
    clients: BTreeMap<Client, BTreeMap<u64, OpenConnection>>,
    log: Throttle,
}

#[derive(Debug)]
struct OpenConnection {
    activity: Arc<Activity>,
    /// `None` until the connection's task has started.
    task: Option<AbortHandle>,
}

/// The client that a connection counts against.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Client {
    Address(ClientNetwork),
    /// One connection of a trusted proxy, by its number.
    Proxied(u64),
}

/// State that an open connection shares with the server.
#[derive(Debug)]
pub(super) struct Activity {
    id: u64,
    /// The client as identified on accept. The connection can become [`Client::Proxied`] later.
    first_client: Client,
    is_from_node: AtomicBool,
    last_ns: AtomicU64,
    is_lingering: AtomicBool,
    connections: Connections,
}

/// The permit of an open connection. Dropping it frees the permit.
#[derive(Debug)]
pub(super) struct ConnectionGuard {
    activity: Arc<Activity>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Connections {
    /// Allows `max` connections. The limit by address does not apply to `trusted` proxies.
    pub fn new(max: usize, trusted: Vec<IpNet>) -> Self {
        let permits = Arc::new(Semaphore::new(max + CLOSING_MAX));
        let table = Mutex::default();
        let counts = Counts::default();
        let started = Instant::now();
        let is_draining = AtomicBool::default();
        Self(Arc::new(ConnectionsInner { max, trusted, permits, table, started, counts, is_draining }))
    }

    /// Closes each connection after its next response, and fails health checks, so that clients and
    /// load balancers move to other nodes while the server still accepts connections.
    pub fn start_draining(&self) {
        self.0.is_draining.store(true, Relaxed);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.0.is_draining.load(Relaxed)
    }

    /// Number of open connections.
    pub(crate) fn count(&self) -> usize {
        self.0.table.lock().count
    }

    /// Maximum number of open connections.
    pub(crate) fn max(&self) -> usize {
        self.0.max
    }

    pub(crate) fn counts(&self) -> &Counts {
        &self.0.counts
    }

    /// Registers a new connection. If a limit is reached, closes another one.
    pub(super) async fn acquire(&self, peer: SocketAddr) -> ConnectionGuard {
        let mut guard = self.register(peer.ip().to_canonical());
        let permit = Arc::clone(&self.0.permits).acquire_owned().await;
        guard.permit = Some(permit.expect("the semaphore is never closed"));
        guard
    }

    fn register(&self, peer: IpAddr) -> ConnectionGuard {
        let inner = &self.0;
        let mut table = self.0.table.lock();
        let id = table.next;
        table.next += 1;
        let is_proxy = is_in_any(peer, &inner.trusted);
        let client =
            if is_proxy { Client::Proxied(id) } else { Client::Address(ClientNetwork::from_ip(peer)) };
        let own_count = table.clients.get(&client).map_or(0, BTreeMap::len);
        let address_max = (inner.max / ADDRESS_SHARE).max(1);
        if own_count >= address_max && !is_proxy && !peer.is_loopback() {
            table.close_quietest(Some(client), "address", &inner.counts.over_address);
        } else if table.count >= inner.max {
            table.close_quietest(None, "server", &inner.counts.over_server);
        }
        let activity = Arc::new(Activity {
            id,
            first_client: client,
            is_from_node: AtomicBool::default(),
            last_ns: AtomicU64::default(),
            is_lingering: AtomicBool::default(),
            connections: self.clone(),
        });
        activity.touch();
        let open = OpenConnection { activity: Arc::clone(&activity), task: None };
        table.clients.entry(client).or_default().insert(id, open);
        table.count += 1;
        ConnectionGuard { activity, permit: None }
    }
}

impl Table {
    /// Finds the longest-idle connection of the client `of`, or, if that is `None`, of the clients
    /// with the most connections.
    ///
    /// Scans all clients. That takes 0.1 ms for 16,384 connections, and only happens at a limit.
    fn quietest(&self, of: Option<Client>) -> Option<(Client, u64)> {
        let max_len = self.clients.values().map(BTreeMap::len).max()?;
        let mut quietest = None;
        let mut since = u64::MAX;
        for (&client, connections) in &self.clients {
            let is_candidate = of.map_or(connections.len() == max_len, |of| of == client);
            if !is_candidate {
                continue;
            }
            for (&id, open) in connections {
                if open.activity.last() < since {
                    since = open.activity.last();
                    quietest = Some((client, id));
                }
            }
        }
        quietest
    }

    /// Closes the [quietest](Self::quietest) connection because of a limit.
    fn close_quietest(&mut self, of: Option<Client>, limit: &str, counter: &Counter) {
        let Some((client, id)) = self.quietest(of) else { return };
        if let Some(OpenConnection { task: Some(task), .. }) = self.remove(client, id) {
            task.abort();
        }
        counter.add(1);
        if self.log.is_due(LOG_INTERVAL) {
            let address =
                if let Client::Address(address) = client { Some(address.to_string()) } else { None };
            let closed = counter.total();
            tracing::warn!(limit, address, closed, "connection limit reached: closing idle connections");
        }
    }

    fn remove(&mut self, client: Client, id: u64) -> Option<OpenConnection> {
        let open = self.clients.get_mut(&client)?;
        let removed = open.remove(&id)?;
        if open.is_empty() {
            self.clients.remove(&client);
        }
        self.count -= 1;
        Some(removed)
    }
}

impl ConnectionGuard {
    /// Whether the connection is from a trusted proxy.
    pub(super) fn is_proxied(&self) -> bool {
        matches!(self.activity.first_client, Client::Proxied(_))
    }

    pub(super) fn activity(&self) -> &Arc<Activity> {
        &self.activity
    }

    /// Returns a function that registers the task of the connection.
    pub(super) fn task_setter(&self) -> impl FnOnce(AbortHandle) + use<> {
        let activity = Arc::clone(&self.activity);
        move |task| {
            let mut table = activity.connections.0.table.lock();
            // The entry is gone if the connection has already ended.
            if let Some(open) =
                table.clients.get_mut(&activity.client()).and_then(|open| open.get_mut(&activity.id))
            {
                open.task = Some(task);
            }
        }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let mut table = self.activity.connections.0.table.lock();
        table.remove(self.activity.client(), self.activity.id);
    }
}

impl Activity {
    /// Returns the connection's key in the table of clients. The caller must hold the table's lock.
    fn client(&self) -> Client {
        if self.is_from_node.load(Relaxed) { Client::Proxied(self.id) } else { self.first_client }
    }

    /// Records that the client is a node of another cell, which forwards requests for many viewers.
    pub(super) fn record_node(&self) {
        if self.is_from_node.load(Relaxed) {
            return;
        }
        let mut table = self.connections.0.table.lock();
        if let Some(open) = table.remove(self.client(), self.id) {
            self.is_from_node.store(true, Relaxed);
            table.clients.entry(self.client()).or_default().insert(self.id, open);
            table.count += 1;
        }
    }

    /// Records that the client sent or accepted data.
    pub(super) fn touch(&self) {
        let since_start = u64::try_from(self.connections.0.started.elapsed().as_nanos()).unwrap_or(u64::MAX);
        self.last_ns.store(since_start, Relaxed);
    }

    fn last(&self) -> u64 {
        self.last_ns.load(Relaxed)
    }

    /// Lets the client finish sending before the socket is closed.
    pub(super) fn linger(&self) {
        self.is_lingering.store(true, Relaxed);
    }

    pub(super) fn is_lingering(&self) -> bool {
        self.is_lingering.load(Relaxed)
    }

    /// Counts the connection as one whose client accepted no data.
    pub(super) fn record_stall(&self) {
        self.connections.counts().stalled.add(1);
    }

    #[cfg(test)]
    pub(super) fn stall_count(&self) -> u64 {
        self.connections.counts().stalled.total()
    }

    #[cfg(test)]
    pub(super) fn for_test() -> Arc<Self> {
        let guard = Connections::new(1, Vec::new()).register(std::net::Ipv4Addr::LOCALHOST.into());
        Arc::clone(&guard.activity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(connections: &Connections, peer: &str) -> ConnectionGuard {
        connections.register(peer.parse().unwrap())
    }

    fn is_open(connections: &Connections, guard: &ConnectionGuard) -> bool {
        connections
            .0
            .table
            .lock()
            .clients
            .get(&guard.activity.client())
            .is_some_and(|open| open.contains_key(&guard.activity.id))
    }

    #[test]
    fn an_address_at_its_limit_replaces_its_own_quietest_connection() {
        let connections = Connections::new(8, Vec::new());
        let other = connect(&connections, "192.0.2.1");
        let [one, two] = ["2001:db8::1", "2001:db8::2"].map(|peer| connect(&connections, peer));
        one.activity.touch();
        let three = connect(&connections, "2001:db8:0:0:ffff::3");
        assert!(!is_open(&connections, &two), "the /64 may have two, and this one was quieter");
        assert!([&other, &one, &three].into_iter().all(|guard| is_open(&connections, guard)));
        assert_eq!(connections.counts().over_address.total(), 1);
    }

    #[test]
    fn a_trusted_proxy_and_loopback_have_no_limit_by_address() {
        for (peer, trusted) in [("10.0.0.1", true), ("10.0.0.1", false), ("127.0.0.1", false), ("::1", false)]
        {
            let networks = trusted.then(|| "10.0.0.0/8".parse().unwrap());
            let connections = Connections::new(8, networks.into_iter().collect());
            let guards: Vec<_> = (0..8).map(|_| connect(&connections, peer)).collect();
            let open = guards.iter().filter(|guard| is_open(&connections, guard)).count();
            let expected = if trusted || peer != "10.0.0.1" { 8 } else { 2 };
            assert_eq!((open, connections.count()), (expected, expected), "{peer} {trusted}");
        }
    }

    #[test]
    fn a_full_server_closes_the_quietest_connection_of_the_largest_client() {
        let connections = Connections::new(8, vec!["10.0.0.0/8".parse().unwrap()]);
        let viewer = connect(&connections, "192.0.2.1");
        let proxied: Vec<_> = (0..5).map(|_| connect(&connections, "10.0.0.1")).collect();
        let greedy: Vec<_> = (0..2).map(|_| connect(&connections, "198.51.100.1")).collect();
        let check = connect(&connections, "192.0.2.2");
        assert!(!is_open(&connections, &greedy[0]), "connections of a proxy count separately");
        let next = connect(&connections, "192.0.2.3");
        assert!(!is_open(&connections, &viewer), "no client has more than one, and this was the quietest");
        let remaining = proxied.iter().chain([&greedy[1], &check, &next]);
        assert!(remaining.into_iter().all(|guard| is_open(&connections, guard)));
        drop(check);
        assert_eq!((connections.count(), connections.counts().over_server.total()), (7, 2));
    }

    #[tokio::test]
    async fn connections_of_another_cell_do_not_count_against_its_address() {
        let connections = Connections::new(8, Vec::new());
        let mut guards = Vec::new();
        for _ in 0..8 {
            let guard = connections.acquire(([192, 0, 2, 1], 1).into()).await;
            guard.activity().record_node();
            guards.push(guard);
        }
        assert_eq!((connections.count(), connections.counts().over_address.total()), (8, 0));
        drop(guards);
        assert_eq!(connections.count(), 0);
    }
}

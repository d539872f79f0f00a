//! Chooses a node for each request, and reuses connections, as a load balancer does.

use std::{
    ops::{Deref, DerefMut},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    connection::{Connection, TIMEOUT},
    endpoint::Endpoint,
    failure::Failure,
};

/// How a balancer chooses a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Choice {
    /// Any node, whichever had the viewer's previous request.
    Random,
    /// Round robin, so that all nodes get the same rate even in a short run.
    InTurn,
}

/// The nodes that get the requests of some viewers.
#[derive(Debug)]
pub struct Balancer {
    pools: Vec<Pool>,
    choice: Choice,
    /// Number of requests so far.
    turn: AtomicUsize,
}

/// The connections to one node.
#[derive(Debug)]
struct Pool {
    endpoint: Endpoint,
    permits: Semaphore,
    idle: Mutex<Vec<Connection>>,
}

/// A connection, which returns to its pool when it is dropped.
pub(crate) struct Lease<'a> {
    pool: &'a Pool,
    /// Invariant: `Some` until the drop.
    connection: Option<Connection>,
    _permit: SemaphorePermit<'a>,
}

impl Balancer {
    /// Opens connections as they are needed, up to `connections_max` for each node. Further requests wait.
    pub fn new(
        endpoints: impl IntoIterator<Item = Endpoint>,
        choice: Choice,
        connections_max: usize,
    ) -> Self {
        let mut pools = Vec::new();
        for endpoint in endpoints {
            pools.push(Pool { endpoint, permits: Semaphore::new(connections_max), idle: Mutex::default() });
        }
        assert!(!pools.is_empty(), "a balancer needs a node");
        Self { pools, choice, turn: AtomicUsize::new(0) }
    }

    /// Sends all requests to one node.
    pub fn single(endpoint: Endpoint, connections_max: usize) -> Self {
        Self::new([endpoint], Choice::InTurn, connections_max)
    }

    /// Divides a number of new connections evenly among the nodes.
    pub(crate) fn connections(&self, count: usize) -> impl Iterator<Item = Connection> {
        let pools = (0..count).map(move |number| &self.pools[number * self.pools.len() / count]);
        pools.map(|pool| Connection::new(pool.endpoint.clone()))
    }

    /// Chooses a node, and waits for a connection to it.
    pub(crate) async fn lease(&self) -> Result<Lease<'_>, Failure> {
        let turn = self.turn.fetch_add(1, Relaxed);
        let number = match self.choice {
            Choice::Random => (xxh3_64(&turn.to_le_bytes()) >> 32) as usize,
            Choice::InTurn => turn,
        };
        let pool = &self.pools[number % self.pools.len()];
        let Ok(Ok(permit)) = timeout(TIMEOUT, pool.permits.acquire()).await else {
            let detail = format!("all connections to {} were busy for {TIMEOUT:?}", pool.endpoint);
            return Err(Failure::new("no free connection", detail));
        };
        let connection = pool.idle.lock().pop().unwrap_or_else(|| Connection::new(pool.endpoint.clone()));
        Ok(Lease { pool, connection: Some(connection), _permit: permit })
    }
}

impl Deref for Lease<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.connection.as_ref().expect("only the drop takes it")
    }
}

impl DerefMut for Lease<'_> {
    fn deref_mut(&mut self) -> &mut Connection {
        self.connection.as_mut().expect("only the drop takes it")
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        self.pool.idle.lock().extend(self.connection.take());
    }
}

//! Discovery: finds the first peers at the addresses of the `join` list.
//!
//! Each address has a task. In each round it resolves the address and dials all results, except
//! those at which this node or a peer with a link has answered. The next round follows after a
//! backoff, or up to [`DISCOVERY_INTERVAL`] later if any link is up. Later rounds connect two halves
//! of a cluster that started separately.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use tokio::{
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};

use super::{
    dial::{dial, resolve},
    handshake::HandshakeError,
    shared::Shared,
};

/// Interval between rounds while links are up. A shorter one connects two halves of a cluster
/// sooner. A longer one needs fewer DNS queries.
pub const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum number of addresses that are dialled per name: more nodes than one region has.
const RESOLVED_MAX: usize = 64;

/// Dials the nodes at `address` until they have links, and again after those end. Runs until it is
/// dropped.
pub(super) async fn discover(shared: Arc<Shared>, address: String) {
    let mut backoff = shared.backoff();
    let mut tasks = JoinSet::new();
    // One task per socket address, until the node that answered there has no link.
    let mut dialled = BTreeMap::<SocketAddr, AbortHandle>::new();
    loop {
        while tasks.try_join_next().is_some() {}
        dialled.retain(|_, task| !task.is_finished());
        match resolve(&shared, &address).await {
            Ok(sockets) => {
                shared.joins.record_resolved(&address, &sockets);
                for socket in sockets.into_iter().take(RESOLVED_MAX) {
                    if let Entry::Vacant(entry) = dialled.entry(socket) {
                        entry.insert(tasks.spawn(dial_any(Arc::clone(&shared), address.clone(), socket)));
                    }
                }
            }
            Err(reason) => shared.joins.record_dial(&address, Some(&reason)),
        }
        let interval = rand::random_range(DISCOVERY_INTERVAL / 2..=DISCOVERY_INTERVAL);
        // Ends when the last link goes down, or immediately if there is none.
        let _ = timeout(interval, shared.peers.wait_all_down()).await;
        sleep(backoff.next_delay()).await;
    }
}

/// Dials a socket address of `address`. Returns when the node that answered has no link.
async fn dial_any(shared: Arc<Shared>, address: String, socket: SocketAddr) {
    let permit = shared.dials.acquire().await.expect("the semaphore is never closed");
    let result = dial(&shared, socket, None).await;
    drop(permit);
    let HandshakeError { reason, name } = match result {
        Ok(established) => {
            shared.joins.record_dial(&address, None);
            return established.run(&shared).await;
        }
        Err(error) => error,
    };
    shared.joins.record_dial(&address, Some(&reason));
    if reason.is_self_connection() {
        // Behind a load balancer, the next dial may reach another node.
        sleep(DISCOVERY_INTERVAL).await;
    } else if let Some(name) = name {
        shared.peers.record_failure(Some(&name), Some(socket), &reason);
        // The peer may have a link already, through another of its addresses.
        shared.peers.wait_down(&name).await;
    }
}

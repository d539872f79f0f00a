//! Dialling: one task per peer that keeps a link with it.
//!
//! The peers are the members of the cluster, and those of the configuration.
//!
//! ```text
//!              ┌─────────────────────────────────────────────┐
//!              ▼                                             │
//!       is a link up? ──no──► dial ──► run its link ──┐      │
//!              │               └───── failed ─────────┼──► pause, random up to
//!              └──yes──► wait until it has ended ─────┘    100 ms × 2ⁿ ≤ 5 s
//! ```

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc};

use tokio::{
    net::lookup_host,
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    CloseReason, HELLO_TIMEOUT, LINKS_MAX, NodeName, PeerState,
    handshake::{Established, HandshakeError, handshake, run_link},
    shared::Shared,
};

/// Maximum number of dials in progress, over all peers. Enough for every region in parallel, and no
/// storm if many listed peers are gone.
pub const DIALS_MAX: usize = 16;

/// Starts and stops the tasks that dial the members, and the peers of the configuration. Runs until it
/// is dropped.
pub(super) async fn dial_members(shared: Arc<Shared>) {
    let mut members = shared.peers.members.subscribe();
    let mut tasks = JoinSet::new();
    let mut dialled = BTreeMap::<NodeName, watch::Sender<Option<String>>>::new();
    loop {
        members.mark_unchanged();
        let mut addresses = shared.peers.addresses();
        while tasks.try_join_next().is_some() {}
        // The task of a removed peer loses its sender, and ends with its link.
        dialled.retain(|name, sender| {
            let Some(address) = addresses.remove(name) else { return false };
            sender.send_replace(address);
            true
        });
        for (name, address) in addresses {
            if dialled.len() < LINKS_MAX {
                let (sender, receiver) = watch::channel(address);
                dialled.insert(name.clone(), sender);
                let shared = Arc::clone(&shared);
                tasks.spawn(async move { maintain_link(&shared, &name, receiver).await });
            }
        }
        // Cannot fail, because `shared` has the sender.
        let _ = members.changed().await;
    }
}

/// Keeps a link with `name`. Waits while there is no address, and returns once none can come.
async fn maintain_link(
    shared: &Arc<Shared>,
    name: &NodeName,
    mut addresses: watch::Receiver<Option<String>>,
) {
    let mut backoff = shared.backoff();
    for attempt in 0.. {
        let started = Instant::now();
        let Ok(address) = addresses.wait_for(Option::is_some).await.map(|address| address.clone()) else {
            return;
        };
        if shared.peers.is_up(name) {
            // The peer was faster, or selected its own connection.
            shared.peers.wait_down(name).await;
        } else {
            dial_peer(shared, name, &address.unwrap_or_default(), attempt).await;
        }
        // A link that ends right after it came up counts as a failure too, whichever side dialled.
        if started.elapsed() >= shared.options.backoff_max {
            backoff.reset();
        }
        sleep(backoff.next_delay()).await;
    }
}

/// Dials once, and runs the link if there is one.
async fn dial_peer(shared: &Arc<Shared>, name: &NodeName, address: &str, attempt: usize) {
    let permit = shared.dials.acquire().await.expect("the semaphore is never closed");
    shared.peers.set_state(name, PeerState::Dialing, None);
    let (result, address) = match resolve(shared, address).await {
        Ok(usable) => {
            // Each attempt uses the next address of the name.
            let address = usable[attempt % usable.len()];
            shared.peers.set_state(name, PeerState::Dialing, Some(address));
            (dial(shared, address, Some(name)).await, Some(address))
        }
        Err(reason) => (Err(HandshakeError { reason, name: Some(name.clone()) }), None),
    };
    shared.peers.set_state(name, PeerState::Down, None);
    drop(permit);
    run_link(shared, result, address).await;
}

/// Dials an address. Without a name, any node of the cluster may be there.
pub(super) async fn dial(
    shared: &Shared,
    address: SocketAddr,
    name: Option<&NodeName>,
) -> Result<Established, HandshakeError> {
    let client = shared.identity.current().client.clone();
    let server_name = match name {
        Some(name) => name.to_string(),
        None => shared.hello.name.cluster().to_owned(),
    };
    let connecting = shared.endpoint.connect_with(client, address, &server_name);
    handshake(shared, connecting.map_err(|error| CloseReason::from_connect(&error)), name).await
}

/// Resolves an address. Returns at least one result that this node's socket can reach.
pub(super) async fn resolve(shared: &Shared, address: &str) -> Result<Vec<SocketAddr>, CloseReason> {
    let resolved = wait_for_dns(address, lookup_host(address)).await?;
    // An IPv4 socket cannot reach IPv6 addresses. An IPv6 socket reaches both.
    let usable: Vec<_> = resolved.filter(|resolved| resolved.is_ipv4() || shared.local.is_ipv6()).collect();
    if usable.is_empty() {
        let local = shared.local;
        return Err(CloseReason::ConnectionLost(format!("{address} has no IP reachable from {local}")));
    }
    Ok(usable)
}

/// Waits for the lookup of an address. Errors name DNS, because the peer itself may be healthy.
async fn wait_for_dns<T>(
    address: &str,
    lookup: impl Future<Output = io::Result<T>>,
) -> Result<T, CloseReason> {
    let error = match timeout(HELLO_TIMEOUT, lookup).await {
        Ok(Ok(resolved)) => return Ok(resolved),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response for {HELLO_TIMEOUT:?}"),
    };
    Err(CloseReason::ConnectionLost(format!("cannot resolve {address} in DNS: {error}")))
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lookup_that_hangs_or_fails_names_dns() {
        let hung = wait_for_dns::<()>("eu.example:7070", pending()).await;
        let failed = wait_for_dns("eu.example:7070", ready(Err(io::Error::other("no such name")))).await;
        for result in [hung, failed] {
            let reason = result.expect_err("there is no address").to_string();
            assert!(reason.contains("eu.example:7070 in DNS"), "{reason}");
        }
    }
}

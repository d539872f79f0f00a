//! A WAN emulator in front of a node. It can drop or slow down the packets to it.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    net::UdpSocket,
    sync::SetOnce,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::fixtures::{LOOPBACK, Node};

/// Forwards datagrams between one client and one node.
pub(crate) struct WanEmulator {
    pub(crate) address: SocketAddr,
    conditions: Arc<Conditions>,
    _task: JoinSet<()>,
}

/// The path to the node.
#[derive(Default)]
struct Conditions {
    target: SetOnce<SocketAddr>,
    is_blocked: AtomicBool,
    is_reverse_blocked: AtomicBool,
    // Further datagrams wait in the socket's buffer.
    ns_per_byte: AtomicU64,
}

impl WanEmulator {
    /// Opens an emulator. Datagrams wait until it has a target.
    pub(crate) async fn bind() -> Self {
        let front = UdpSocket::bind(LOOPBACK).await.unwrap();
        let address = front.local_addr().unwrap();
        let conditions = Arc::new(Conditions::default());
        let mut task = JoinSet::new();
        task.spawn(forward(front, Arc::clone(&conditions)));
        Self { address, conditions, _task: task }
    }

    pub(super) async fn in_front_of(node: &Node) -> Self {
        let emulator = Self::bind().await;
        emulator.set_target(node);
        emulator
    }

    pub(super) fn set_target(&self, node: &Node) {
        self.set_target_address(node.address());
    }

    pub(crate) fn set_target_address(&self, address: SocketAddr) {
        self.conditions.target.set(address).unwrap();
    }

    /// Sets whether packets in both directions are dropped.
    pub(crate) fn set_partitioned(&self, is_partitioned: bool) {
        self.set_blocked(is_partitioned);
        self.conditions.is_reverse_blocked.store(is_partitioned, Ordering::Relaxed);
    }

    /// Sets whether packets to the node are dropped.
    pub(crate) fn set_blocked(&self, is_blocked: bool) {
        self.conditions.is_blocked.store(is_blocked, Ordering::Relaxed);
    }

    /// Limits the bandwidth towards the node.
    pub(crate) fn limit_bandwidth(&self, bytes_per_second: u64) {
        self.conditions.ns_per_byte.store(1_000_000_000 / bytes_per_second, Ordering::Relaxed);
    }
}

async fn forward(front: UdpSocket, conditions: Arc<Conditions>) {
    let back = UdpSocket::bind(LOOPBACK).await.unwrap();
    let client = front.peek_sender().await.unwrap();
    tokio::join!(
        forward_to_node(&front, &back, &conditions),
        forward_to_client(&back, &front, client, &conditions)
    );
}

async fn forward_to_node(from: &UdpSocket, to: &UdpSocket, conditions: &Conditions) {
    let target = *conditions.target.wait().await;
    let mut datagram = vec![0; 65_536];
    let mut next_free = Instant::now();
    loop {
        let length = from.recv(&mut datagram).await.unwrap();
        if conditions.is_blocked.load(Ordering::Relaxed) {
            continue;
        }
        let transmit_ns = conditions.ns_per_byte.load(Ordering::Relaxed) * length as u64;
        next_free = next_free.max(Instant::now()) + Duration::from_nanos(transmit_ns);
        sleep_until(next_free).await;
        // Sending fails if the node is gone. That equals a lost datagram.
        let _ = to.send_to(&datagram[..length], target).await;
    }
}

async fn forward_to_client(from: &UdpSocket, to: &UdpSocket, client: SocketAddr, conditions: &Conditions) {
    let mut datagram = vec![0; 65_536];
    loop {
        let Ok(length) = from.recv(&mut datagram).await else { continue };
        if conditions.is_reverse_blocked.load(Ordering::Relaxed) {
            continue;
        }
        let _ = to.send_to(&datagram[..length], client).await;
    }
}

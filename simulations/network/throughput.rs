//! Bulk transfers over one link, which test the choice of congestion controller.
//!
//! With `--nocapture`, they print each path's goodput and the bytes sent per byte delivered.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use playmark_core::crdt::ReplicaId;
use playmark_node::{EVENTS_MAX, NodeName, identity};
use playmark_transport::{LinkEvent, PeerAddress, Priority, Transport, TransportOptions};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tempfile::TempDir;
use tokio::{sync::mpsc, time::sleep};

use crate::{
    network::{Network, Path, Weather},
    simulation::certify,
    socket::Socket,
    trace::Trace,
};

const FRAME_BYTES: usize = 64 * 1_024;
const FRAMES: usize = 256;
const LATENCY: Duration = Duration::from_millis(45);
const STEP: Duration = Duration::from_millis(1);
const TRANSFER_MAX: Duration = Duration::from_mins(5);

/// CUBIC, quinn's default, takes each loss for congestion.
#[tokio::test(start_paused = true)]
async fn random_loss_does_not_throttle_a_link() {
    let mbit_per_s = transfer(100, Weather { lost: 2, ..Weather::CALM }).await;
    assert!(mbit_per_s > 20.0, "{mbit_per_s}");
}

/// quinn's BBR can overflow the queue of such a path, which must not stall the transfer.
#[tokio::test(start_paused = true)]
async fn narrow_path_stays_full() {
    let mbit_per_s = transfer(5, Weather::CALM).await;
    assert!(mbit_per_s > 3.5, "{mbit_per_s}");
}

/// Sends incompressible frames over a path with this bandwidth. Returns the goodput in Mbit/s.
async fn transfer(mbit_per_s: u32, weather: Weather) -> f64 {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let network = Arc::new(Network::new(ChaCha8Rng::seed_from_u64(2), Trace::new(false)));
    network.set_weather(weather);
    let sender = Host::new("sender", 1);
    let receiver = Host::new("receiver", 2);
    let path = Path {
        latency: LATENCY,
        bytes_per_ms: mbit_per_s * 125,
        mtu: 1_500,
        partitioned_until: Duration::ZERO,
        busy_until: Duration::ZERO,
    };
    network.add_path(sender.address, receiver.address, path);
    network.add_path(receiver.address, sender.address, path);
    let certificates = TempDir::new().unwrap();
    let (_sending, mut sender_events) = sender.start(&receiver, &certificates, &network);
    let (_receiving, mut receiver_events) = receiver.start(&sender, &certificates, &network);

    let mut now = Duration::ZERO;
    let mut bulk_link = None;
    let mut queued = 0;
    let mut arrived = 0;
    while arrived < FRAMES {
        assert!(now < TRANSFER_MAX, "only {arrived} frames arrived");
        if let Ok(LinkEvent::Up { link, .. }) = sender_events.try_recv() {
            bulk_link = Some(link);
        }
        if let Some(link) = &bulk_link
            && queued < FRAMES
        {
            let mut frame = vec![0; FRAME_BYTES];
            rng.fill(&mut frame[..]);
            link.send(frame, Priority::Bulk).unwrap();
            queued += 1;
        }
        if let Ok(LinkEvent::Frame { .. }) = receiver_events.try_recv() {
            arrived += 1;
        }
        sleep(STEP).await;
        now += STEP;
        network.advance(now);
    }
    let payload = f64::from(u32::try_from(FRAMES * FRAME_BYTES).unwrap());
    let sent = f64::from(u32::try_from(network.sent_bytes()).unwrap());
    let goodput = payload * 8e-6 / now.as_secs_f64();
    println!(
        "{mbit_per_s} Mbit/s, {weather:?}: {goodput:.1} Mbit/s, {:.2} bytes sent per byte",
        sent / payload
    );
    goodput
}

/// One end of the link.
struct Host {
    name: NodeName,
    address: SocketAddr,
}

impl Host {
    fn new(name: &str, number: u8) -> Self {
        let name = NodeName::new(name, name.parse().unwrap(), "demo").unwrap();
        Self { name, address: SocketAddr::from(([192, 0, 2, number], 7_090)) }
    }

    fn start(
        &self,
        peer: &Self,
        certificates: &TempDir,
        network: &Arc<Network>,
    ) -> (Transport, mpsc::Receiver<LinkEvent>) {
        let replica = ReplicaId::from_random(identity::random());
        let tls = certify(&self.name, certificates.path());
        let options = TransportOptions {
            peers: vec![PeerAddress { name: peer.name.clone(), address: peer.address.to_string() }],
            ..TransportOptions::new(self.address, self.name.clone(), replica, identity::new_origin(), tls)
        };
        let (events, received) = mpsc::channel(EVENTS_MAX);
        let socket = Arc::new(Socket::bind(self.address, network));
        (Transport::start_on(socket, options, events).unwrap(), received)
    }
}

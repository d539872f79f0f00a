use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::*;

/// Timeout for expected packets, long enough for a busy machine. Only a failing test waits that
/// long.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);
const SILENCE_TIMEOUT: Duration = Duration::from_millis(200);

/// Two nodes, each of which is only a socket.
struct TestWan {
    topology: Topology,
    wan: Wan,
    nodes: Vec<UdpSocket>,
}

async fn start(settings: &str) -> TestWan {
    let text = format!(
        "cluster = 'demo'\n[[regions]]\nname = 'eu'\n[[regions]]\nname = 'us'\n[[links]]\nfrom = 'eu'\nto = 'us'\n{settings}"
    );
    let topology = Topology::parse(&text).unwrap();
    let mut nodes = Vec::new();
    let mut listen = BTreeMap::new();
    for name in topology.nodes() {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        listen.insert(name, socket.local_addr().unwrap());
        nodes.push(socket);
    }
    let wan = Wan::open(&topology, &listen).unwrap();
    TestWan { topology, wan, nodes }
}

impl TestWan {
    async fn send(&self, from: usize, to: usize, text: &str) {
        let names = self.topology.nodes();
        let address = self.wan.address(&names[from], &names[to]).unwrap();
        self.nodes[from].send_to(text.as_bytes(), address).await.unwrap();
    }

    async fn receive(&self, at: usize, limit: Duration) -> Option<(String, SocketAddr)> {
        let mut buffer = [0; 2_048];
        let (length, sender) = timeout(limit, self.nodes[at].recv_from(&mut buffer)).await.ok()?.ok()?;
        Some((String::from_utf8_lossy(&buffer[..length]).into_owned(), sender))
    }

    fn direction(&self) -> Direction {
        self.topology.directions().remove(0)
    }
}

#[tokio::test]
async fn delays_packets_and_keeps_the_address_of_each_node() {
    let test = start("delay_ms = 30").await;
    let started_at = Instant::now();
    test.send(0, 1, "hello").await;
    let (received, sender) = test.receive(1, RECEIVE_TIMEOUT).await.unwrap();
    assert!(started_at.elapsed() >= Duration::from_millis(30));
    assert_eq!(received, "hello");
    let names = test.topology.nodes();
    assert_eq!(Some(sender), test.wan.address(&names[1], &names[0]));

    test.nodes[1].send_to(b"and back", sender).await.unwrap();
    let (received, sender) = test.receive(0, RECEIVE_TIMEOUT).await.unwrap();
    assert_eq!(received, "and back");
    assert_eq!(Some(sender), test.wan.address(&names[0], &names[1]));
}

#[tokio::test]
async fn a_one_way_partition_leaves_the_other_direction_open() {
    let test = start("").await;
    assert!(test.wan.partition(&test.direction()));
    assert!(!test.wan.partition(&test.direction()), "the direction is already partitioned");
    test.send(0, 1, "never").await;
    test.send(1, 0, "still").await;
    assert_eq!(test.receive(0, RECEIVE_TIMEOUT).await.unwrap().0, "still");
    assert_eq!(test.receive(1, SILENCE_TIMEOUT).await, None);
    assert!(test.wan.conditions()[&test.direction()].is_partitioned);

    assert!(test.wan.heal(&test.direction()));
    test.send(0, 1, "again").await;
    assert_eq!(test.receive(1, RECEIVE_TIMEOUT).await.unwrap().0, "again");
    assert_eq!(
        test.wan.traffic()[&test.direction()],
        Traffic { passed: 1, dropped: 0, partitioned: 1, in_flight: 0 }
    );
}

#[tokio::test]
async fn a_partition_drops_packets_in_flight() {
    // The packet cannot arrive before the partition, however slow the machine is.
    let test = start("delay_ms = 60000").await;
    test.send(0, 1, "under way").await;
    while test.wan.traffic()[&test.direction()].in_flight == 0 {
        tokio::task::yield_now().await;
    }
    test.wan.partition(&test.direction());
    let traffic = test.wan.traffic()[&test.direction()];
    assert_eq!((traffic.in_flight, traffic.partitioned), (0, 1));
}

#[tokio::test]
async fn drops_packets_from_unknown_senders() {
    let test = start("").await;
    let unknown = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let names = test.topology.nodes();
    let address = test.wan.address(&names[0], &names[1]).unwrap();
    unknown.send_to(b"let me in", address).await.unwrap();
    test.send(0, 1, "known").await;
    assert_eq!(test.receive(1, RECEIVE_TIMEOUT).await.unwrap().0, "known");
}

//! Links, and the order of their events.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use harness::{wait_for, wait_until, with_timeout};
use playmark_core::{
    crdt::{Version, WallTime},
    membership::{ClusterId, ClusterIdentity, Standing},
};
use playmark_node::Links;
use playmark_transport::{
    CloseReason, FRAME_BYTES_MAX, Link, LinkEvent, PeerAddress, PeerState, Priority, QUEUE_FRAMES_MAX,
    RemovalMode, RemoveError, SendError, TransportOptions,
};

use super::{
    fixtures::{Authority, Node, link_to, noise, pair},
    wan_emulator::WanEmulator,
};

#[tokio::test]
async fn frames_of_each_priority_arrive_in_order_in_both_directions() {
    let demo = Authority::new("demo");
    let mut b = Node::start(demo.options("b", 2));
    let mut a = Node::dial(demo.options("a", 1), demo.peer("b", b.address()));

    let (hello_b, to_b) = a.wait_up().await;
    let (hello_a, to_a) = b.wait_up().await;
    assert_eq!((hello_a.name, hello_b.name), (demo.name("a"), demo.name("b")));
    assert_eq!((hello_a.replica, hello_b.replica), (to_a.peer(), to_b.peer()));

    for priority in Priority::ALL {
        for number in 0..50 {
            to_b.send(frame_bytes(priority, number), priority).unwrap();
            to_a.send(frame_bytes(priority, number), priority).unwrap();
        }
    }
    for (node, id) in [(&mut a, to_b.id()), (&mut b, to_a.id())] {
        let mut next = [0_u8; 3];
        for _ in 0..3 * 50 {
            let (link, frame) = node.next_frame().await;
            assert_eq!(link, id);
            let priority = Priority::ALL[frame.len() / 500];
            assert_eq!(frame, frame_bytes(priority, next[priority as usize]), "{priority:?}");
            next[priority as usize] += 1;
        }
    }

    let status = a.status(&demo.name("b")).unwrap();
    assert_eq!((status.state, status.last_error), (PeerState::Up, None));
    assert!(status.bytes_sent > 50 * 1_500 && status.bytes_received > 50 * 1_500);
    assert!(status.rtt.is_some());
    let inbound = b.status(&demo.name("a")).unwrap();
    assert_eq!((inbound.state, inbound.address), (PeerState::Up, Some(a.address().to_string())));
}

#[tokio::test]
async fn driver_ignores_every_event_of_a_link_that_it_has_closed() {
    let demo = Authority::new("demo");
    let b = Node::start(demo.options("b", 2));
    let mut a = Node::dial(demo.options("a", 1), demo.peer("b", b.address()));
    let mut links = Links::new(Arc::default());
    let (hello, old) = a.wait_up().await;
    let peer = hello.replica;
    links.handle(LinkEvent::Up { peer: hello, link: old.clone() });
    links.disconnect(peer, "a test");
    let (_, reason) = a.wait_down().await;
    // An empty frame is no message, so it ends a current link.
    let events = |link: &Link| {
        let frame = LinkEvent::Frame { from: peer, link: link.id(), frame: Vec::new().into() };
        [frame, LinkEvent::Down { peer, link: link.id(), reason: reason.clone() }]
    };
    assert!(events(&old).into_iter().all(|event| links.handle(event).is_none()), "without a link");

    let (hello, new) = a.wait_up().await;
    for (late, current) in events(&old).into_iter().zip(events(&new)) {
        links.handle(LinkEvent::Up { peer: hello.clone(), link: new.clone() });
        assert!(links.handle(late).is_none() && links.get(peer).is_some());
        assert!(links.handle(current).is_some() && links.is_empty());
    }
}

#[tokio::test]
async fn frames_up_to_the_size_limit_are_sent() {
    let demo = Authority::new("demo");
    let mut b = Node::start(demo.options("b", 2));
    let (_a, to_b, _to_a) = link_to(&mut b, &demo).await;

    for length in [0, 1, FRAME_BYTES_MAX] {
        to_b.send(vec![7; length], Priority::Bulk).unwrap();
        assert_eq!(b.next_frame().await.1, vec![7; length]);
    }
    let bytes = FRAME_BYTES_MAX + 1;
    assert_eq!(to_b.send(vec![7; bytes], Priority::Bulk), Err(SendError::TooLarge { bytes }));
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_that_dial_each_other_concurrently_keep_one_link() {
    let demo = Authority::new("demo");
    for round in 0..8 {
        let ids = if round % 2 == 0 { (1, 2) } else { (2, 1) };
        let (mut a, mut b, _emulators) = pair(demo.options("a", ids.0), demo.options("b", ids.1)).await;

        let (_, to_b) = a.wait_up().await;
        let (_, to_a) = b.wait_up().await;
        // Enough round trips for another dial by either side. Only frames may arrive.
        for number in 0..200_u8 {
            to_b.send(vec![number], Priority::Control).unwrap();
            assert_eq!(b.next_frame().await, (to_a.id(), vec![number]), "round {round}");
            to_a.send(vec![number], Priority::Control).unwrap();
            assert_eq!(a.next_frame().await, (to_b.id(), vec![number]), "round {round}");
        }
        for (node, peer) in [(&a, "b"), (&b, "a")] {
            let status = node.status(&demo.name(peer)).unwrap();
            assert_eq!((status.state, status.last_error), (PeerState::Up, None), "round {round}");
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn full_queue_rejects_frames_until_the_peer_reads() {
    let demo = Authority::new("demo");
    let mut b = Node::start_with(demo.options("b", 2), 1);
    let (mut a, to_b, to_a) = link_to(&mut b, &demo).await;

    // Capacity of the stream's window and of the queue behind it.
    let window = 2 * 1_024 * 1_024 / FRAME_BYTES_MAX;
    let sent_min = u32::try_from(window + QUEUE_FRAMES_MAX).unwrap() - 1;
    let mut sent = 0_u32;
    loop {
        let frame = [&sent.to_be_bytes(), &noise(sent.into(), FRAME_BYTES_MAX - 4)[..]].concat();
        match to_b.send(frame, Priority::Bulk) {
            Ok(()) => sent += 1,
            Err(SendError::Full) if sent >= sent_min => break,
            Err(SendError::Full) => wait_until(async || to_b.capacity(Priority::Bulk) > 0).await,
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(to_b.capacity(Priority::Bulk), 0);
    assert!(sent < sent_min + 64, "{sent} frames are on the way or wait, and the peer reads none");

    // Urgent frames overtake all of these, on both sides.
    to_b.send("urgent", Priority::Control).unwrap();
    to_a.send("back", Priority::Control).unwrap();
    assert_eq!(a.next_frame().await.1, b"back");
    let mut bulk = 0;
    let mut urgent_after = None;
    while bulk < sent {
        match b.next_frame().await.1 {
            frame if frame == b"urgent" => urgent_after = Some(bulk),
            frame => {
                assert_eq!(frame[..4], bulk.to_be_bytes());
                bulk += 1;
            }
        }
    }
    assert!(urgent_after.unwrap() < sent, "before the bulk that was queued before it");
    wait_until(async || to_b.capacity(Priority::Bulk) == QUEUE_FRAMES_MAX).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn control_frames_go_first_if_bandwidth_is_low() {
    let demo = Authority::new("demo");
    let mut b = Node::start(demo.options("b", 2));
    let emulator = WanEmulator::in_front_of(&b).await;
    // 16 frames per second: slow enough for any machine to queue the other frames in time.
    emulator.limit_bandwidth(1_000_000);
    let mut a = Node::dial(demo.options("a", 1), demo.peer("b", emulator.address));
    let (_, to_b) = a.wait_up().await;
    let (_, _to_a) = b.wait_up().await;

    // Enqueue control frames first. Otherwise deltas may fill the window before them.
    let urgent = [full_frames(Priority::Control, 50), full_frames(Priority::Delta, 50)].concat();
    send_all(&to_b, full_frames(Priority::Bulk, 60));
    assert_eq!(b.next_frame().await.1[0], Priority::Bulk as u8);
    send_all(&to_b, urgent);
    let mut arrived = [0; 3];
    while arrived[Priority::Control as usize] < 50 {
        arrived[usize::from(b.next_frame().await.1[0])] += 1;
    }
    // Only one window of frames can arrive earlier: those that are on the way, or overtake a lost packet.
    let [_, deltas, bulk] = arrived;
    assert!(deltas < 25 && bulk < 25, "{deltas} deltas and {bulk} of bulk before 50 of control");
}

/// Frames of the maximum size. The first byte of each is its priority.
fn full_frames(priority: Priority, count: u64) -> Vec<(Vec<u8>, Priority)> {
    let mut frames = Vec::new();
    for number in 0..count {
        let mut frame = noise(number * 3 + priority as u64, FRAME_BYTES_MAX);
        frame[0] = priority as u8;
        frames.push((frame, priority));
    }
    frames
}

fn send_all(link: &Link, frames: Vec<(Vec<u8>, Priority)>) {
    for (frame, priority) in frames {
        link.send(frame, priority).unwrap();
    }
}

#[tokio::test]
async fn peer_shutdown_is_reported_as_the_close_reason() {
    let demo = Authority::new("demo");
    let mut b = Node::start(demo.options("b", 2));
    let (mut a, to_b, to_a) = link_to(&mut b, &demo).await;

    with_timeout(b.transport.close("upgrade")).await;
    assert_eq!(to_a.send("late", Priority::Control), Err(SendError::Closed));
    assert_eq!(a.wait_down().await, (to_b.id(), CloseReason::PeerShutdown("upgrade".into())));
    assert_eq!(to_b.send("late", Priority::Control), Err(SendError::Closed));
    let mut last = None;
    while let Some(event) = with_timeout(b.events.recv()).await {
        last = Some(event);
    }
    assert!(matches!(last, Some(LinkEvent::Down { reason: CloseReason::Shutdown(_), .. })), "{last:?}");
}

#[tokio::test]
async fn link_is_reestablished_after_its_owner_closed_it() {
    let demo = Authority::new("demo");
    let mut b = Node::start(demo.options("b", 2));
    let (mut a, to_b, to_a) = link_to(&mut b, &demo).await;

    to_a.close("a span ends before it starts");
    assert!(matches!(b.wait_down().await, (id, CloseReason::ClosedLocally(_)) if id == to_a.id()));
    let (id, reason) = a.wait_down().await;
    assert_eq!(id, to_b.id());
    assert_eq!(reason, CloseReason::PeerClosed { code: 2, reason: "a span ends before it starts".into() });
    let (_, again_b) = a.wait_up().await;
    let (_, again_a) = b.wait_up().await;
    assert!(again_b.id() > to_b.id() && again_a.id() > to_a.id());
}

#[tokio::test]
async fn dial_backoff_grows_while_links_are_closed_at_once() {
    let demo = Authority::new("demo");
    let (mut a, mut b, _emulators) = pair(demo.options("a", 1), demo.options("b", 2)).await;

    let mut links = 0;
    let close_all = async {
        loop {
            let (_, link) = a.wait_up().await;
            links += 1;
            link.close("a message of which this build knows nothing");
            a.wait_down().await;
        }
    };
    let drain = async { while b.events.recv().await.is_some() {} };
    // Two backoff loops with mean delays of 50, 100, 200 … ms run about six times each in 3 s.
    let _ = tokio::time::timeout(Duration::from_secs(3), async { tokio::join!(close_all, drain) }).await;
    assert!((2..40).contains(&links), "{links} links in three seconds");
}

#[tokio::test]
async fn removed_node_disappears_everywhere_until_it_returns() {
    let demo = Authority::new("demo");
    let a = Node::start(demo.options("a", 1));
    let b = Node::start(join_options(&demo, "b", 2, a.address()));
    let removed = join_options(&demo, "c", 3, a.address());
    let c = Node::start(removed.clone());
    for node in [&a, &b] {
        wait_until(async || is_up(&demo, node, "c")).await;
    }
    assert!(matches!(a.transport.remove("c", RemovalMode::WithMajority), Err(RemoveError::Up { .. })));
    assert!(matches!(a.transport.remove("d", RemovalMode::WithMajority), Err(RemoveError::Unknown(_))));
    c.transport.close("it is broken").await;
    wait_for(async || a.transport.remove("c", RemovalMode::WithMajority).ok()).await;
    assert_eq!(a.status(&demo.name("c")), None);
    wait_until(async || b.status(&demo.name("c")).is_none()).await;

    let _returned = Node::start(removed);
    for node in [&a, &b] {
        wait_until(async || is_up(&demo, node, "c")).await;
    }
}

#[tokio::test]
async fn later_process_of_a_replica_keeps_the_link() {
    let demo = Authority::new("demo");
    let mut b = Node::start(demo.options("b", 2));
    let peers = vec![demo.peer("b", b.address())];
    let _later = start_process(&demo, &peers, 9);
    assert_eq!(b.wait_up().await.0.started_at, Version::from_u64(9));
    let earlier = start_process(&demo, &peers, 8);
    earlier.wait_for_error(&demo.name("b"), &["was started again", "so stop one"]).await;
}

#[tokio::test]
async fn link_from_a_join_address_clears_its_error() {
    let demo = Authority::new("demo");
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    // With this backoff, `a` dials only once.
    let year = Duration::from_hours(365 * 24);
    let options = join_options(&demo, "a", 1, address);
    let mut a = Node::start(TransportOptions { backoff_min: year, backoff_max: year, ..options });
    wait_until(async || !a.transport.join_errors().is_empty()).await;

    drop(silent);
    let _b = Node::start(TransportOptions { listen: address, ..join_options(&demo, "b", 2, a.address()) });
    a.wait_up().await;
    assert!(a.transport.unreached().is_empty() && a.transport.join_errors().is_empty());
}

#[tokio::test]
async fn node_that_adopts_a_cluster_id_passes_it_on_to_its_earlier_peers() {
    let demo = Authority::new("demo");
    let options_a = demo.options("a", 1);
    let cluster_of_a = options_a.cluster.clone();
    let mut b = Node::start(demo.options("b", 2));
    let mut a = Node::dial(options_a, demo.peer("b", b.address()));
    a.wait_up().await;
    b.wait_up().await;

    let id = ClusterId::new(WallTime::from_ms(1), &[7; 10]);
    let options_c = demo.options("c", 3);
    *options_c.cluster.lock() = ClusterIdentity { id, standing: Standing::Member };
    let _c = Node::dial(options_c, demo.peer("b", b.address()));
    // Over its old link, `a` would receive the cluster's data under another ID.
    a.wait_down().await;
    a.wait_up().await;
    assert_eq!(*cluster_of_a.lock(), ClusterIdentity { id, standing: Standing::Copy });
}

fn frame_bytes(priority: Priority, number: u8) -> Vec<u8> {
    noise(u64::from(number) * 3 + priority as u64, 1 + 500 * (priority as usize))
}

fn join_options(demo: &Authority, name: &str, replica: u128, address: SocketAddr) -> TransportOptions {
    TransportOptions { join: vec![address.to_string()], ..demo.options(name, replica) }
}

fn is_up(demo: &Authority, node: &Node, name: &str) -> bool {
    node.status(&demo.name(name)).is_some_and(|it| it.state == PeerState::Up)
}

fn start_process(demo: &Authority, peers: &[PeerAddress], started_at: u64) -> Node {
    let mut options = demo.options("a", 1);
    options.peers = peers.to_vec();
    options.started_at = Version::from_u64(started_at);
    Node::start(options)
}

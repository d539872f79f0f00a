//! New nodes reject requests until they have caught up.

use std::{net::SocketAddr, time::Duration};

use harness::{
    Authority, Node, ServeCommand, anonymous_heartbeat, established_links, expect_problem,
    single_node_options, wait_until, with_timeout,
};
use playmark_node::{Readiness, Replication};
use playmark_transport::{Advertise, PeerAddress};
use playmark_util::clock::Clock;
use serde_json::json;
use tempfile::TempDir;
use tokio::net::UdpSocket;

use crate::transport::wan_emulator::WanEmulator;

/// An address that does not respond while the socket exists.
async fn unreachable_address() -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// Expects the node to reject players with this reason, and to answer operators.
async fn assert_not_ready(node: &Node, readiness: &str) {
    let heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing").to_string();
    for (request, response) in [
        ("readiness", node.get("/readyz").await),
        ("a read", node.get_resume_point("metropolis").await),
        ("a stream", node.get("/v1/profiles/ada/events").await),
        ("a heartbeat", node.post("/v1/heartbeats", "text/plain", heartbeat).await),
        ("a sync", node.post_json("/v1/sync", &json!({"profile": "ada"})).await),
    ] {
        let problem = expect_problem(response, 503, "unavailable", request).await;
        assert_eq!(problem["readiness"], readiness, "{problem}");
    }
    assert!(node.get("/healthz").await.status().is_success());
    assert_eq!(node.status_view().await.readiness, readiness);
}

#[tokio::test]
async fn fresh_node_rejects_requests_until_it_has_caught_up() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    for number in 0..300_u64 {
        let film = format!("film {number}");
        // The new node must not get the first report, which the second one replaces.
        eu.store_position(&film, 31_000).await;
        eu.store_position(&film, 61_000 + number).await;
    }
    eu.signal("STOP").await;
    let us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await.start().await;
    assert_not_ready(&us, "uninitialized").await;
    eu.signal("CONT").await;
    us.wait_until_ready().await;
    us.assert_has_films(300).await;
    assert_eq!(us.status_view().await.readiness, "caught-up");
}

#[tokio::test]
#[ignore = "slow"]
async fn copying_node_shows_its_progress_and_never_suggests_init() {
    let authority = Authority::create().await;
    // The emulator limits only the traffic towards its target, so the donor must be the one that dials.
    let path = WanEmulator::bind().await;
    let serve_eu = authority.prepare_node("eu", &[("us", path.address)]).await;
    let eu = serve_eu.with_setting("replication.advertise", "none").start().await;
    eu.run_command(&["init", "--force"]).await.expect_success();
    eu.wait_until_ready().await;
    for first in (0..10_000_u128).step_by(500) {
        let mut rows = Vec::new();
        for number in first..first + 500 {
            // Ids that the link cannot compress.
            let profile = format!("{:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
            let row = json!({"profile": profile, "content": "film", "position_ms": 300_000, "time_ms": 1_700_000_000_000_u64});
            rows.push(row.to_string());
        }
        assert!(eu.post("/v1/import", "application/x-ndjson", rows.join("\n")).await.status().is_success());
    }
    let dead_end = WanEmulator::bind().await;
    dead_end.set_partitioned(true);
    let serve_us = authority.prepare_node("us", &[("eu", dead_end.address)]).await;
    let us = serve_us.clone().with_setting("replication.advertise", "none").start().await;
    path.limit_bandwidth(50_000);
    path.set_target_address(serve_us.replication_address());
    wait_until(async || us.status_view().await.copied_percent.is_some_and(|percent| percent > 0)).await;
    us.wait_until_logged(&["copying data from peers", "percent="]).await;
    wait_until(async || eu.run_command(&["status"]).await.output().contains(" % copied")).await;

    path.set_partitioned(true);
    wait_until(async || established_links(&us.status_view().await) == 0).await;
    assert_not_ready(&us, "catching-up").await;
    // The donor's next dial can take 8 s. Until then, the node cannot know that a cluster exists.
    let log = us.log();
    let (_, since_copying) = log.split_once("catching up with a peer").unwrap();
    let said = us.run_command(&["status"]).await.expect_failure(1) + since_copying;
    assert!(!said.contains("playmark init"), "{said}");
    us.run_command(&["init", "--force"]).await.expect_failure(1);
}

#[tokio::test]
async fn fresh_nodes_ask_for_playmark_init_and_serve_afterwards() {
    let authority = Authority::create().await;
    let (_socket, address) = unreachable_address().await;
    let serve_eu = authority.prepare_node("eu", &[("ap", address)]).await;
    let eu = serve_eu.start().await;
    let us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await.start().await;
    wait_until(async || established_links(&us.status_view().await) == 1).await;
    for node in [&eu, &us] {
        assert_not_ready(node, "uninitialized").await;
        let problem = expect_problem(node.get("/readyz").await, 503, "unavailable", "readiness").await;
        assert!(problem["detail"].as_str().unwrap().contains("`playmark init`"), "{problem}");
    }
    for round in ["new", "repeated"] {
        let output = us.run_command(&["init"]).await.expect_success();
        assert!(output.contains("us-1.us"), "{round}: {output}");
        assert!(us.get("/readyz").await.status().is_success(), "{round}: it serves at once");
    }
    eu.wait_until_ready().await;
}

#[tokio::test]
async fn init_waits_for_either_of_two_peers() {
    let check = async |odd: &str, other: &str| {
        let authority = Authority::create().await;
        let (_socket, unreachable) = unreachable_address().await;
        let serve_other = authority.prepare_node(other, &[(odd, unreachable)]).await;
        let _other = serve_other.start().await;
        let mut peers = [(odd, unreachable), (other, serve_other.replication_address())];
        peers.sort_unstable();
        let eu = authority.prepare_node("eu", &peers).await.start().await;
        wait_until(async || established_links(&eu.status_view().await) == 1).await;
        let output = eu.run_command(&["init"]).await.expect_failure(1);
        assert!(output.contains(&format!("{odd}-1")) && !output.contains(&format!("{other}-1")), "{output}");
        assert_not_ready(&eu, "uninitialized").await;
    };
    tokio::join!(check("ap", "us"), check("us", "ap"));
}

#[tokio::test]
async fn empty_node_that_is_isolated_initialises_a_cluster_only_with_force() {
    let authority = Authority::create().await;
    let (_socket, address) = unreachable_address().await;
    let with_peer = authority.prepare_node("eu", &[("ap", address)]).await;
    let with_join = authority.prepare_joining_node("us", address).await;
    let check = async |serve: &ServeCommand, unreached: &str| {
        let node = serve.start().await;
        let output = node.run_command(&["init"]).await.expect_failure(1);
        assert!(output.contains(unreached) && output.contains("--force"), "{output}");
        assert_not_ready(&node, "uninitialized").await;
        node.run_command(&["init", "--force"]).await.expect_success();
        node.wait_until_ready().await;
    };
    let address = address.to_string();
    tokio::join!(check(&with_peer, "ap-1"), check(&with_join, &address));
}

#[tokio::test]
async fn restarted_node_without_peers_serves_its_data_after_a_timeout() {
    let authority = Authority::create().await;
    let serve = authority.prepare_node("eu", &[]).await;
    let (_socket, address) = unreachable_address().await;

    let home = TempDir::new().unwrap();
    drop(serve);
    for (init_cluster, solo_timeout, initial, expected) in [
        (false, Duration::ZERO, Readiness::Uninitialized, Readiness::Uninitialized),
        (true, Duration::MAX, Readiness::Uninitialized, Readiness::CaughtUp),
        (true, Duration::MAX, Readiness::NoReadyPeer, Readiness::NoReadyPeer),
        (false, Duration::from_millis(50), Readiness::NoReadyPeer, Readiness::CaughtUp),
    ] {
        let node = start_with_peer(&authority, &home, address, solo_timeout);
        let handle = node.handle();
        let readiness = handle.health().readiness.unwrap();
        // On a busy machine, the short timeout has passed by now.
        let has_timed_out = !init_cluster && readiness == expected;
        assert!(readiness == initial || has_timed_out, "{readiness:?}, {init_cluster}, {solo_timeout:?}");
        if init_cluster {
            handle.operator().init_cluster().await.unwrap();
            // The driver answers this query after the command.
            handle.operator().status().await;
        }
        wait_until(async || handle.health().readiness == Some(expected)).await;
        with_timeout(node.shut_down()).await.unwrap();
    }
}

fn start_with_peer(
    authority: &Authority,
    home: &TempDir,
    address: SocketAddr,
    solo_timeout: Duration,
) -> playmark_node::Node {
    let identity = authority.identity("eu");
    let peers = vec![PeerAddress { name: Authority::name("us"), address: address.to_string() }];
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let advertise = Advertise::Listen;
    let join = Vec::new();
    let replication = Some(Replication { listen, identity, advertise, peers, join, solo_timeout });
    let options =
        playmark_node::Options { name: Authority::name("eu"), replication, ..single_node_options(home) };
    playmark_node::Node::start(options, Clock::start()).unwrap()
}

//! New nodes reject requests until they have caught up.

use std::{net::SocketAddr, time::Duration};

use playmark::{
    node::{self, Clock, GcOptions, Readiness, Replication},
    store::{RocksOptions, TITLE_CACHE_BYTES},
    transport::{Advertise, NodeName, PeerAddress, TlsPaths},
};
use serde_json::{Value, json};
use tokio::net::UdpSocket;

use super::three_regions::{established_links, status};
use crate::{
    harness::{Authority, Node, anonymous_heartbeat, expect_problem, resume_point_path},
    wait::{wait_until, with_timeout},
};

/// An address that does not respond while the socket exists.
async fn unreachable_address() -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let address = socket.local_addr().expect("it is bound");
    (socket, address)
}

/// Expects the node to reject players with this reason, and to answer operators.
async fn assert_not_ready(node: &Node, readiness: &str) {
    let check_readiness = |document: Value| assert_eq!(document["readiness"], readiness, "{document}");
    check_readiness(expect_problem(node.get("/readyz").await, 503, "unavailable", "readiness").await);
    check_readiness(
        expect_problem(node.get(&resume_point_path("ada", "metropolis")).await, 503, "unavailable", "a read")
            .await,
    );
    check_readiness(
        expect_problem(node.get("/v1/profiles/ada/events").await, 503, "unavailable", "a stream").await,
    );
    let heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing").to_string();
    check_readiness(
        expect_problem(
            node.post("/v1/heartbeats", "text/plain", heartbeat).await,
            503,
            "unavailable",
            "a heartbeat",
        )
        .await,
    );
    let sync = json!({"profile": "ada"}).to_string();
    check_readiness(
        expect_problem(node.post("/v1/sync", "application/json", sync).await, 503, "unavailable", "a sync")
            .await,
    );
    assert!(node.get("/healthz").await.status().is_success());
    assert_eq!(status(node).await.readiness, readiness);
}

#[tokio::test]
async fn fresh_node_rejects_requests_until_it_has_caught_up() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    for number in 0..300_u64 {
        let film = format!("film {number}");
        // The new node must not get the first report, which the second one replaces.
        eu.store_heartbeat(&anonymous_heartbeat(&film, 31_000, "playing")).await;
        eu.store_heartbeat(&anonymous_heartbeat(&film, 61_000 + number, "playing")).await;
    }
    eu.signal("STOP").await;
    let us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await.start().await;
    assert_not_ready(&us, "uninitialized").await;
    eu.signal("CONT").await;
    us.wait_until_ready().await;
    for number in 0..300_u64 {
        assert_eq!(us.position(&format!("film {number}")).await, Some(61_000 + number));
    }
    assert_eq!(status(&us).await.readiness, "caught-up");
}

#[tokio::test]
async fn fresh_nodes_ask_for_playmark_init_and_serve_afterwards() {
    let authority = Authority::create().await;
    let (_socket, address) = unreachable_address().await;
    let serve_eu = authority.prepare_node("eu", &[("ap", address)]).await;
    let eu = serve_eu.start().await;
    let us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await.start().await;
    wait_until(async || established_links(&status(&us).await) == 1).await;
    for node in [&eu, &us] {
        assert_not_ready(node, "uninitialized").await;
        let problem = expect_problem(node.get("/readyz").await, 503, "unavailable", "readiness").await;
        assert!(problem["detail"].as_str().expect("a text").contains("`playmark init`"), "{problem}");
    }
    for round in ["new", "repeated"] {
        let output = us.run_command(&["init"]).await.expect_success();
        assert!(output.contains("us-1.us"), "{round}: {output}");
        assert!(us.get("/readyz").await.status().is_success(), "{round}: it serves at once");
    }
    eu.wait_until_ready().await;
}

#[tokio::test]
async fn restarted_node_without_peers_serves_its_data_after_a_timeout() {
    let authority = Authority::create().await;
    let serve = authority.prepare_node("eu", &[]).await;
    let (_socket, address) = unreachable_address().await;
    let file = |name: &str| authority.certs_dir().join(name);
    let name = |region: &str| {
        NodeName::new(&format!("{region}-1"), region.parse().expect("a region"), "demo").expect("a name")
    };
    let home = tempfile::TempDir::new().expect("a directory can be made");
    let start = |init_cluster, solo_timeout| {
        let identity = TlsPaths { ca: file("ca.crt"), certificate: file("eu-1.crt"), key: file("eu-1.key") };
        let peers = vec![PeerAddress { name: name("us"), address: address.to_string() }];
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let (advertise, join) = (Advertise::Listen, Vec::new());
        let replication =
            Some(Replication { listen, identity, advertise, peers, join, init_cluster, solo_timeout });
        let store = home.path().join("store");
        let (members, rocks) = (store.with_extension("members"), RocksOptions::default());
        let options = node::Options {
            name: name("eu"),
            store,
            members,
            erasures: None,
            reserve_bytes: 0,
            title_cache_bytes: TITLE_CACHE_BYTES,
            rocks,
            replication,
            gc: GcOptions::default(),
        };
        node::Node::start(options, Clock::start()).expect("the directory is ours")
    };
    drop(serve);
    for (init_cluster, solo_timeout, initial, expected) in [
        (false, Duration::ZERO, Readiness::Uninitialized, Readiness::Uninitialized),
        (true, Duration::MAX, Readiness::CaughtUp, Readiness::CaughtUp),
        (true, Duration::MAX, Readiness::NoReadyPeer, Readiness::NoReadyPeer),
        (false, Duration::from_millis(50), Readiness::NoReadyPeer, Readiness::CaughtUp),
    ] {
        let node = start(init_cluster, solo_timeout);
        let handle = node.handle();
        assert_eq!(
            handle.health().readiness,
            Some(initial),
            "init_cluster {init_cluster}, solo_timeout {solo_timeout:?}"
        );
        wait_until(async || handle.health().readiness == Some(expected)).await;
        with_timeout(node.shut_down()).await.expect("the store is sound");
    }
}

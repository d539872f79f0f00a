//! Peers that the cluster must reject, without effect on its members.

use harness::{Authority, ThreeRegions, established_links, expect_problem, resume_point_after, wait_for};
use tokio::net::UdpSocket;

use crate::transport::raw_client::RawClient;

/// Checks that the three nodes still replicate to each other, and have no other peers.
async fn assert_unaffected(cluster: &ThreeRegions, content: &str) {
    for (region, node) in cluster.nodes() {
        let content = format!("{content} in {region}");
        let dot = node.store_position(&content, 61_000).await;
        for (other, reader) in cluster.nodes() {
            let point = resume_point_after(reader, &content, &dot).await;
            assert_eq!(point["position_ms"], 61_000, "{content} as read in {other}");
        }
        let status = node.status_view().await;
        assert_eq!(
            (established_links(&status), status.protocol_violations_total),
            (2, 0),
            "{region}: {:?}",
            status.peers
        );
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn node_with_a_certificate_of_another_ca_is_rejected() {
    let cluster = ThreeRegions::start().await;
    let other_authority = Authority::create().await;
    let serve = other_authority.prepare_node("sa", &[]).await;
    let alone = serve.start().await;
    alone.store_position("foreign", 61_000).await;
    let origin = alone.status_view().await.origin;
    alone.stop().await;
    let foreign_node = serve.with_peers(&[("eu", cluster.eu_address)]).start().await;
    let error = wait_for(async || {
        let status = foreign_node.status_view().await;
        status.peers.into_iter().find_map(|peer| peer.last_error)
    })
    .await;
    assert!(error.contains("UnknownIssuer"), "{error}");
    assert_unaffected(&cluster, "with a foreign node").await;
    for (region, node) in cluster.nodes() {
        let status = node.status_view().await;
        assert!(status.vector.iter().all(|entry| entry.origin != origin), "{region} has its write");
        assert_eq!(node.position("foreign").await, None, "{region}");
    }
    assert_eq!(established_links(&foreign_node.status_view().await), 0);
}

#[tokio::test]
async fn status_shows_the_error_of_an_address_to_join() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let _eu = serve_eu.start().await;
    let other_authority = Authority::create().await;
    let address = serve_eu.replication_address();
    let foreign_node = other_authority.prepare_joining_node("us", address).await.start().await;
    let output = wait_for(async || {
        let output = foreign_node.run_command(&["status"]).await.expect_failure(1);
        output.contains("cannot join").then_some(output)
    })
    .await;
    assert!(
        output.contains(&format!("cannot join {address}: ")) && output.contains("UnknownIssuer"),
        "{output}"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn node_that_a_peer_refuses_cannot_initialise_a_second_cluster() {
    let authority = Authority::create().await;
    let other_authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let _eu = serve_eu.start().await;
    let address = serve_eu.replication_address();
    let serve_us = authority.prepare_joining_node("us", address).await;
    let us = serve_us.start().await;
    us.wait_until_ready().await;
    let same_name = serve_us.replace_flag("--data-dir", authority.home_dir("us").join("other"));
    let other_ca = other_authority.prepare_joining_node("us", address).await;
    for (serve, reason) in [(same_name, "is in use"), (other_ca, "UnknownIssuer")] {
        let node = serve.start().await;
        wait_for(async || {
            let problem = expect_problem(node.get("/readyz").await, 503, "unavailable", "readiness").await;
            problem["detail"].as_str().filter(|detail| detail.contains(reason)).map(|_| ())
        })
        .await;
        let output = node.run_command(&["init"]).await.expect_failure(1);
        assert!(output.contains(reason) && output.contains("(conflict)"), "{output}");
        node.wait_until_logged(&["a peer refused this node"]).await;
        assert!(!node.log().contains("playmark init"));
        assert!(!node.get("/readyz").await.status().is_success());
    }
}

#[tokio::test]
async fn client_without_a_certificate_is_rejected() {
    let cluster = ThreeRegions::start().await;
    let name = Authority::name("eu");
    let ca = cluster.authority.certs_dir().join("ca.crt");
    // The client has completed its side of the handshake when the server rejects it.
    let rejection = match RawClient::bind().connect_without_certificate(cluster.eu_address, &name, &ca).await
    {
        Ok(connection) => harness::with_timeout(connection.closed()).await,
        Err(error) => error,
    };
    assert!(rejection.to_string().contains("certificate"), "{rejection}");
    assert_unaffected(&cluster, "with a client without a certificate").await;
}

#[tokio::test]
async fn datagrams_that_are_not_quic_are_ignored() {
    let cluster = ThreeRegions::start().await;
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for length in (0..1_400).step_by(7) {
        let noise: Vec<_> = (0..length).map(|index| u8::try_from(index * 31 % 251).unwrap()).collect();
        socket.send_to(&noise, cluster.eu_address).await.unwrap();
    }
    assert_unaffected(&cluster, "with noise").await;
}

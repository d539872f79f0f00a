//! Rolling upgrades: nodes of the previous build and of this one in one cluster.
//!
//! `PLAYMARK_PREVIOUS` is the path of the previous build. `tests/run upgrade` builds it.

#![cfg(test)]

use std::path::PathBuf;

use harness::{Authority, Node, resume_point_after, session_heartbeat, wait_until};
use serde_json::Value;

/// The binary of the previous build.
#[expect(clippy::disallowed_methods, reason = "the caller of the test passes the path")]
fn previous_binary() -> PathBuf {
    std::env::var_os("PLAYMARK_PREVIOUS")
        .expect("`tests/run upgrade` builds it and sets this variable")
        .into()
}

/// Number of established links. The status of the previous build has other fields, so only common
/// ones are read.
async fn count_links(node: &Node) -> usize {
    let status = node.status().await;
    let peers = status["peers"].as_array().unwrap().iter();
    peers.filter(|peer| peer["state"] == "up").count()
}

async fn digest(node: &Node) -> Value {
    node.status().await["digest"].clone()
}

async fn wait_until_linked_and_ready(nodes: &[&Node]) {
    for node in nodes {
        wait_until(async || count_links(node).await == nodes.len() - 1).await;
        node.wait_until_ready().await;
    }
}

async fn wait_until_converged(nodes: &[&Node]) {
    for other in &nodes[1..] {
        wait_until(async || digest(nodes[0]).await == digest(other).await).await;
    }
}

/// Writes to each node, and reads the writes from all of them.
async fn assert_replicated_to_all(nodes: &[&Node], round: &str) {
    for (number, node) in nodes.iter().enumerate() {
        let content = format!("{round}-{number}");
        let heartbeat = session_heartbeat(&node.open_session(&content).await, 1, 61_000, "playing");
        assert!(node.post_heartbeat(&heartbeat).await.status().is_success(), "{content}");
        let point = node.resume_point(&content).await;
        let dot = point["dot"].as_str().unwrap();
        for reader in nodes {
            assert_eq!(resume_point_after(reader, &content, dot).await["position_ms"], 61_000, "{content}");
        }
    }
    wait_until_converged(nodes).await;
}

#[tokio::test]
async fn cluster_keeps_working_during_a_rolling_upgrade() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.with_binary(previous_binary()).start().await;
    let eu_address = serve_eu.replication_address();
    let serve_us = authority.prepare_node("us", &[("eu", eu_address)]).await;
    let us = serve_us.with_binary(previous_binary()).start().await;
    let us_address = serve_us.replication_address();
    let serve_ap = authority.prepare_node("ap", &[("eu", eu_address), ("us", us_address)]).await;
    let ap = serve_ap.with_binary(previous_binary()).start().await;
    wait_until_linked_and_ready(&[&eu, &us, &ap]).await;
    assert_replicated_to_all(&[&eu, &us, &ap], "before").await;

    // Start with `ap`, because it dials the others. It must keep its data.
    ap.kill().await;
    let ap = serve_ap.start().await;
    wait_until_linked_and_ready(&[&eu, &us, &ap]).await;
    assert_eq!(ap.position("before-0").await, Some(61_000));
    assert_replicated_to_all(&[&eu, &us, &ap], "one").await;
    // The procedure of an upgrade waits for this before the next node. Peers report their health
    // periodically, so `eu` can still have the report from before `ap` was ready.
    for node in [&ap, &eu] {
        wait_until(async || node.run_command(&["status"]).await.code() == Some(0)).await;
    }

    us.kill().await;
    let us = serve_us.with_replication_address(us_address).start().await;
    wait_until_linked_and_ready(&[&eu, &us, &ap]).await;
    assert_replicated_to_all(&[&eu, &us, &ap], "two").await;

    eu.kill().await;
    let eu = serve_eu.with_replication_address(eu_address).start().await;
    wait_until_linked_and_ready(&[&eu, &us, &ap]).await;
    assert_replicated_to_all(&[&eu, &us, &ap], "all").await;
}

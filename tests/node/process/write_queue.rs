//! Writes that wait in the queue for a peer.

use harness::{Authority, HttpClient, Node, anonymous_heartbeat, wait_for, with_timeout};
use reqwest::StatusCode;
use serde_json::json;

/// A node without peers, so writes that wait for replication wait until they time out.
async fn start_without_peers() -> (Authority, Node) {
    let authority = Authority::create().await;
    let node = authority.prepare_node("eu", &[]).await.start().await;
    (authority, node)
}

#[tokio::test]
async fn writes_that_wait_for_a_peer_get_a_response_before_shutdown() {
    let (_authority, node) = start_without_peers().await;
    let waiting = tokio::spawn({
        let node = HttpClient::clone(&node);
        let heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing").to_string();
        async move { node.try_post("/v1/heartbeats?durability=replicated", "text/plain", heartbeat).await }
    });
    wait_for(async || node.status().await["write_queue"]["len"].as_u64().filter(|&len| len > 0)).await;
    node.signal("TERM").await;
    let response = with_timeout(waiting).await.unwrap().unwrap();
    assert_eq!(
        (response.status(), &response.headers()["playmark-durability"]),
        (StatusCode::NO_CONTENT, &"synced".parse().unwrap())
    );
    let (code, log) = node.wait_for_exit().await;
    assert_eq!(code, Some(0), "{log:?}");
}

#[tokio::test]
async fn offline_commands_wait_only_once_for_a_missing_peer() {
    let (_authority, node) = start_without_peers().await;
    let opened = node.open_session("metropolis").await;
    // Together, their waits would exceed the limit of a request.
    let commands: Vec<_> = (1..=8)
        .map(|seq| json!({"token": opened["token"], "seq": seq, "elapsed_ms": seq, "watched": true}))
        .collect();
    let body = json!({"profile": "ada", "commands": commands}).to_string();
    let response = node.post("/v1/sync?durability=replicated", "application/json", body).await;
    assert_eq!(
        (response.status(), &response.headers()["playmark-durability"]),
        (StatusCode::OK, &"synced".parse().unwrap())
    );
}

//! Write queue limits: writes that wait for a peer keep their permits.

use harness::{
    Authority, HttpClient, Node, anonymous_heartbeat, parse_problem, wait_for, wait_until, with_timeout,
};
use playmark_core::playback::HEARTBEATS_MAX;
use playmark_node::INBOX_WRITES_MAX;
use reqwest::StatusCode;
use serde_json::json;
use tokio::task::JoinSet;

/// Each heartbeat of a batch takes two permits: its position and the player's state.
const BATCH_WRITES: usize = 2 * HEARTBEATS_MAX;
const QUEUED_BATCHES_MAX: usize = INBOX_WRITES_MAX / BATCH_WRITES;

/// A node without peers, so writes that wait for replication wait until they time out.
async fn start_without_peers() -> (Authority, Node) {
    let authority = Authority::create().await;
    // One profile stands for all viewers, so its write limit is off.
    let node =
        authority.prepare_node("eu", &[]).await.with_lines("limits.subject_requests_per_s = 0").start().await;
    (authority, node)
}

/// A batch with the maximum number of heartbeats, for one title. They coalesce, so they share one commit, which
/// keeps all their permits.
fn batch(content: &str) -> String {
    let mut heartbeats = Vec::new();
    for number in 1..=HEARTBEATS_MAX {
        heartbeats.push(json!({
            "profile": "ada", "content": content, "event": "paused", "position_ms": 90_000 + number * 5_000,
            "state": "en",
        }));
    }
    json!(heartbeats).to_string()
}

async fn send(node: HttpClient, content: String) -> (String, reqwest::Response) {
    let path = "/v1/heartbeats?durability=replicated";
    let response = node.post(path, "text/plain", batch(&content)).await;
    (content, response)
}

#[tokio::test]
async fn batches_are_rejected_as_a_whole_if_the_write_queue_is_full() {
    let (_authority, node) = start_without_peers().await;
    let mut sent = JoinSet::new();
    for number in 0..QUEUED_BATCHES_MAX * 5 / 2 {
        sent.spawn(send(HttpClient::clone(&node), format!("film {number}")));
    }
    let mut rejected = Vec::new();
    while let Some(result) = with_timeout(sent.join_next()).await {
        let (content, response) = result.expect("it does not panic");
        if response.status() == StatusCode::OK {
            assert_eq!(response.headers()["playmark-durability"], "synced", "no other node has it");
            assert_eq!(node.position(&content).await, Some(90_000 + 5_000 * 512), "{content}");
            continue;
        }
        let problem = response.json().await.expect("it is JSON");
        // On a busy machine, a batch that was accepted can exceed the time of a request.
        if parse_problem(&problem) == (503, "outcome-unknown") {
            continue;
        }
        assert_eq!(parse_problem(&problem), (503, "unavailable"), "{content}: {problem}");
        let single = node.post_heartbeat(&anonymous_heartbeat("metropolis", 5_000, "playing")).await;
        assert_eq!(single.status(), StatusCode::NO_CONTENT, "batches leave room for other players");
        assert_eq!(node.position(&content).await, None, "{content} was stored in part");
        rejected.push(content);
    }
    assert!(!rejected.is_empty(), "more was sent than the queue holds");
    let rejected_writes = node.status().await["writes_rejected_total"].as_u64();
    // At least one write per heartbeat. Most batches are rejected before their writes exist.
    assert!(rejected_writes >= u64::try_from(rejected.len() * HEARTBEATS_MAX).ok(), "{rejected_writes:?}");
    // A batch whose request has timed out may still be in the queue.
    wait_until(async || node.status().await["write_queue"]["len"] == 0).await;
    for content in rejected {
        let response = node.post("/v1/heartbeats", "text/plain", batch(&content)).await;
        assert_eq!(response.status(), StatusCode::OK, "there is room again");
        assert_eq!(node.position(&content).await, Some(90_000 + 5_000 * 512), "{content}");
    }
    assert_eq!(node.status().await["write_queue"]["len"], 0);
}

#[tokio::test]
async fn heartbeat_interval_grows_as_the_write_queue_fills() {
    let (_authority, node) = start_without_peers().await;
    let mut sent = JoinSet::new();
    for number in 0..QUEUED_BATCHES_MAX / 2 {
        sent.spawn(send(HttpClient::clone(&node), format!("film {number}")));
    }
    wait_for(async || {
        let len = node.status().await["write_queue"]["len"].as_u64();
        len.filter(|&len| len >= (INBOX_WRITES_MAX / 2) as u64)
    })
    .await;
    let response = node.post_heartbeat(&anonymous_heartbeat("metropolis", 61_000, "playing")).await;
    let interval_ms = response.headers()["playmark-heartbeat-interval-ms"].to_str().expect("a number");
    assert!(interval_ms.parse::<u64>().is_ok_and(|ms| ms >= 4_000), "half full: {interval_ms}");
    assert!(
        with_timeout(sent.join_all()).await.iter().all(|(_, response)| response.status() == StatusCode::OK)
    );
    wait_until(async || {
        let response = node.post_heartbeat(&anonymous_heartbeat("metropolis", 99_000, "playing")).await;
        response.headers()["playmark-heartbeat-interval-ms"] == "1000"
    })
    .await;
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
    let response = with_timeout(waiting).await.expect("it does not panic").expect("it is answered");
    assert_eq!(
        (response.status(), &response.headers()["playmark-durability"]),
        (StatusCode::NO_CONTENT, &"synced".parse().expect("a value"))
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
        (StatusCode::OK, &"synced".parse().expect("a value"))
    );
}

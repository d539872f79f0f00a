//! Writes of one region are readable in the others.

use harness::{ThreeRegions, anonymous_heartbeat, resume_point_after, session_heartbeat, wait_until};
use reqwest::StatusCode;
use serde_json::json;

#[tokio::test]
async fn session_continues_at_any_node_and_a_retry_elsewhere_is_idempotent() {
    let cluster = ThreeRegions::start().await;
    let session = cluster.eu.open_session("metropolis").await;
    let heartbeat = session_heartbeat(&session, 1, 61_000, "playing");
    let dot = cluster.eu.store_heartbeat(&heartbeat).await;
    let before = resume_point_after(&cluster.us, "metropolis", &dot).await;
    let dot = cluster.us.store_heartbeat(&heartbeat).await;
    let after = resume_point_after(&cluster.eu, "metropolis", &dot).await;
    for field in ["position_ms", "stamp", "session", "event", "alternatives"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    let dot = cluster.ap.store_heartbeat(&session_heartbeat(&session, 2, 62_000, "playing")).await;
    let point = resume_point_after(&cluster.eu, "metropolis", &dot).await;
    assert_eq!((&point["position_ms"], &point["session"]), (&json!(62_000), &session["session"]));
    assert_eq!(point["alternatives"], json!([]));
}

#[tokio::test]
async fn write_stored_in_another_region_is_acked_as_replicated() {
    let cluster = ThreeRegions::start().await;
    let path = "/v1/heartbeats?durability=replicated";
    let heartbeat =
        session_heartbeat(&cluster.eu.open_session("metropolis").await, 1, 61_000, "playing").to_string();
    for round in ["new", "repeated"] {
        let response = cluster.eu.post(path, "text/plain", heartbeat.clone()).await;
        assert_eq!(response.status(), StatusCode::NO_CONTENT, "{round}");
        assert_eq!(response.headers()["playmark-durability"], "replicated", "{round}");
    }
    // At least one of the other nodes has it.
    let ThreeRegions { eu, us, ap, .. } = cluster;
    eu.kill().await;
    let results = [us.position("metropolis").await, ap.position("metropolis").await];
    assert!(results.contains(&Some(61_000)), "{results:?}");
}

#[tokio::test]
async fn retry_without_a_token_gets_the_requested_durability() {
    let cluster = ThreeRegions::start().await;
    for event in ["playing", "paused"] {
        let heartbeat = anonymous_heartbeat(event, 61_000, event);
        let dot = cluster.eu.store_heartbeat(&heartbeat).await;
        for durability in ["synced", "replicated"] {
            let path = format!("/v1/heartbeats?durability={durability}");
            // A busy peer can take longer than the node waits.
            wait_until(async || {
                let response = cluster.eu.post_json(&path, &heartbeat).await;
                assert_eq!(response.headers()["playmark-dot"], dot, "a retry stores nothing");
                response.headers()["playmark-durability"] == durability
            })
            .await;
        }
    }
}

#[tokio::test]
async fn offline_sync_with_replicated_durability_is_stored_in_another_region() {
    let cluster = ThreeRegions::start().await;
    let token = cluster.eu.open_session("metropolis").await["token"].clone();
    let position = json!({"position_ms": 61_000, "event": "playing", "played_ms": 4_000});
    for body in
        [sync_body(&token, "heartbeats", &position), sync_body(&token, "commands", &json!({"watched": true}))]
    {
        let response =
            cluster.eu.post("/v1/sync?durability=replicated", "application/json", body.clone()).await;
        assert_eq!(response.status(), StatusCode::OK, "{body}");
        assert_eq!(response.headers()["playmark-durability"], "replicated", "{body}");
    }
    let ThreeRegions { eu, us, ap, .. } = cluster;
    eu.kill().await;
    let results = [us.resume_point("metropolis").await, ap.resume_point("metropolis").await];
    assert!(
        results.iter().any(|point| point["position_ms"] == 61_000 && point["watched"] == true),
        "{results:?}"
    );
}

#[tokio::test]
async fn region_replicates_its_last_writes_before_it_shuts_down() {
    let cluster = ThreeRegions::start().await;
    let mut dots = Vec::new();
    for number in 0..50_u64 {
        dots.push(cluster.ap.store_position(&format!("film {number}"), 5_000).await);
    }
    let ThreeRegions { eu, us, ap, .. } = cluster;
    ap.stop().await;
    for node in [&eu, &us] {
        for (number, dot) in dots.iter().enumerate() {
            assert_eq!(resume_point_after(node, &format!("film {number}"), dot).await["position_ms"], 5_000);
        }
    }
}

fn sync_body(token: &serde_json::Value, list: &str, fields: &serde_json::Value) -> String {
    let mut item = json!({"token": token, "seq": 1, "elapsed_ms": 1});
    item.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    json!({"profile": "ada", list: [item]}).to_string()
}

//! Batches: an invalid heartbeat is rejected alone, a wrong order rejects the whole batch.

use harness::{Node, TokenSigner, anonymous_heartbeat, claims, parse_problem, session_heartbeat};
use playmark_util::clock::Clock;
use reqwest::StatusCode;
use serde_json::{Value, json};

async fn post_batch(node: &Node, kind: &str, body: String) -> Value {
    let response = node.post("/v1/heartbeats", kind, body).await;
    assert_eq!(response.status(), StatusCode::OK);
    response.json().await.unwrap()
}

#[tokio::test]
async fn batch_rejects_invalid_heartbeats_and_stores_the_rest() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let forged = TokenSigner::other_cluster().sign(&claims("metropolis", Clock::wall()));
    let mut clock_ahead = session_heartbeat(&node.open_session("wild").await, 1, 1_000, "playing");
    clock_ahead["sent_elapsed_ms"] = json!(3_600_000);
    let mut other = session_heartbeat(&node.open_session("mine").await, 1, 1_000, "playing");
    other["content"] = json!("yours");
    let items = [
        (session_heartbeat(&opened, 1, 1_000, "playing"), None),
        (json!({}), Some((422, "invalid"))),
        (json!([1]), Some((422, "invalid"))),
        (anonymous_heartbeat("nosferatu", 5_000, "playing"), None),
        (anonymous_heartbeat("", 5_000, "playing"), Some((422, "invalid"))),
        (session_heartbeat(&json!({ "token": forged }), 1, 9_000, "playing"), Some((401, "invalid-token"))),
        (clock_ahead, Some((401, "invalid-token"))),
        (other, Some((422, "invalid"))),
        (session_heartbeat(&opened, 2, 2_000, "paused"), None),
    ];
    let lines = items.iter().map(|(item, _)| item.to_string()).collect::<Vec<_>>();
    let response = post_batch(&node, "application/json", format!("[{}]", lines.join(","))).await;
    let results = response["results"].as_array().unwrap();
    assert_eq!(results.len(), items.len());
    for (actual, (item, refused)) in results.iter().zip(&items) {
        if let Some(kind) = refused {
            assert_eq!(actual["result"], "refused", "{item}");
            assert_eq!(parse_problem(&actual["problem"]), *kind, "{item}");
        } else {
            assert_eq!(actual["result"], "stored", "{item}: {actual}");
            assert!(actual["dot"].is_string(), "{item}: {actual}");
        }
    }
    assert_eq!(node.position("metropolis").await, Some(2_000));
    assert_eq!(node.position("nosferatu").await, Some(5_000));
    for untouched in ["wild", "mine", "yours"] {
        assert_eq!(node.position(untouched).await, None, "{untouched}");
    }
    assert_eq!(node.status().await["heartbeats_total"], 3);
}

#[tokio::test]
async fn batch_stores_the_last_heartbeat_of_a_session_and_its_completion() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let queue = [
        with_duration(&opened, 1, 98_000, "playing"),
        with_duration(&opened, 2, 100_000, "ended"),
        with_duration(&opened, 3, 91_000, "seeked"),
        with_duration(&opened, 4, 92_000, "playing"),
    ];
    let body = json!(queue).to_string();
    let response = post_batch(&node, "application/json", body.clone()).await;
    let results = response["results"].as_array().unwrap();
    let point = node.resume_point("metropolis").await;
    for actual in results {
        assert_eq!((&actual["result"], &actual["dot"]), (&json!("stored"), &point["dot"]), "{response}");
    }
    assert_eq!((&point["position_ms"], &point["plays"]), (&json!(92_000), &json!(1)));
    let again = post_batch(&node, "application/json", body).await;
    for actual in again["results"].as_array().unwrap() {
        assert_eq!((&actual["result"], &actual["dot"]), (&json!("acknowledged"), &point["dot"]), "{again}");
    }
}

#[tokio::test]
async fn invalid_json_line_does_not_affect_other_lines() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let good = anonymous_heartbeat("metropolis", 1_000, "playing");
    let last = anonymous_heartbeat("metropolis", 2_000, "playing");
    for kind in ["application/x-ndjson", "text/plain"] {
        let mut body = format!("{good}\n{{\"profile\":\n7\n").into_bytes();
        body.extend(b"\"\xff\"\n");
        body.extend(last.to_string().bytes());
        let sent = node.post("/v1/heartbeats", kind, body).await;
        let response: Value = sent.json().await.unwrap();
        let actual: Vec<_> =
            response["results"].as_array().unwrap().iter().map(|item| &item["result"]).collect();
        assert_eq!(actual, ["stored", "refused", "refused", "refused", "stored"], "{kind}");
        for number in 1..=3 {
            assert_eq!(parse_problem(&response["results"][number]["problem"]), (422, "invalid"), "{kind}");
        }
    }
    assert_eq!(node.position("metropolis").await, Some(2_000));
}

#[tokio::test]
async fn samples_of_a_batch_may_have_any_order() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let lines =
        [3, 1, 2].map(|seq| session_heartbeat(&opened, seq, u64::from(seq) * 1_000, "playing").to_string());
    let response = post_batch(&node, "application/x-ndjson", lines.join("\n")).await;
    assert!(response["results"].as_array().unwrap().iter().all(|item| item["result"] != "refused"));
    assert_eq!(node.position("metropolis").await, Some(3_000));
}

#[tokio::test]
async fn repeated_batch_returns_the_same_dots() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let lines =
        (1..=20).map(|seq| session_heartbeat(&opened, seq, u64::from(seq) * 1_000, "playing").to_string());
    let body = lines.collect::<Vec<_>>().join("\n");
    let first = post_batch(&node, "text/plain", body.clone()).await;
    let again = post_batch(&node, "text/plain", body).await;
    assert_eq!(dots(&first), dots(&again));
    assert!(again["results"].as_array().unwrap().iter().all(|item| item["result"] == "acknowledged"));
    assert_eq!(node.resume_point("metropolis").await["dot"], dots(&again)[19]);
}

fn with_duration(opened: &Value, seq: u32, position_ms: u64, event: &str) -> Value {
    let mut heartbeat = session_heartbeat(opened, seq, position_ms, event);
    heartbeat["duration_ms"] = json!(100_000);
    heartbeat
}

fn dots(response: &Value) -> Vec<Value> {
    let dots = response["results"].as_array().unwrap().iter().map(|item| item["dot"].clone());
    dots.collect::<Vec<_>>()
}

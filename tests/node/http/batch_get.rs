//! Reading the resume points of many titles in one request.

use harness::{HttpClient, Node, expect_invalid, expect_problem, session_heartbeat};
use reqwest::Response;
use serde_json::{Value, json};

async fn post_batch_get(node: &HttpClient, body: &Value) -> Response {
    node.post_json("/v1/profiles/ada/resume-points:batchGet", body).await
}

#[tokio::test]
async fn batch_get_equals_single_reads_and_lists_missing_titles() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for (content, position_ms) in [("metropolis", 61_000), ("films/m", 5_000)] {
        node.store_position(content, position_ms).await;
    }
    let body = json!({"contents": ["unseen", "films/m", "metropolis", "films/m", "unseen"]});
    let batch: Value = post_batch_get(&node, &body).await.json().await.unwrap();
    assert_eq!(batch["missing"], json!(["unseen"]));
    let points = batch["resume_points"].as_array().unwrap();
    for (point, content) in points.iter().zip(["films/m", "metropolis"]) {
        let mut single = node.resume_point(content).await;
        for field in ["token", "anchor_ms", "version"] {
            single.as_object_mut().unwrap().remove(field);
        }
        assert_eq!(*point, single);
    }
    assert_eq!(points.len(), 2);
}

#[tokio::test]
async fn batch_get_returns_tokens_on_request() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    let body = json!({"contents": ["metropolis"], "tokens": true});
    let batch: Value = post_batch_get(&node, &body).await.json().await.unwrap();
    node.store_heartbeat(&session_heartbeat(&batch["resume_points"][0], 1, 99_000, "playing")).await;
    assert_eq!(node.position("metropolis").await, Some(99_000));
}

#[tokio::test]
async fn oversized_or_invalid_batch_get_is_rejected() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let at_limit: Vec<_> = (0..100).map(|number| format!("film/{number}")).collect();
    let batch: Value = post_batch_get(&node, &json!({"contents": at_limit})).await.json().await.unwrap();
    assert_eq!(batch["missing"], json!(at_limit));
    let over_limit: Vec<_> = (0..101).map(|number| format!("film/{number}")).collect();
    for (body, field) in [
        (json!({"contents": "metropolis"}), "contents"),
        (json!({"contents": [{}]}), "contents"),
        (json!({"contents": [""]}), "contents"),
        (json!({}), "contents"),
        (json!({"contents": [], "tokens": "yes"}), "tokens"),
    ] {
        let context = body.to_string();
        expect_invalid(post_batch_get(&node, &body).await, field, &context).await;
    }
    expect_problem(post_batch_get(&node, &json!([])).await, 422, "invalid", "a list").await;
    let over_limit = json!({ "contents": over_limit });
    expect_problem(post_batch_get(&node, &over_limit).await, 413, "too-large", "too many").await;
    expect_problem(
        node.get("/v1/profiles/ada/resume-points:batchGet").await,
        405,
        "method-not-allowed",
        "a GET",
    )
    .await;
}

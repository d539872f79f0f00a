//! Invalid fields of heartbeats and queries.

use harness::{Node, anonymous_heartbeat, expect_invalid, title_json};
use playmark_core::playback::{DEVICE_CHARS_MAX, TOKEN_CHARS_MAX};
use reqwest::StatusCode;
use serde_json::{Value, json};

#[tokio::test]
async fn invalid_field_is_named_and_nothing_is_stored() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let no_position = [json!("soon"), json!([5]), json!(true), json!({}), json!(7_258_118_400_001_u64)];
    let mut cases: Vec<_> = no_position.map(|wrong| ("position_ms", wrong)).into();
    for field in ["profile", "content"] {
        cases.extend([json!([]), json!(false), json!({})].map(|wrong| (field, wrong)));
        cases.extend(["", "a\nb", "\u{7f}"].map(|wrong| (field, json!(wrong))));
    }
    cases.extend([
        ("profile", json!("p".repeat(129))),
        ("content", json!("c".repeat(257))),
        ("content", json!("é".repeat(129))),
        ("token", json!("t".repeat(TOKEN_CHARS_MAX + 1))),
        ("token", json!(7)),
    ]);
    for (field, wrong) in cases {
        let mut heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing");
        heartbeat[field] = wrong;
        expect_invalid(node.post_heartbeat(&heartbeat).await, field, &heartbeat.to_string()).await;
    }
    node.assert_no_writes("all of them").await;
}

#[tokio::test]
async fn missing_or_null_required_field_is_named() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for field in ["profile", "content", "position_ms"] {
        let mut heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing");
        heartbeat[field] = Value::Null;
        expect_invalid(node.post_heartbeat(&heartbeat).await, field, &heartbeat.to_string()).await;
        heartbeat.as_object_mut().expect("an object").remove(field);
        expect_invalid(node.post_heartbeat(&heartbeat).await, field, &heartbeat.to_string()).await;
    }
    node.assert_no_writes("all of them").await;
}

#[tokio::test]
async fn session_with_an_invalid_title_is_rejected() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let cases = [
        ("profile", json!("")),
        ("profile", json!("p".repeat(129))),
        ("profile", Value::Null),
        ("content", json!("c".repeat(257))),
        ("content", json!([7])),
        ("content", json!("a\u{0}b")),
    ];
    for (field, wrong) in cases {
        let mut body = title_json("ada", "metropolis");
        body[field] = wrong;
        let response = node.post_json("/v1/sessions", &body).await;
        expect_invalid(response, field, &body.to_string()).await;
    }
}

#[tokio::test]
async fn unknown_fields_and_maximum_values_are_accepted() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let profile = "p".repeat(128);
    let content = "é".repeat(128);
    let mut heartbeat = title_json(&profile, &content);
    let rest = json!({
        "event": "playing", "position_ms": 31_536_000_000_u64, "rate": -1_000, "seq": u32::MAX,
        "played_ms": 4_000.0, "duration_ms": null, "device": "d".repeat(DEVICE_CHARS_MAX),
        "colour": "blue", "position_s": -1, "nested": { "token": [1, { "deep": null }] }, "": 0,
    });
    heartbeat.as_object_mut().expect("an object").extend(rest.as_object().expect("an object").clone());
    assert_eq!(node.post_heartbeat(&heartbeat).await.status(), StatusCode::NO_CONTENT);
    let response = node.get(&harness::resume_point_path(&profile, &content)).await;
    let point: Value = response.json().await.expect("it is JSON");
    assert_eq!(point["position_ms"], 31_536_000_000_u64);
    assert_eq!(point["content"], content);
}

#[tokio::test]
async fn invalid_query_is_rejected_before_anything_is_stored() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing").to_string();
    for query in ["durability=", "durability=forever", "durability=Synced"] {
        let response = node.post(&format!("/v1/heartbeats?{query}"), "text/plain", heartbeat.clone()).await;
        expect_invalid(response, "durability", query).await;
    }
    node.assert_no_writes("a durability that is none").await;
    let zeros = "0".repeat(32);
    for dot in ["", "7", "nonsense:7", &zeros, &format!("{zeros}:"), &format!("{zeros}:-1")] {
        let response = node.get(&format!("/v1/profiles/ada/resume-points/metropolis?after={dot}")).await;
        expect_invalid(response, "after", dot).await;
    }
}

//! Settings and erasure of whole profiles.

use harness::{
    Node, TokenSigner, anonymous_heartbeat, claims, expect_invalid, expect_problem, session_heartbeat,
    title_path,
};
use playmark_core::playback::Claims;
use playmark_util::clock::Clock;
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};

const SETTINGS: &str = "/v1/profiles/ada/settings";

async fn settings(node: &Node) -> Value {
    node.get_json(SETTINGS).await
}

async fn put_settings(node: &Node, body: Value) -> Response {
    let response = node.put(SETTINGS, &body).await;
    assert_eq!(response.status(), StatusCode::OK, "{body}");
    assert_eq!(response.headers()["playmark-durability"], "synced");
    assert!(response.headers().contains_key("playmark-dot"));
    response
}

async fn erase(node: &Node) -> String {
    let response = node.delete("/v1/profiles/ada").await;
    assert_eq!(response.status(), StatusCode::ACCEPTED);
    assert_eq!(response.headers()["playmark-durability"], "synced");
    let erased: Value = response.json().await.unwrap();
    erased["erasure"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn settings_default_to_those_of_the_node() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let defaults = json!({
        "profile": "ada", "recording": true, "completed_percent": 95, "overrides": [],
    });
    assert_eq!(settings(&node).await, defaults);
    let response = put_settings(&node, json!({ "recording": true, "completed_percent": 80 })).await;
    let expected = json!({
        "profile": "ada", "recording": true, "completed_percent": 80,
        "overrides": ["completed_percent"],
    });
    assert_eq!(response.json::<Value>().await.unwrap(), expected);
    assert_eq!(settings(&node).await, expected);
    put_settings(&node, json!({"recording": true})).await;
    assert_eq!(settings(&node).await, defaults, "omitted settings are those of the node again");
}

#[tokio::test]
async fn changed_threshold_applies_to_later_reports() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut heartbeat = anonymous_heartbeat("metropolis", 850_000, "playing");
    heartbeat["duration_ms"] = json!(1_000_000);
    for (settings, completed) in
        [(json!({"recording": true}), false), (json!({ "recording": true, "completed_percent": 80 }), true)]
    {
        put_settings(&node, settings).await;
        heartbeat["position_ms"] = json!(850_000 + u64::from(completed));
        node.store_heartbeat(&heartbeat).await;
        assert_eq!(node.resume_point("metropolis").await["completed"], completed);
    }
    put_settings(&node, json!({"recording": true})).await;
    assert_eq!(node.resume_point("metropolis").await["completed"], true, "stored ends stay");
}

#[tokio::test]
async fn paused_recording_acknowledges_heartbeats_without_storing_them() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 61_000, "playing")).await;
    put_settings(&node, json!({ "recording": false })).await;
    for (seq, event) in [(2, "playing"), (3, "ended")] {
        let response = node.post_heartbeat(&session_heartbeat(&opened, seq, 3_600_000, event)).await;
        assert_eq!(response.status(), StatusCode::NO_CONTENT, "{event}");
        assert!(!response.headers().contains_key("playmark-dot"), "{event}: the node has stored nothing");
    }
    assert_eq!(
        node.post_heartbeat(&anonymous_heartbeat("metropolis", 90_000, "playing")).await.status(),
        StatusCode::NO_CONTENT
    );
    let point = node.resume_point("metropolis").await;
    assert_eq!((&point["position_ms"], &point["plays"]), (&json!(61_000), &json!(0)));
    // Commands are stored even if recording is paused.
    let marked = node.put(&title_path("watched", "ada", "metropolis"), &json!({ "watched": true })).await;
    assert_eq!(marked.status(), StatusCode::NO_CONTENT);
    assert_eq!(node.resume_point("metropolis").await["watched"], true);
    put_settings(&node, json!({ "recording": true })).await;
    node.store_heartbeat(&session_heartbeat(&opened, 4, 62_000, "playing")).await;
    assert_eq!(node.position("metropolis").await, Some(62_000));
}

#[tokio::test]
async fn out_of_range_settings_are_rejected() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let cases = [
        (json!({ "completed_percent": 90 }), "recording"),
        (json!({ "recording": "off" }), "recording"),
        (json!({ "recording": true, "completed_percent": 0 }), "completed_percent"),
        (json!({ "recording": true, "completed_percent": 101 }), "completed_percent"),
    ];
    for (body, field) in cases {
        let refused = node.put(SETTINGS, &body).await;
        expect_invalid(refused, field, &body.to_string()).await;
    }
    node.assert_no_writes("all of them").await;
}

#[tokio::test]
async fn erased_profile_keeps_only_its_settings() {
    let (home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 61_000, "playing")).await;
    node.put(&title_path("watched", "ada", "nosferatu"), &json!({ "watched": true })).await;
    put_settings(&node, json!({ "recording": true, "completed_percent": 80 })).await;
    // A position one hour ahead of the node's clock, above the profile's tombstone.
    let hour_ms = 3_600_000;
    let base = claims("the golem", Clock::wall());
    let claims_ahead =
        Claims { anchor: base.anchor.plus_ms(hour_ms), expires: base.expires.plus_ms(hour_ms), ..base };
    let ahead = json!({ "token": TokenSigner::from_home(home.path()).sign(&claims_ahead) });
    node.store_heartbeat(&session_heartbeat(&ahead, 1, 61_000, "playing")).await;
    let mut eves_heartbeat = anonymous_heartbeat("metropolis", 77_000, "playing");
    eves_heartbeat["profile"] = json!("eve");
    node.store_heartbeat(&eves_heartbeat).await;

    let erasure = erase(&node).await;
    for content in ["metropolis", "nosferatu", "the golem"] {
        let erased = node.expect_no_position(content).await;
        assert_eq!((&erased["watched"], &erased["plays"]), (&json!(false), &json!(0)), "{content}");
    }
    let history = node.get_json("/v1/profiles/ada/history").await;
    assert_eq!(history["titles"], json!([]));
    assert_eq!(settings(&node).await["completed_percent"], 80);
    for (token, seq) in [(&opened, 2), (&ahead, 2)] {
        expect_problem(
            node.post_heartbeat(&session_heartbeat(token, seq, 62_000, "playing")).await,
            410,
            "erased",
            "from before",
        )
        .await;
    }
    let other_profile = node.get_json(&title_path("resume-points", "eve", "metropolis")).await;
    assert_eq!(other_profile["position_ms"], 77_000);
    let erasure_status = node.get_json(&format!("/v1/erasures/{erasure}")).await;
    assert_eq!(erasure_status["complete"], true, "{erasure_status}");

    node.store_in_new_session("metropolis", 5_000, "playing").await;
    assert_eq!(node.position("metropolis").await, Some(5_000));
    assert_ne!(erase(&node).await, erasure);
    node.expect_no_position("metropolis").await;
}

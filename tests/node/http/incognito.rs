//! Incognito sessions, of which the node stores nothing.

use harness::{Node, TokenSigner, claims, expect_invalid, session_heartbeat};
use playmark_core::playback::{Claims, RENEW_BEHIND_MS};
use playmark_util::clock::Clock;
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};

async fn open(node: &Node, incognito: &Value) -> Response {
    let body = json!({ "profile": "ada", "content": "metropolis", "incognito": incognito });
    node.post_json("/v1/sessions", &body).await
}

#[tokio::test]
async fn incognito_heartbeats_are_acknowledged_but_not_stored() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened: Value = open(&node, &json!(true)).await.json().await.unwrap();
    let events = ["playing", "paused", "seeked", "restarted", "ended", "stopped"];
    let heartbeats: Vec<_> =
        (1..).zip(events).map(|(seq, event)| session_heartbeat(&opened, seq, 3_600_000, event)).collect();
    for heartbeat in &heartbeats {
        let response = node.post_heartbeat(heartbeat).await;
        assert_eq!(response.status(), StatusCode::NO_CONTENT, "{heartbeat}");
        assert!(!response.headers().contains_key("playmark-dot"), "the node has stored nothing");
    }
    let reply: Value = node.post_heartbeat(&json!(heartbeats)).await.json().await.unwrap();
    let acknowledged = vec![json!({ "result": "acknowledged" }); heartbeats.len()];
    assert_eq!(reply["results"], json!(acknowledged));
    let unplayed = node.expect_no_position("metropolis").await;
    assert_eq!((&unplayed["watched"], &unplayed["plays"]), (&json!(false), &json!(0)));
    assert!(node.is_empty().await, "nothing was ever written");
}

#[tokio::test]
async fn incognito_session_starts_at_the_resume_point_without_moving_it() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_in_new_session("metropolis", 61_000, "playing").await;
    let tag = node.get_resume_point("metropolis").await.headers()["etag"].clone();
    let opened: Value = open(&node, &json!(true)).await.json().await.unwrap();
    assert_eq!(opened["resume"]["position_ms"], 61_000);
    let later = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&later, 1, 62_000, "playing")).await;
    let response = node.post_heartbeat(&session_heartbeat(&opened, 1, 99_000, "playing")).await;
    assert_eq!(response.status(), StatusCode::NO_CONTENT, "an incognito session cannot be superseded");
    assert_eq!(node.position("metropolis").await, Some(62_000));
    assert_ne!(node.get_resume_point("metropolis").await.headers()["etag"], tag);
}

#[tokio::test]
async fn renewed_token_stays_incognito() {
    let (home, node) = Node::start_in_temp_dir().await;
    let public = claims("metropolis", Clock::wall().minus_ms(RENEW_BEHIND_MS + 60_000));
    let old_claims = Claims { incognito: true, ..public };
    let token = json!({ "token": TokenSigner::from_home(home.path()).sign(&old_claims) });
    let reply: Value =
        node.post_heartbeat(&session_heartbeat(&token, 1, 1_000, "playing")).await.json().await.unwrap();
    let reply = &reply["results"][0];
    assert_eq!(reply["result"], "acknowledged");
    let response = node.post_heartbeat(&session_heartbeat(reply, 2, 3_600_000, "ended")).await;
    assert_eq!(response.status(), StatusCode::NO_CONTENT);
    assert!(node.is_empty().await);
}

#[tokio::test]
async fn incognito_must_be_a_boolean() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for bad in [json!("yes"), json!(1)] {
        expect_invalid(open(&node, &bad).await, "incognito", &bad.to_string()).await;
    }
    for value in [json!(false), json!(null)] {
        let opened: Value = open(&node, &value).await.json().await.unwrap();
        node.store_heartbeat(&session_heartbeat(&opened, 1, 61_000, "playing")).await;
        assert_eq!(node.position("metropolis").await, Some(61_000));
    }
}

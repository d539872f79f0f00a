//! Headers and fields that accompany a response: tags, dots, durability and tokens.

use harness::{HttpClient, Node, resume_point_path, session_heartbeat};
use reqwest::{StatusCode, header};
use serde_json::{Value, json};

const RESUME_POINT: &str = "/v1/profiles/ada/resume-points/metropolis";

#[tokio::test]
async fn token_of_a_resume_point_authorizes_heartbeats() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let unplayed = node.expect_no_position("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&unplayed, 1, 61_000, "playing")).await;
    let point = node.resume_point("metropolis").await;
    // A session that has read a position is ordered after it.
    node.store_heartbeat(&session_heartbeat(&point, 1, 99_000, "playing")).await;
    assert_eq!(node.position("metropolis").await, Some(99_000));
}

#[tokio::test]
async fn title_without_a_position_has_a_resume_point_with_an_etag() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let response = node.get_resume_point("metropolis").await;
    assert_eq!(response.status(), StatusCode::OK);
    let tag = response.headers()[header::ETAG].to_str().unwrap().to_owned();
    let mut point: Value = response.json().await.unwrap();
    let fields = point.as_object_mut().unwrap();
    let token = fields.remove("token");
    let anchor_ms = fields.remove("anchor_ms");
    // Clients tell by the zeros that the node knows nothing of the title.
    assert_eq!(fields.remove("version"), Some(json!("0".repeat(44))));
    assert!(token.is_some_and(|token| token.is_string()) && anchor_ms.is_some_and(|ms| ms.is_u64()));
    let expected = json!({
        "profile": "ada", "content": "metropolis", "position_ms": null, "resume_position_ms": 0,
        "completed": false, "watched": false, "plays": 0, "dismissed": false, "alternatives": [],
    });
    assert_eq!(point, expected);

    let not_modified = node.get_with_header(RESUME_POINT, "If-None-Match", &tag).await;
    assert_eq!(not_modified.status(), StatusCode::NOT_MODIFIED);
    assert_eq!(not_modified.headers()[header::ETAG], tag.as_str());
    node.store_position("metropolis", 61_000).await;
    let played = node.get_with_header(RESUME_POINT, "If-None-Match", &tag).await;
    assert_eq!(played.status(), StatusCode::OK);
    assert_eq!(played.json::<Value>().await.unwrap()["position_ms"], 61_000);
}

#[tokio::test]
async fn late_and_repeated_heartbeats_change_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let mut dots = Vec::new();
    for seq in [11, 10, 11, 9, 11] {
        dots.push(
            node.store_heartbeat(&session_heartbeat(&opened, seq, u64::from(seq) * 10_000, "playing")).await,
        );
    }
    assert!(dots.iter().all(|dot| *dot == dots[0]), "the first write is still current: {dots:?}");
    assert_eq!(node.position("metropolis").await, Some(110_000));
}

#[tokio::test]
async fn acknowledgement_has_its_durability_and_the_heartbeat_interval() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let cases = [
        ("playing", "", "process"),
        ("restarted", "", "process"),
        ("paused", "", "synced"),
        ("seeked", "", "synced"),
        ("stopped", "", "synced"),
        ("ended", "", "synced"),
        ("paused", "?durability=process", "synced"),
        ("playing", "?durability=process", "process"),
        ("playing", "?durability=synced", "synced"),
        // There is no peer to replicate to.
        ("playing", "?durability=replicated", "synced"),
    ];
    for (seq, (event, query, durability)) in (1..).zip(cases) {
        let heartbeat = session_heartbeat(&opened, seq, 61_000, event);
        for body in [heartbeat.to_string(), format!("[{heartbeat}]")] {
            let response = node.post(&format!("/v1/heartbeats{query}"), "text/plain", body).await;
            assert!(response.status().is_success(), "{event} {query}");
            assert_eq!(response.headers()["playmark-durability"], durability, "{event} {query}");
            let interval_ms = response.headers()["playmark-heartbeat-interval-ms"].to_str().unwrap();
            assert!(interval_ms.parse::<u64>().is_ok_and(|ms| ms >= 1_000), "{event} {query}: {interval_ms}");
        }
    }
    let heartbeats =
        [session_heartbeat(&opened, 20, 1, "paused"), session_heartbeat(&opened, 21, 2, "playing")];
    let response = node.post_heartbeat(&json!(heartbeats)).await;
    assert_eq!(
        response.headers()["playmark-durability"],
        "synced",
        "a request is as safe as its safest heartbeat"
    );
}

#[tokio::test]
async fn read_waits_for_the_requested_write_or_is_marked_as_stale() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let dot = node.store_position("metropolis", 61_000).await;
    let (status, point) = read_after(&node, "metropolis", &dot).await;
    assert_eq!((status, &point["stale"]), (200, &Value::Null), "{point}");
    assert_eq!(point["dot"], dot);

    let unknown_dot = format!("{}:1", "5".repeat(32));
    let (played, unplayed) = tokio::join!(
        read_after(&node, "metropolis", &unknown_dot),
        read_after(&node, "nosferatu", &unknown_dot)
    );
    assert_eq!((played.0, &played.1["stale"], &played.1["dot"]), (200, &json!(true), &json!(dot)));
    assert_eq!(
        (unplayed.0, &unplayed.1["stale"], &unplayed.1["position_ms"]),
        (200, &json!(true), &json!(null))
    );
}

#[tokio::test]
async fn new_session_resumes_where_the_last_one_stopped() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let first = node.open_session("metropolis").await;
    assert_eq!(first["resume"], Value::Null);
    assert_eq!(first["heartbeat_interval_ms"], 1_000);
    let lifetime_ms =
        first["expires_ms"].as_u64().zip(first["anchor_ms"].as_u64()).map(|(to, from)| to - from);
    assert_eq!(lifetime_ms, Some(86_400_000));
    node.store_heartbeat(&session_heartbeat(&first, 1, 610_000, "playing")).await;

    let second = node.open_session("metropolis").await;
    assert_ne!(second["session"], first["session"]);
    assert_eq!(second["resume"]["position_ms"], 610_000);
    assert_eq!(second["resume"]["device"], "TV");
    node.store_heartbeat(&session_heartbeat(&second, 1, 500_000, "playing")).await;
    let point = node.resume_point("metropolis").await;
    assert_eq!(point["position_ms"], 500_000, "the later activity wins, backwards too");
    assert_eq!(point["alternatives"][0]["session"], first["session"]);
}

async fn read_after(node: &HttpClient, content: &str, dot: &str) -> (u16, Value) {
    let response = node.get(&format!("{}?after={dot}", resume_point_path("ada", content))).await;
    (response.status().as_u16(), response.json::<Value>().await.unwrap())
}

//! Ids with slashes, spaces and non-Latin scripts, in bodies and paths.

use harness::{Node, expect_invalid, expect_problem, resume_point_path, title_json};
use reqwest::StatusCode;
use serde_json::Value;

async fn store_position(node: &Node, profile: &str, content: &str, position_ms: u64) {
    let mut heartbeat = title_json(profile, content);
    heartbeat["event"] = "playing".into();
    heartbeat["position_ms"] = position_ms.into();
    assert_eq!(node.post_heartbeat(&heartbeat).await.status(), StatusCode::NO_CONTENT, "{profile}/{content}");
}

#[tokio::test]
async fn every_id_has_its_own_encoded_path() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let titles = [
        ("ada", "films/1927/metropolis"),
        ("ada", "films/1927"),
        ("ada", "films/1927/"),
        ("ada", "/films"),
        ("ada", "films//1927"),
        ("ada", "films%2F1927"),
        ("ada", "50% off? #1 & more; a+b=c"),
        ("ada", "50%25 off"),
        ("ada", "ein Фильм 映画 🎬"),
        ("ada", "."),
        ("ada", "a/../b"),
        ("ada/films", "1927"),
        ("häuser/küche", "\"quoted\" \\ <b>"),
    ];
    for (number, (profile, content)) in (1..).zip(titles) {
        store_position(&node, profile, content, number * 1_000).await;
    }
    for (number, (profile, content)) in (1_u64..).zip(titles) {
        let response = node.get_raw(&resume_point_path(profile, content)).await;
        assert_eq!(response["position_ms"], number * 1_000, "{profile} {content}: {response}");
        assert_eq!((&response["profile"], &response["content"]), (&profile.into(), &content.into()));
    }
}

#[tokio::test]
async fn slashes_of_a_content_id_need_no_encoding() {
    let (_home, node) = Node::start_in_temp_dir().await;
    store_position(&node, "ada", "films/1927/metropolis", 61_000).await;
    let response = node.get("/v1/profiles/ada/resume-points/films/1927/metropolis").await;
    assert_eq!(response.json::<Value>().await.unwrap()["position_ms"], 61_000);
}

#[tokio::test]
async fn path_with_an_invalid_id_is_rejected() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let long = [("c".repeat(257), "content"), ("p".repeat(129), "profile")];
    for (id, field) in &long {
        let path = if *field == "content" {
            resume_point_path("ada", id)
        } else {
            resume_point_path(id, "metropolis")
        };
        expect_invalid(node.get(&path).await, field, &path).await;
    }
    for path in ["/v1/profiles/ada/resume-points/%FF", "/v1/profiles/ada/resume-points/a%00b"] {
        expect_problem(node.get(path).await, 422, "invalid", path).await;
    }
    let longest = node.expect_no_position(&"c".repeat(256)).await;
    assert!(longest["token"].is_string() && longest["anchor_ms"].is_u64(), "{longest}");
}

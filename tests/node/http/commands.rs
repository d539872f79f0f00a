//! Commands of viewers: watched, dismissed, and set a position.

use harness::{HttpClient, Node, expect_invalid, expect_problem, session_heartbeat, title_path};
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};

const FILM: &str = "metropolis";

async fn put(node: &Node, command: &str, body: &Value) -> Response {
    node.put(&title_path(command, "ada", FILM), body).await
}

/// Sends a command whose response has no body, and returns its dot.
async fn send_command(node: &Node, command: &str, body: &Value) -> String {
    let response = put(node, command, body).await;
    assert_eq!(response.status(), StatusCode::NO_CONTENT, "{command} {body}");
    assert_eq!(
        response.headers()["playmark-durability"],
        "synced",
        "no later request would replace a lost command"
    );
    response.headers()["playmark-dot"].to_str().unwrap().to_owned()
}

async fn play_to_end(node: &Node) -> Value {
    let opened = node.open_session(FILM).await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 3_600_000, "ended")).await;
    opened
}

#[tokio::test]
async fn title_can_be_marked_as_watched_without_being_played() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let unplayed = node.expect_no_position(FILM).await;
    assert_eq!((&unplayed["watched"], &unplayed["plays"]), (&json!(false), &json!(0)));
    for watched in [true, false, true, true] {
        send_command(&node, "watched", &json!({ "watched": watched })).await;
        let marked = node.expect_no_position(FILM).await;
        assert_eq!((&marked["watched"], &marked["plays"]), (&json!(watched), &json!(0)));
    }
    node.store_in_new_session(FILM, 30_000, "playing").await;
    let point = node.resume_point(FILM).await;
    assert_eq!((&point["watched"], &point["position_ms"]), (&json!(true), &json!(30_000)), "{point}");
}

#[tokio::test]
async fn completion_counts_once_and_a_later_command_overrides_it() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = play_to_end(&node).await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 3_600_000, "ended")).await;
    assert_eq!(watched_and_plays(&node).await, (Some(true), Some(1)));
    send_command(&node, "watched", &json!({ "watched": false })).await;
    assert_eq!(watched_and_plays(&node).await, (Some(false), Some(1)));
    node.store_heartbeat(&session_heartbeat(&opened, 2, 3_600_000, "ended")).await;
    assert_eq!(
        watched_and_plays(&node).await,
        (Some(false), Some(1)),
        "its session was open when the title was unmarked"
    );
    play_to_end(&node).await;
    assert_eq!(watched_and_plays(&node).await, (Some(true), Some(2)));
}

#[tokio::test]
async fn title_stays_dismissed_until_it_is_played_again() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session(FILM).await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 61_000, "playing")).await;
    assert_eq!(node.resume_point(FILM).await["dismissed"], false);
    send_command(&node, "dismissed", &json!({"dismissed": true})).await;
    let point = node.resume_point(FILM).await;
    assert_eq!((&point["dismissed"], &point["position_ms"]), (&json!(true), &json!(61_000)));
    node.store_heartbeat(&session_heartbeat(&opened, 1, 61_000, "playing")).await;
    assert_eq!(node.resume_point(FILM).await["dismissed"], true, "a retry is no play");
    node.store_in_new_session(FILM, 64_000, "stopped").await;
    assert_eq!(node.resume_point(FILM).await["dismissed"], true, "the player has only run on");
    node.store_in_new_session(FILM, 91_000, "playing").await;
    assert_eq!(node.resume_point(FILM).await["dismissed"], false);
}

#[tokio::test]
async fn position_set_by_command_wins_and_keeps_the_previous_one() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session(FILM).await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 610_000, "playing")).await;
    let body = json!({ "position_ms": 50_000, "duration_ms": 3_600_000, "device": "remote" });
    let response = put(&node, "resume-points", &body).await;
    assert_eq!(response.status(), StatusCode::NO_CONTENT);
    let dot = response.headers()["playmark-dot"].clone();
    let set = node.resume_point(FILM).await;
    assert_eq!((&set["position_ms"], &set["device"]), (&json!(50_000), &json!("remote")), "{set}");
    assert_eq!((set["dot"].as_str(), &set["event"]), (dot.to_str().ok(), &json!("seeked")));
    assert_eq!(set["alternatives"][0]["session"], opened["session"]);
    // The next heartbeat is newer.
    node.store_in_new_session(FILM, 950_000, "playing").await;
    assert_eq!(node.position(FILM).await, Some(950_000));
}

#[tokio::test]
async fn setting_a_position_is_idempotent_only_with_a_session_id() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let path = title_path("resume-points", "ada", FILM);
    let with_session = json!({ "position_ms": 50_000, "session": "import of Tuesday" });
    let without_session = json!({ "position_ms": 50_000 });
    let first = node.put(&path, &with_session).await;
    let dot = first.headers()["playmark-dot"].clone();
    node.store_in_new_session(FILM, 610_000, "playing").await;
    let repeated = node.put(&path, &with_session).await;
    assert_eq!((repeated.status(), &repeated.headers()["playmark-dot"]), (StatusCode::NO_CONTENT, &dot));
    assert_eq!(node.position(FILM).await, Some(610_000));
    assert_eq!(put(&node, "resume-points", &without_session).await.status(), StatusCode::NO_CONTENT);
    assert_eq!(node.position(FILM).await, Some(50_000));
}

#[tokio::test]
async fn invalid_command_is_rejected_and_writes_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let cases = [
        ("watched", json!({}), "watched"),
        ("watched", json!({ "watched": "yes" }), "watched"),
        ("dismissed", json!({}), "dismissed"),
        ("resume-points", json!({}), "position_ms"),
        ("resume-points", json!({ "position_ms": "soon" }), "position_ms"),
        ("resume-points", json!({ "position_ms": 1, "session": "" }), "session"),
        ("resume-points", json!({ "position_ms": 1, "session": [7] }), "session"),
    ];
    for (command, body, field) in cases {
        let context = format!("{command} {body}");
        expect_invalid(put(&node, command, &body).await, field, &context).await;
    }
    for command in ["watched", "dismissed", "resume-points"] {
        expect_problem(put(&node, command, &json!([1])).await, 422, "invalid", command).await;
        let path = format!("{}?durability=forever", title_path(command, "ada", FILM));
        let body = json!({ "watched": true, "position_ms": 1 });
        expect_invalid(node.put(&path, &body).await, "durability", command).await;
        let long = title_path(command, "ada", &"c".repeat(257));
        expect_invalid(node.put(&long, &body).await, "content", command).await;
    }
    node.assert_no_writes("all of them").await;
}

async fn watched_and_plays(node: &HttpClient) -> (Option<bool>, Option<u64>) {
    let point = node.resume_point(FILM).await;
    (point["watched"].as_bool(), point["plays"].as_u64())
}

//! Which heartbeats a node defers, and what its other requests see of them.

use harness::{Node, ServeCommand, anonymous_heartbeat, title_path, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Player, START_MS, committed_position, is_deferred, log_files, start_node};

#[tokio::test]
#[ignore = "slow"]
async fn heartbeat_is_written_when_it_fills_the_window_or_the_player_falls_silent() {
    let (_home, serve, node) = start_node().await;
    let mut silent = Player::start(&node, "silent").await;
    let mut playing = Player::start(&node, "playing").await;
    let last_ms = silent.defer(&node).await;
    for _ in 0..9 {
        playing.defer(&node).await;
    }
    assert_eq!(committed_position(&node, "playing").await, Some(START_MS));
    let filled_ms = playing.defer(&node).await;
    wait_until(async || committed_position(&node, "playing").await == Some(filled_ms)).await;
    assert_eq!(committed_position(&node, "silent").await, Some(START_MS));
    assert!(!log_files(&serve).is_empty());

    wait_until(async || committed_position(&node, "silent").await == Some(last_ms)).await;
    wait_until(async || log_files(&serve).is_empty()).await;
}

#[tokio::test]
async fn pauses_and_requests_for_more_durability_are_written_at_once() {
    let (_home, _, node) = start_node().await;
    let mut player = Player::start(&node, "film").await;
    let synced = node.post_json("/v1/heartbeats?durability=synced", &player.advance("playing")).await;
    assert!(!is_deferred(&synced));

    let playing = player.advance("playing");
    let response =
        node.post_json("/v1/heartbeats", &json!([playing, playing, player.advance("paused")])).await;
    assert_eq!(response.headers()["playmark-durability"], "process");
    let results = response.json::<Value>().await.unwrap()["results"].take();
    assert_eq!(results[0], json!({ "result": "stored" }));
    assert_eq!(results[1], json!({ "result": "acknowledged" }));
    assert!(results[2]["dot"].is_string(), "{results}");
    assert_eq!(committed_position(&node, "film").await, Some(player.position_ms));
    assert_eq!(node.position("film").await, Some(player.position_ms));
}

#[tokio::test]
async fn every_request_for_a_profile_first_promotes_its_heartbeats() {
    let (_home, _, node) = start_node().await;
    let mut player = Player::start(&node, "film").await;
    let requests = [
        "read",
        "list",
        "export",
        "session",
        "sync",
        "command",
        "erasure",
        "stop",
        "heartbeat without an event time",
    ];
    for request in requests {
        let before_ms = player.position_ms;
        let position_ms = player.defer(&node).await;
        assert_eq!(committed_position(&node, "film").await, Some(before_ms), "{request}");
        let response = match request {
            "read" => node.get_resume_point("film").await,
            "list" => node.get("/v1/profiles/ada/continue-watching").await,
            "export" => node.get("/v1/profiles/ada/export").await,
            "session" => node.post_json("/v1/sessions", &json!({ "profile": "ada", "content": "a" })).await,
            "sync" => node.post_json("/v1/sync", &json!({ "profile": "ada" })).await,
            "command" => node.put(&title_path("watched", "ada", "b"), &json!({ "watched": true })).await,
            "erasure" => node.delete(&title_path("titles", "ada", "c")).await,
            "stop" => {
                let mut stopped = player.heartbeat("stopped");
                stopped["position_ms"] = json!(0);
                node.post_heartbeat(&stopped).await
            }
            _ => node.post_heartbeat(&anonymous_heartbeat("d", START_MS, "playing")).await,
        };
        assert!(response.status().is_success(), "{request}: {}", response.status());
        assert_eq!(committed_position(&node, "film").await, Some(position_ms), "{request}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn window_opens_under_load_and_closes_after_it() {
    // One profile supplies all the load, which exceeds a viewer's write limit.
    let (_home, node) = Node::start_with_config("limits.subject_requests_per_s = 0").await;
    let mut player = Player::start(&node, "film").await;
    assert!(!is_deferred(&node.post_heartbeat(&player.advance("playing")).await));
    // Heartbeats that write nothing are a load that a busy machine can also accept.
    let batch =
        json!(vec![json!({ "profile": "bob", "content": "film", "position_ms": 0, "played_ms": 0 }); 500]);
    wait_until(async || {
        assert!(node.post_json("/v1/heartbeats", &batch).await.status().is_success());
        node.status_view().await.deferral_window_ms >= 2_000
    })
    .await;
    wait_until(async || node.status_view().await.deferral_window_ms == 0).await;
}

#[tokio::test]
async fn setting_fixes_the_window_which_the_status_and_a_metric_show() {
    for seconds in [0, 4] {
        let (_home, node) = Node::start_with_config(&format!("playback.deferral_window_s = {seconds}")).await;
        assert_eq!(node.status_view().await.deferral_window_ms, seconds * 1_000);
        let line = format!("\nplaymark_deferral_window_seconds {seconds}\n");
        assert!(node.get_text("/metrics").await.contains(&line));
        let mut player = Player::start(&node, "film").await;
        assert_eq!(is_deferred(&node.post_heartbeat(&player.advance("playing")).await), seconds > 0);
    }
}

#[tokio::test]
async fn heartbeats_that_the_table_cannot_hold_are_written_at_once() {
    let home = TempDir::new().unwrap();
    // A shard then has 8 kB, and a profile is in one shard.
    let node =
        ServeCommand::with_config(home.path(), "memory_mb = 256").with_deferral_window_s(10).start().await;
    let mut players = Vec::new();
    for number in 0..20 {
        players.push(Player::start(&node, &format!("film {number}")).await);
    }
    let mut deferred = 0;
    for player in &mut players {
        deferred += usize::from(is_deferred(&node.post_heartbeat(&player.advance("playing")).await));
    }
    assert!((5..15).contains(&deferred), "{deferred}");
    for number in 0..20 {
        assert_eq!(node.position(&format!("film {number}")).await, Some(START_MS + 1_000));
    }
}

//! `?explain`: why a resume point was chosen.

use harness::{Node, anonymous_heartbeat, expect_invalid, resume_point_path, session_heartbeat};
use serde_json::{Value, json};

#[tokio::test]
async fn explain_adds_a_verdict_for_every_session() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let first = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&first, 1, 610_000, "playing")).await;
    let second = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&second, 1, 500_000, "playing")).await;
    let third = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&third, 1, 50_000, "playing")).await;

    let response = node.get(&format!("{}?explain=true", resume_point_path("ada", "metropolis"))).await;
    let mut explained: Value = response.json().await.unwrap();
    let explanation = explained["explanation"].take();
    let sessions = explanation["sessions"].as_array().unwrap().iter();
    let verdicts: Vec<_> =
        sessions.map(|session| (session["session"].clone(), session["verdict"].clone())).collect();
    let expected = [(&second, "won"), (&third, "start"), (&first, "earlier")];
    assert_eq!(verdicts, expected.map(|(opened, verdict)| (opened["session"].clone(), json!(verdict))));
    assert_eq!(explanation["row"], "shown");
    assert_eq!(explanation["sessions"][0]["position"]["position_ms"], 500_000);

    let plain = node.resume_point("metropolis").await;
    for field in ["position_ms", "session", "stamp", "dot", "alternatives"] {
        assert_eq!(explained[field], plain[field], "{field}");
    }
    assert_eq!(plain["explanation"], Value::Null);
}

#[tokio::test]
async fn explain_works_without_a_position() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let path = format!("{}?explain=true", resume_point_path("ada", "metropolis"));
    let unplayed = node.get_json(&path).await;
    assert_eq!(unplayed["explanation"]["sessions"], json!([]), "{unplayed}");
    node.store_position("metropolis", 61_000).await;
    let path = format!("{}?explain=please", resume_point_path("ada", "metropolis"));
    expect_invalid(node.get(&path).await, "explain", "please").await;
}

#[tokio::test]
async fn own_start_of_a_short_title_is_no_advertisement() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for (position_ms, duration_ms, expected) in [
        (20_000, 420_000, &["won"][..]),
        (120_000, 420_000, &["won"]),
        (10_000, 420_000, &["won", "start"]),
        (15_000, 30_000, &["won", "advertisement"]),
    ] {
        let mut heartbeat = anonymous_heartbeat("cartoon", position_ms, "playing");
        heartbeat["duration_ms"] = json!(duration_ms);
        node.post_heartbeat(&heartbeat).await;
        let point = node.get_profile_path("resume-points/cartoon?explain=true").await;
        let sessions = point["explanation"]["sessions"].as_array().unwrap();
        let verdicts: Vec<_> = sessions.iter().map(|session| session["verdict"].clone()).collect();
        assert_eq!(verdicts, expected, "{position_ms}");
    }
}

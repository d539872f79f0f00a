//! What real players send, and what viewers expect then.

use harness::{HttpClient, Node, anonymous_heartbeat, title_path};
use reqwest::StatusCode;
use serde_json::{Value, json};

fn report(fields: &Value) -> Value {
    let mut report = json!({"profile": "ada", "content": "metropolis"});
    report.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    report
}

#[tokio::test]
async fn title_and_position_are_enough() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let response = node.post_heartbeat(&report(&json!({"position_ms": 1_200_000.4}))).await;
    assert_eq!(response.status(), StatusCode::NO_CONTENT);
    assert!(!response.headers().contains_key("playmark-ignored"));
    assert_eq!(node.position("metropolis").await, Some(1_200_000));
}

#[tokio::test]
async fn position_that_does_not_count_names_the_missing_field() {
    let (_home, node) = Node::start_in_temp_dir().await;
    // Without another position, the title resumes at its start.
    let first = node.post_heartbeat(&report(&json!({"position_ms": 20_000}))).await;
    assert_eq!(first.status(), StatusCode::NO_CONTENT);
    node.post_heartbeat(&report(&json!({"position_ms": 600_000}))).await;

    for (event, position_ms) in [("seeked", 20_000), ("playing", 22_000), ("paused", 25_000)] {
        let response =
            node.post_heartbeat(&report(&json!({"event": event, "position_ms": position_ms}))).await;
        assert_eq!(response.status(), StatusCode::OK, "{event}");
        let body: Value = response.json().await.unwrap();
        let reason = body["results"][0]["ignored"]["position_ms"].as_str().unwrap_or_default();
        assert!(reason.contains("does not count") && reason.contains("`deliberate`"), "{event}: {body}");
    }
    assert_eq!(node.position("metropolis").await, Some(600_000));

    // A player that knows the field needs no advice.
    for (deliberate, resume_ms) in [(false, 600_000), (true, 30_000)] {
        let seek = json!({"event": "seeked", "position_ms": 30_000, "deliberate": deliberate});
        assert_eq!(node.post_heartbeat(&report(&seek)).await.status(), StatusCode::NO_CONTENT);
        assert_eq!(node.position("metropolis").await, Some(resume_ms));
    }
}

#[tokio::test]
async fn ignored_fields_are_named() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let bad = report(&json!({"position_ms": 1, "rate": "fast", "event": "buffering", "duration_ms": -1}));
    let one = node.post_heartbeat(&bad).await;
    assert_eq!(one.headers()["playmark-ignored"], "event, rate");
    let many = node.post_heartbeat(&json!([bad, report(&json!({"position_ms": 2, "seq": -1}))])).await;
    assert_eq!(many.headers()["playmark-ignored"], "event, rate, seq");
}

#[tokio::test]
async fn unknown_event_is_named_with_the_nearest_one_and_keeps_the_position() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let guesses = [
        ("pause", "paused"),
        ("PLAY", "playing"),
        ("resume", "playing"),
        ("start", "playing"),
        ("restart", "restarted"),
        ("finished", "ended"),
        ("error", "failed"),
        ("stoped", "stopped"),
        ("puased", "paused"),
    ];
    let mut position_ms = 1_200_000;
    for (guess, nearest) in guesses {
        for is_list in [false, true] {
            position_ms += 60_000;
            let one = report(&json!({"position_ms": position_ms, "event": guess}));
            let response = node.post_heartbeat(&if is_list { json!([one]) } else { one }).await;
            let body: Value = response.json().await.unwrap();
            let reason = body["results"][0]["ignored"]["event"].as_str().unwrap();
            let expected = format!("`{guess}` is not an event; did you mean `{nearest}`?");
            assert!(reason.starts_with(&expected), "{reason}");
            assert_eq!(node.position("metropolis").await, Some(position_ms), "{guess}");
        }
    }
}

#[tokio::test]
async fn both_spellings_of_an_accented_letter_are_one_title() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let report = json!({"profile": "ada", "content": "Ame\u{301}lie", "position_ms": 1_200_000});
    assert_eq!(node.post_heartbeat(&report).await.status(), StatusCode::NO_CONTENT);
    assert_eq!(node.position("Am\u{e9}lie").await, Some(1_200_000));
    assert_eq!(node.position("Ame\u{301}lie").await, Some(1_200_000));
}

#[tokio::test]
async fn recording_that_grows_is_not_completed() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.post_heartbeat(&at(1_740_000, 1_800_000)).await;
    let point = node.resume_point("metropolis").await;
    assert_eq!((&point["completed"], &point["resume_position_ms"]), (&json!(true), &json!(1_740_000)));
    node.post_heartbeat(&at(1_745_000, 3_600_000)).await;
    let point = node.resume_point("metropolis").await;
    let facts = ["completed", "watched", "plays", "resume_position_ms"].map(|field| point[field].clone());
    assert_eq!(facts, [json!(false), json!(false), json!(0), json!(1_745_000)]);
}

#[tokio::test]
async fn live_stream_never_ends() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let request = json!({"profile": "ada", "content": "metropolis", "live": true});
    let opened: Value = node.post_json("/v1/sessions", &request).await.json().await.unwrap();
    let ended = json!({"token": opened["token"], "position_ms": 3_600_000, "duration_ms": 3_600_000, "event": "ended"});
    let response = node.post_heartbeat(&ended).await.text().await.unwrap();
    assert!(response.contains(r#""result":"stored""#), "{opened}: {response}");
    let point = node.resume_point("metropolis").await;
    assert_eq!((&point["completed"], &point["event"]), (&json!(false), &json!("stopped")));
}

#[tokio::test]
async fn state_is_returned_with_the_position() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let state = "subtitles=de;".repeat(60);
    send_state(&node, 1_200_000, "paused", Some(&state)).await;
    send_state(&node, 1_210_000, "playing", None).await;
    send_state(&node, 10_800_000, "playing", None).await;
    let point = node.resume_point("metropolis").await;
    let fields = ["position_ms", "state", "state_position_ms"];
    let expected = [json!(10_800_000), json!(state), json!(1_200_000)];
    assert_eq!(fields.map(|field| point[field].clone()), expected);
}

#[tokio::test]
async fn session_without_a_state_keeps_that_of_the_title() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let play = async |device: &str, position_ms: u64, state: Option<&str>| {
        let fields =
            json!({"device": device, "position_ms": position_ms, "state": state, "deliberate": false});
        assert_eq!(node.post_heartbeat(&report(&fields)).await.status(), StatusCode::NO_CONTENT);
    };
    let expect_state = async |expected: Value, context: &str| {
        let card = node.get_profile_path("continue-watching").await["titles"][0].take();
        for title in [node.resume_point("metropolis").await, card] {
            assert_eq!(json!([title["state"], title["state_position_ms"]]), expected, "{context}");
        }
    };
    play("phone", 600_000, Some("audio=de")).await;
    play("tablet", 5_000, Some("audio=en")).await;
    play("tv", 700_000, None).await;
    expect_state(json!(["audio=de", 600_000]), "not that of a start by mistake").await;

    play("phone", 800_000, Some("audio=fr")).await;
    for day in 0..10 {
        play(&format!("tv {day}"), 900_000, None).await;
    }
    expect_state(json!(["audio=fr", 800_000]), "the title has dropped the phone's position").await;
    let export = node.get_text("/v1/profiles/ada/export").await;
    let title: Value = serde_json::from_str(export.lines().nth(1).unwrap()).unwrap();
    assert_eq!(title["registers"].to_string().matches("audio=fr").count(), 1, "nothing is copied: {title}");

    play("phone", 1_000_000, Some("")).await;
    play("tv", 1_100_000, None).await;
    expect_state(json!([null, null]), "cleared").await;
}

#[tokio::test]
async fn heartbeat_without_an_event_time_names_the_missing_field() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let request = json!({"profile": "ada", "content": "metropolis"});
    let opened: Value = node.post_json("/v1/sessions", &request).await.json().await.unwrap();
    for (heartbeat, ignored, missing) in [
        (json!({"token": opened["token"], "position_ms": 600_000}), "token", "`elapsed_ms`"),
        (report(&json!({"elapsed_ms": 20, "position_ms": 700_000})), "elapsed_ms", "`token`"),
    ] {
        let response = node.post_heartbeat(&heartbeat).await;
        let body: Value = response.json().await.unwrap();
        let result = &body["results"][0];
        assert_eq!(result["result"], "stored", "{body}");
        assert!(result["ignored"][ignored].as_str().is_some_and(|reason| reason.contains(missing)), "{body}");
    }
}

#[tokio::test]
async fn client_keeps_a_title_out_of_continue_watching() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.post_heartbeat(&report(&json!({"position_ms": 1_200_000, "row": false}))).await;
    assert_eq!(count_listed(&node).await, 0);
    node.post_heartbeat(&report(&json!({"position_ms": 1_300_000, "row": true}))).await;
    assert_eq!(count_listed(&node).await, 1);
}

#[tokio::test]
async fn wrong_episode_does_not_hide_the_right_one() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for (content, position_ms, played_ms) in [("e4", 1_200_000, 600_000), ("e7", 20_000, 20_000)] {
        let heartbeat = json!({
            "profile": "ada", "content": content, "series": "dark", "position_ms": position_ms, "played_ms": played_ms,
        });
        node.post_heartbeat(&heartbeat).await;
    }
    let row = node.get_profile_path("continue-watching?group=series").await;
    assert_eq!(row["titles"][0]["content"], "e4", "{row}");
}

#[tokio::test]
async fn next_episode_follows_in_continue_watching() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let end = json!({
        "profile": "ada", "content": "e3", "series": "dark", "position_ms": 2_700_000, "event": "ended",
        "played_ms": 600_000, "next": "e4",
    });
    node.post_heartbeat(&end).await;
    let row = node.get_profile_path("continue-watching?group=series").await;
    let item = &row["titles"][0];
    let fields =
        ["content", "resume_position_ms", "series", "follows", "watched"].map(|field| item[field].clone());
    assert_eq!(fields, [json!("e4"), json!(0), json!("dark"), json!("e3"), json!(false)], "{row}");
}

#[tokio::test]
async fn next_episode_follows_one_that_was_marked_as_watched() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.put(&title_path("watched", "ada", "e3"), &json!({ "watched": true, "next": "e4" })).await;
    let row = node.get_profile_path("continue-watching").await;
    assert_eq!(
        (&row["titles"][0]["content"], &row["titles"][0]["follows"]),
        (&json!("e4"), &json!("e3")),
        "{row}"
    );
    node.put(&title_path("watched", "ada", "e4"), &json!({ "watched": true })).await;
    assert_eq!(node.get_profile_path("continue-watching").await["titles"], json!([]));
}

fn at(position_ms: u64, duration_ms: u64) -> Value {
    report(&json!({"position_ms": position_ms, "duration_ms": duration_ms, "played_ms": 600_000}))
}

async fn send_state(node: &HttpClient, position_ms: u64, event: &str, state: Option<&str>) {
    let fields = json!({
        "position_ms": position_ms, "event": event, "played_ms": 600_000, "state": state,
    });
    assert_eq!(node.post_heartbeat(&report(&fields)).await.status(), StatusCode::NO_CONTENT);
}

async fn count_listed(node: &HttpClient) -> usize {
    let row = node.get_profile_path("continue-watching").await;
    row["titles"].as_array().unwrap().len()
}

#[tokio::test]
async fn heartbeat_can_say_that_a_live_session_is_no_longer_live() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let session = json!({"profile": "ada", "content": "match", "live": true});
    let opened: Value = node.post_json("/v1/sessions", &session).await.json().await.unwrap();
    for (seq, live, watched) in [(1, Value::Null, false), (2, json!(false), true)] {
        let mut heartbeat = harness::session_heartbeat(&opened, seq, 3_600_000, "ended");
        heartbeat["live"] = live;
        node.store_heartbeat(&heartbeat).await;
        assert_eq!(node.resume_point("match").await["watched"], watched);
    }
}

#[tokio::test]
async fn repeated_pause_without_a_token_changes_only_its_texts() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for texts in [["en", "de"], ["de", "en"]] {
        let content = texts.concat();
        let pause = async |device: &str, position_ms: u64, text: &str| {
            let mut heartbeat = anonymous_heartbeat(&content, position_ms, "paused");
            heartbeat["device"] = json!(device);
            heartbeat["state"] = json!(text);
            heartbeat["next"] = json!(text);
            assert_eq!(node.post_heartbeat(&heartbeat).await.status(), 204);
            node.resume_point(&content).await
        };
        let [old, new] = texts;
        let before = pause("TV", 200_000, old).await;
        let after = pause("TV", 200_000, new).await;
        assert_eq!([&after["state"], &after["next"]], [new, new]);
        assert_eq!(after["stamp"], before["stamp"]);
        assert_eq!(pause("TV", 200_500, new).await["time_ms"], after["time_ms"], "nothing is written");

        pause("phone", 900_000, "es").await;
        let point = pause("TV", 200_000, old).await;
        assert_eq!([&point["device"], &point["state"], &point["next"]], ["phone", "es", "es"]);
    }
}

//! Events of a profile as a stream.

use std::{collections::BTreeSet, time::Duration};

use harness::{EventStream, Node, anonymous_heartbeat, expect_invalid, session_heartbeat, with_timeout};
use playmark_core::crdt::{Origin, Version, VersionVector};
use playmark_http::api::RECONNECT_TITLES_MAX;
use playmark_node::ChangeCursor;
use reqwest::StatusCode;
use serde_json::json;
use tokio::time::Instant;

const EVENTS: &str = "/v1/profiles/ada/events";

#[tokio::test]
async fn event_contains_the_new_resume_point() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut listener = EventStream::open(&node, "").await;
    let opened = node.open_session("films/1927/metropolis").await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 61_000, "playing")).await;
    let received = listener.expect_event("films/1927/metropolis").await;
    let mut point = node.resume_point("films/1927/metropolis").await;
    for field in ["token", "anchor_ms", "version"] {
        point.as_object_mut().unwrap().remove(field);
    }
    assert_eq!(received.data, point);
}

#[tokio::test]
async fn stream_omits_its_own_session_and_other_profiles() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let session = opened["session"].as_str().unwrap();
    let mut own = EventStream::open(&node, &format!("?exclude_session={session}")).await;
    let mut other = EventStream::open(&node, "").await;
    let mut bobs_heartbeat = anonymous_heartbeat("nosferatu", 5_000, "playing");
    bobs_heartbeat["profile"] = json!("bob");
    node.store_heartbeat(&bobs_heartbeat).await;
    node.store_heartbeat(&session_heartbeat(&opened, 1, 61_000, "playing")).await;
    other.expect_event("metropolis").await;
    node.store_position("faust", 7_000).await;
    own.expect_event("faust").await;
    other.expect_event("faust").await;
}

#[tokio::test]
async fn title_sends_at_most_one_event_per_second_and_then_its_last_state() {
    let (_home, node) = Node::start_with_config("limits.subject_requests_per_s = 0").await;
    let mut listener = EventStream::open(&node, "").await;
    let opened = node.open_session("metropolis").await;
    let start = Instant::now();
    let mut seq = 0;
    let mut received = Vec::new();
    // At full speed, for more than two of the one-second intervals.
    while start.elapsed() < Duration::from_millis(2_200) {
        seq += 1;
        let mut payload = session_heartbeat(&opened, seq, u64::from(seq) * 1_000, "playing");
        let elapsed_ms = u64::try_from(start.elapsed().as_millis()).unwrap();
        payload["elapsed_ms"] = json!(elapsed_ms);
        payload["sent_elapsed_ms"] = json!(elapsed_ms);
        assert!(node.post_heartbeat(&payload).await.status().is_success());
    }
    while received.last() != Some(&(u64::from(seq) * 1_000)) {
        received.push(listener.expect_event("metropolis").await.position_ms());
    }
    assert!(received.is_sorted(), "{received:?}");
    // A node that defers the last heartbeat sends it some seconds later.
    let events_max = usize::try_from(start.elapsed().as_secs()).unwrap().max(3) + 1;
    assert!((2..=events_max).contains(&received.len()), "{seq} heartbeats were received as {received:?}");
}

#[tokio::test]
async fn reconnected_stream_sends_each_missed_event_once() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut listener = EventStream::open(&node, "").await;
    for content in ["metropolis", "nosferatu"] {
        node.store_position(content, 5_000).await;
        listener.expect_event(content).await;
    }
    let cursor = listener.cursor.clone();
    drop(listener);
    node.store_position("faust", 6_000).await;
    node.store_position("nosferatu", 60_000).await;
    let mut listener = EventStream::open_after(&node, &cursor).await;
    assert_eq!(listener.expect_event("faust").await.position_ms(), 6_000);
    assert_eq!(listener.expect_event("nosferatu").await.position_ms(), 60_000);
    node.store_position("sunrise", 7_000).await;
    listener.expect_event("sunrise").await;

    // The same with the cursor in the query. A listener that is up to date gets no old events.
    let mut resumed = EventStream::open(&node, &format!("?cursor={cursor}")).await;
    for content in ["faust", "nosferatu", "sunrise"] {
        resumed.expect_event(content).await;
    }
    let mut up_to_date = EventStream::open_after(&node, &resumed.cursor).await;
    node.store_position("the golem", 8_000).await;
    up_to_date.expect_event("the golem").await;
}

#[tokio::test]
async fn repeated_heartbeat_sends_no_event() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut listener = EventStream::open(&node, "").await;
    let payload = session_heartbeat(&node.open_session("metropolis").await, 1, 61_000, "stopped");
    node.store_heartbeat(&payload).await;
    listener.expect_event("metropolis").await;
    for _ in 0..3 {
        node.store_heartbeat(&payload).await;
    }
    node.store_position("nosferatu", 5_000).await;
    listener.expect_event("nosferatu").await;
}

#[tokio::test]
async fn more_titles_than_the_queue_holds_are_all_sent() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut listener = EventStream::open(&node, "").await;
    let lines = (0..300)
        .map(|number| anonymous_heartbeat(&format!("film {number:03}"), 5_000, "playing").to_string());
    let body = lines.collect::<Vec<_>>().join("\n");
    let response = node.post("/v1/heartbeats", "application/x-ndjson", body).await;
    assert_eq!(response.status(), StatusCode::OK);
    let mut received = BTreeSet::new();
    while received.len() < 300 {
        let event = listener.next().await.unwrap();
        assert_eq!((event.kind.as_str(), event.position_ms()), ("resume", 5_000));
        received.insert(event.content().to_owned());
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn reconnecting_after_too_many_changes_sends_a_reset() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let listener = EventStream::open(&node, "").await;
    let cursor = listener.cursor.clone();
    drop(listener);
    let all: Vec<_> = (0..RECONNECT_TITLES_MAX).collect();
    for chunk in all.chunks(256) {
        let lines = chunk
            .iter()
            .map(|number| anonymous_heartbeat(&format!("film {number}"), 5_000, "playing").to_string());
        let body = lines.collect::<Vec<_>>().join("\n");
        let response = node.post("/v1/heartbeats", "application/x-ndjson", body).await;
        assert_eq!(response.status(), StatusCode::OK);
    }
    // The node scans up to the maximum number of titles, and sends each.
    let mut listener = EventStream::open_after(&node, &cursor).await;
    let mut received = BTreeSet::new();
    while received.len() < RECONNECT_TITLES_MAX {
        let event = listener.next().await.unwrap();
        assert_eq!(event.kind, "resume");
        received.insert(event.content().to_owned());
    }
    let last = listener.cursor.clone();
    node.store_position("one more", 5_000).await;
    for (cursor, position_ms) in [(&cursor, 9_000), (&last, 10_000)] {
        let mut listener = EventStream::open_after(&node, cursor).await;
        assert_eq!(listener.next().await.unwrap().kind, "reset");
        // The stream continues normally, but may repeat recent changes.
        node.store_position("film 7", position_ms).await;
        while listener.next().await.unwrap().content() != "film 7" {}
        assert!(listener.cursor != *cursor, "the cursor has advanced");
    }
}

#[tokio::test]
async fn commands_send_events() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut listener = EventStream::open(&node, "").await;
    node.store_position("metropolis", 5_000).await;
    assert_eq!(listener.expect_event("metropolis").await.data["watched"], false);
    node.put("/v1/profiles/ada/watched/metropolis", &json!({ "watched": true })).await;
    assert_eq!(listener.expect_event("metropolis").await.data["watched"], true);
    node.put("/v1/profiles/ada/dismissed/metropolis", &json!({"dismissed": true})).await;
    assert_eq!(listener.expect_event("metropolis").await.data["dismissed"], true);
    node.delete("/v1/profiles/ada/titles/metropolis").await;
    let expected = json!({
        "profile": "ada", "content": "metropolis", "position_ms": null, "resume_position_ms": 0,
        "completed": false, "watched": false, "plays": 0, "dismissed": false, "alternatives": [],
        "erased": true,
    });
    assert_eq!(listener.expect_event("metropolis").await.data, expected);
}

#[tokio::test]
async fn mark_of_an_unplayed_title_sends_an_event_without_a_position() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut listener = EventStream::open(&node, "").await;
    node.put("/v1/profiles/ada/watched/metropolis", &json!({ "watched": true })).await;
    let event = listener.expect_event("metropolis").await.data;
    assert_eq!((event.get("position_ms"), &event["watched"]), (Some(&json!(null)), &json!(true)), "{event}");
    assert!(event.get("erased").is_none(), "{event}");
}

#[tokio::test]
async fn foreign_cursor_sends_a_reset_and_invalid_cursor_is_rejected() {
    let (_home, node) = Node::start_in_temp_dir().await;
    // Wait until the event was sent, because a new listener could still receive it.
    let mut before = EventStream::open(&node, "").await;
    node.store_position("metropolis", 5_000).await;
    before.expect_event("metropolis").await;
    let foreign =
        ChangeCursor::new("elsewhere", &VersionVector::default(), &VersionVector::default(), []).encode();
    let mut listener = EventStream::open_after(&node, &foreign).await;
    assert_eq!(listener.next().await.unwrap().kind, "reset");
    node.store_position("nosferatu", 6_000).await;
    listener.expect_event("nosferatu").await;

    for cursor in ["nonsense", "AQ", "1234567"] {
        let response = node.get_with_header(EVENTS, "Last-Event-ID", cursor).await;
        expect_invalid(response, "cursor", cursor).await;
    }
    let response = node.get(&format!("{EVENTS}?exclude_session=")).await;
    expect_invalid(response, "exclude_session", "no session").await;
    let response = node.get(&format!("/v1/profiles/{}/events", "p".repeat(129))).await;
    expect_invalid(response, "profile", "no profile").await;
}

#[tokio::test]
async fn cursor_ahead_of_the_node_is_reported_as_stale_and_misses_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 5_000).await;
    let unknown = [(Origin::from_random(7 << 64), Version::from_u64(9))];
    let ahead =
        ChangeCursor::new("local", &unknown.into_iter().collect(), &VersionVector::default(), []).encode();
    let mut listener = EventStream::open_after(&node, &ahead).await;
    assert_eq!(listener.next().await.unwrap().kind, "stale");
    listener.expect_event("metropolis").await;
}

#[tokio::test]
async fn shutdown_ends_streams_cleanly() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut listener = EventStream::open(&node, "").await;
    node.signal("TERM").await;
    assert!(listener.next().await.is_none());
    let (code, log) = with_timeout(node.wait_for_exit()).await;
    assert_eq!(code, Some(0), "{log:?}");
}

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
        heartbeat.as_object_mut().unwrap().remove(field);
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
    heartbeat.as_object_mut().unwrap().extend(rest.as_object().unwrap().clone());
    let response = node.post_heartbeat(&heartbeat).await;
    assert_eq!(response.headers()["playmark-ignored"], "?, colour, nested, position_s");
    let response = node.get(&harness::resume_point_path(&profile, &content)).await;
    let point: Value = response.json().await.unwrap();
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

#[tokio::test]
async fn misspelt_field_is_reported_and_the_position_is_stored() {
    let (_home, node) = Node::start_in_temp_dir().await;
    // With a wrong value too, the node takes another path.
    for (position_ms, rate, names) in [(61_000, json!(1), "duration"), (62_000, json!("x"), "duration, rate")]
    {
        let mut heartbeat = anonymous_heartbeat("metropolis", position_ms, "playing");
        heartbeat["duration"] = json!(5_400_000);
        heartbeat["rate"] = rate;
        let response = node.post_heartbeat(&heartbeat).await;
        assert_eq!(response.headers()["playmark-ignored"], names);
        let body: Value = response.json().await.unwrap();
        assert_suggests(&body["results"][0]["ignored"]["duration"], "duration_ms");
        assert_eq!(node.position("metropolis").await, Some(position_ms));
    }

    let session = json!({"profile": "ada", "content": "e1", "next": "e2", "Seires": "dark"});
    let response = node.post_json("/v1/sessions", &session).await;
    assert_eq!(response.headers()["playmark-ignored"], "Seires, next");
    assert_suggests(&response.json::<Value>().await.unwrap()["ignored"]["Seires"], "series");

    let mark = json!({"watched": true, "nxt": "e2", "line\nbreak": 1});
    let response = node.put("/v1/profiles/ada/watched/e1", &mark).await;
    assert_eq!(response.headers()["playmark-ignored"], "line?break, nxt");
    assert_eq!(node.resume_point("e1").await["watched"], true);

    let row =
        json!({"profile": "ada", "content": "faust", "time_ms": 5, "position_ms": 100_000, "length": 1});
    let response = node.post("/v1/import", "application/x-ndjson", row.to_string()).await;
    assert_eq!(response.headers()["playmark-ignored"], "length");
}

#[tokio::test]
async fn misspelt_parameter_is_reported() {
    let (_home, node) = Node::start_in_temp_dir().await;
    assert_suggests(&node.get_profile_path("continue-watching?limt=1").await["ignored"]["limt"], "limit");
    for (path, name) in [
        ("history?group=series", Some("group")),
        ("continue-watching?from_ms=1", Some("from_ms")),
        ("resume-points/film?explian=1", Some("explian")),
        ("plays?from_ms=1&to_ms=2&limit=1&cell=a", None),
    ] {
        let response = node.get(&format!("/v1/profiles/ada/{path}")).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        let header = response.headers().get("playmark-ignored");
        assert_eq!(header.map(|names| names.to_str().unwrap()), name, "{path}");
    }
    let heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing");
    let response = node.post_json("/v1/heartbeats?durabilty=synced", &heartbeat).await;
    assert_eq!(response.headers()["playmark-ignored"], "durabilty");
}

#[tokio::test]
async fn erasure_with_a_misspelt_limit_erases_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    for (path, name) in [("/history?to=5", "to"), ("?to_ms=5", "to_ms")] {
        expect_invalid(node.delete(&format!("/v1/profiles/ada{path}")).await, name, path).await;
    }
    assert_eq!(node.position("metropolis").await, Some(61_000));
}

#[tokio::test]
async fn erasure_with_a_body_erases_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    for (body, status, position_ms) in [(r#"{"content":"faust"}"#, 422, Some(61_000)), ("{}", 202, None)] {
        let mut connection = harness::RawConnection::connect(&node).await;
        connection.send(harness::raw_request("DELETE /v1/profiles/ada", "", body)).await;
        assert_eq!(harness::split_response(&connection.read_to_end().await).0, status);
        assert_eq!(node.position("metropolis").await, position_ms);
    }
}

#[tokio::test]
async fn seq_orders_heartbeats_without_a_token() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for (seq, position_ms) in [(2, 900_000), (1, 600_000)] {
        let mut heartbeat = anonymous_heartbeat("metropolis", position_ms, "playing");
        heartbeat["seq"] = json!(seq);
        assert_eq!(node.post_heartbeat(&heartbeat).await.status(), 204, "nothing is ignored");
    }
    assert_eq!(node.position("metropolis").await, Some(900_000));
}

#[tokio::test]
async fn length_in_seconds_is_reported() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut body = json!({"position_ms": 600_000, "duration_ms": 5_400});
    let command = node.put("/v1/profiles/ada/resume-points/faust", &body).await;
    body["profile"] = json!("ada");
    body["content"] = json!("faust");
    let heartbeat = node.post_heartbeat(&body).await;
    body["time_ms"] = json!(5);
    let import = node.post("/v1/import", "application/x-ndjson", body.to_string()).await;
    for response in [command, heartbeat, import] {
        assert_eq!(response.headers()["playmark-ignored"], "duration_ms", "{}", response.url());
    }
}

#[tokio::test]
async fn unused_parts_of_an_offline_command_are_reported() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let command = json!({
        "token": node.open_session("e1").await["token"], "seq": 1, "elapsed_ms": 1, "next": "e2",
        "position": {"position_ms": 600_000, "state": "es"},
    });
    let response = node.post_json("/v1/sync", &json!({"profile": "ada", "commands": [command]})).await;
    assert_eq!(response.headers()["playmark-ignored"], "next, state");
    assert_eq!(node.position("e1").await, Some(600_000));
}

#[tokio::test]
async fn incognito_is_refused_where_it_has_no_effect() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let mut heartbeat = anonymous_heartbeat("faust", 600_000, "playing");
    heartbeat["incognito"] = json!(true);
    expect_invalid(node.post_heartbeat(&heartbeat).await, "incognito", "a heartbeat").await;
    node.assert_no_writes("a private viewing").await;
    heartbeat["incognito"] = json!(false);
    node.store_heartbeat(&heartbeat).await;

    let batch = json!({"contents": ["faust"], "tokens": true, "incognito": true});
    let response = node.post_json("/v1/profiles/ada/resume-points:batchGet", &batch).await;
    expect_invalid(response, "incognito", "a batch").await;
    let session = json!({"content": "faust", "session": "flight", "elapsed_ms": 0, "incognito": true});
    let response = node.post_json("/v1/sync", &json!({"profile": "ada", "sessions": [session]})).await;
    let body: Value = response.json().await.unwrap();
    assert_eq!(body["sessions"][0]["problem"]["field"], "incognito", "{body}");
}

#[track_caller]
fn assert_suggests(reason: &Value, name: &str) {
    let text = reason.as_str().unwrap();
    assert!(text.ends_with(&format!("did you mean `{name}`?")), "{text}");
}

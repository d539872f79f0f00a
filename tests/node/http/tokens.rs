//! Session tokens that are forged, of another cluster, expired or read-only.

use harness::{Node, TokenSigner, claims, days_ms, expect_invalid, expect_problem, session_heartbeat};
use playmark_core::{
    crdt::WallTime,
    playback::{Claims, Rights},
};
use playmark_util::clock::Clock;
use reqwest::{StatusCode, header};
use serde_json::{Value, json};

/// A heartbeat with this token.
fn heartbeat_with_token(token: &str, elapsed_ms: u64) -> Value {
    let mut heartbeat = session_heartbeat(&json!({ "token": token }), 1, 61_000, "playing");
    heartbeat["elapsed_ms"] = json!(elapsed_ms);
    heartbeat["sent_elapsed_ms"] = json!(elapsed_ms);
    heartbeat
}

#[tokio::test]
async fn forged_or_modified_token_is_rejected() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    let token = opened["token"].as_str().unwrap();
    let middle = token.len() / 2;
    let other = if token.as_bytes()[middle] == b'A' { "B" } else { "A" };
    let changed = format!("{}{other}{}", &token[..middle], &token[middle + 1..]);
    let forged = TokenSigner::other_cluster().sign(&claims("metropolis", Clock::wall()));
    // Twice, because a node remembers valid tokens.
    for token in ["", "none", "pm1.", "pm1.====", &token[4..], &token[..middle], &changed, &forged].repeat(2)
    {
        let response = node.post_heartbeat(&heartbeat_with_token(token, 1)).await;
        assert_eq!(
            response.headers()[header::WWW_AUTHENTICATE],
            "Playmark-Token realm=\"playmark\"",
            "{token}"
        );
        expect_problem(response, 401, "invalid-token", token).await;
    }
    node.assert_no_writes("forged tokens").await;
    assert_eq!(node.post_heartbeat(&heartbeat_with_token(token, 1)).await.status(), StatusCode::NO_CONTENT);
}

#[tokio::test]
async fn heartbeat_is_checked_against_the_lifetime_and_rights_of_its_token() {
    let (home, node) = Node::start_in_temp_dir().await;
    let now = Clock::wall();
    let yesterday = claims("metropolis", now.minus_ms(days_ms(1) + 60_000));
    let end = days_ms(1);
    let reader = Claims { rights: Rights { read: true, write: false }, ..claims("metropolis", now) };
    let before_2200 = WallTime::YEAR_2200.minus_ms(1_000);
    let late =
        Claims { anchor: before_2200, expires: before_2200.plus_ms(days_ms(1)), ..claims("metropolis", now) };
    let cases = [
        (&yesterday, end + 1, 401, "invalid-token"),
        (&reader, 1, 403, "forbidden"),
        (&late, 2_000, 422, "invalid"),
    ];
    let signer = TokenSigner::from_home(home.path());
    for (claims, elapsed_ms, status, kind) in cases {
        expect_problem(
            node.post_heartbeat(&heartbeat_with_token(&signer.sign(claims), elapsed_ms)).await,
            status,
            kind,
            kind,
        )
        .await;
    }
    node.assert_no_writes("all of them").await;

    // The node accepts a sample taken in time, however late it arrives, whatever its clock shows.
    let last_year = claims("nosferatu", now.minus_ms(days_ms(400)));
    let next_week = claims("sunrise", now.plus_ms(days_ms(7)));
    let tokens = [
        ("metropolis", signer.sign(&yesterday), end),
        ("nosferatu", signer.sign_at(&last_year, now.minus_ms(days_ms(400))), 1_000),
        ("sunrise", signer.sign_at(&next_week, now.plus_ms(days_ms(7))), 1),
    ];
    for (content, token, elapsed_ms) in tokens {
        node.store_heartbeat(&heartbeat_with_token(&token, elapsed_ms)).await;
        assert_eq!(node.position(content).await, Some(61_000), "{content}");
    }
}

#[tokio::test]
async fn heartbeat_fields_must_match_the_token() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    for (field, other) in [("profile", "eve"), ("content", "nosferatu"), ("session", "another")] {
        let mut heartbeat = session_heartbeat(&opened, 1, 61_000, "playing");
        heartbeat[field] = json!(other);
        expect_invalid(node.post_heartbeat(&heartbeat).await, field, field).await;
    }
    node.assert_no_writes("contradictions").await;
    let mut heartbeat = session_heartbeat(&opened, 1, 61_000, "playing");
    heartbeat["profile"] = json!("ada");
    heartbeat["content"] = json!("metropolis");
    heartbeat["session"] = opened["session"].clone();
    node.store_heartbeat(&heartbeat).await;
}

/// A television that was sold still has its token.
#[tokio::test]
async fn expired_token_delivers_its_samples_but_reads_nothing() {
    let (home, node) = Node::start_in_temp_dir().await;
    let signer = TokenSigner::from_home(home.path());
    let an_hour_ago = Clock::wall().minus_ms(3_600_000);
    let last_month = Clock::wall().minus_ms(days_ms(31));
    node.store_in_new_session("metropolis", 2_467_000, "playing").await;
    let current = node.resume_point("metropolis").await;

    for (opened, may_read) in [(an_hour_ago, true), (last_month, false)] {
        let token = signer.sign(&claims("metropolis", opened));
        // It stores nothing, so the viewer would see no trace of it.
        let probe = json!({ "token": token, "seq": 1, "elapsed_ms": 0, "position_ms": 0, "played_ms": 0 });
        let sync = json!({ "profile": "ada", "heartbeats": [probe] });
        for (path, body) in
            [("/v1/heartbeats", probe.clone()), ("/v1/heartbeats", json!([probe, probe])), ("/v1/sync", sync)]
        {
            let response = node.post_json(path, &body).await;
            assert_eq!(response.status(), StatusCode::OK, "{body}");
            let seen = format!("{:?}", response.headers()) + &response.text().await.unwrap();
            for secret in ["\"position_ms\":2467000", "\"TV\"", current["dot"].as_str().unwrap()] {
                assert_eq!(seen.contains(secret), may_read, "{secret} in {seen}");
            }
        }
    }

    let late = signer.sign(&claims("nosferatu", last_month));
    node.store_heartbeat(&heartbeat_with_token(&late, 1_000)).await;
    assert_eq!(node.position("nosferatu").await, Some(61_000));
}

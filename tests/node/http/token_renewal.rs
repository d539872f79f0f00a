//! Token renewal for players whose clock has drifted or stopped.

use harness::{
    Node, TokenSigner, anonymous_heartbeat, claims, expect_problem, parse_problem, session_heartbeat,
    wait_for,
};
use playmark_core::playback::{CLOCK_TOLERANCE_MS, Claims, RENEW_BEHIND_MS};
use playmark_util::clock::Clock;
use reqwest::{Response, StatusCode};
use serde_json::{Map, Value, json};

/// The result of a single heartbeat.
async fn only_result(response: Response) -> Value {
    assert_eq!(response.status(), StatusCode::OK);
    let response: Value = response.json().await.unwrap();
    assert_eq!(response["results"].as_array().map(Vec::len), Some(1), "{response}");
    response["results"][0].clone()
}

#[tokio::test]
async fn player_that_slept_gets_the_resume_point_and_a_renewed_token() {
    let (home, node) = Node::start_in_temp_dir().await;
    let old_claims = claims("metropolis", Clock::wall().minus_ms(RENEW_BEHIND_MS + 60_000));
    let tv = json!({ "token": TokenSigner::from_home(home.path()).sign(&old_claims) });
    node.store_heartbeat(&session_heartbeat(&tv, 1, 1_000, "playing")).await;
    let phone = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&phone, 1, 900_000, "playing")).await;

    let response = node.post_heartbeat(&session_heartbeat(&tv, 2, 2_000, "playing")).await;
    assert_eq!(response.status(), StatusCode::OK);
    let reply = only_result(response).await;
    assert_eq!(reply["result"], "superseded");
    assert_eq!(reply["resume"]["position_ms"], 900_000);
    assert!(reply["anchor_ms"].as_u64() > reply["resume"]["stamp"]["time_ms"].as_u64(), "{reply}");
    assert_eq!(node.position("metropolis").await, Some(900_000), "a stale heartbeat does not move it");

    let accepted = node.post_heartbeat(&session_heartbeat(&reply, 3, 300_000, "playing")).await;
    assert_eq!(accepted.status(), StatusCode::NO_CONTENT, "the renewed token needs no renewal");
    let point = node.resume_point("metropolis").await;
    assert_eq!(point["position_ms"], 300_000);
    assert_eq!(point["session"], old_claims.session.to_string(), "a renewal keeps the session");
}

#[tokio::test]
async fn renewed_token_is_newer_than_a_position_from_the_future() {
    let (home, node) = Node::start_in_temp_dir().await;
    let early = node.open_session("metropolis").await;
    let now = Clock::wall();
    let hour_ms = 3_600_000;
    let baseline = claims("metropolis", now);
    let ahead =
        Claims { anchor: now.plus_ms(hour_ms), expires: baseline.expires.plus_ms(hour_ms), ..baseline };
    node.store_heartbeat(&session_heartbeat(
        &json!({ "token": TokenSigner::from_home(home.path()).sign(&ahead) }),
        1,
        90_000,
        "playing",
    ))
    .await;

    let response = node.post_heartbeat(&session_heartbeat(&early, 1, 1_000, "playing")).await;
    let reply = only_result(response).await;
    assert_eq!(reply["result"], "superseded");
    assert!(reply["anchor_ms"].as_u64() > Some(ahead.anchor.as_ms()), "{reply}");
    node.store_heartbeat(&session_heartbeat(&reply, 2, 200_000, "playing")).await;
    assert_eq!(node.position("metropolis").await, Some(200_000));
}

#[tokio::test]
async fn player_with_a_fast_clock_is_rejected_and_gets_a_renewed_token() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let opened = node.open_session("metropolis").await;
    for field in ["elapsed_ms", "sent_elapsed_ms"] {
        let mut clock_ahead = session_heartbeat(&opened, 1, 1_000, "playing");
        // The node adds its own time since it opened the session.
        clock_ahead[field] = json!(CLOCK_TOLERANCE_MS + 3_600_000);
        let reply =
            expect_problem(node.post_heartbeat(&clock_ahead).await, 401, "invalid-token", field).await;
        node.assert_no_writes(field).await;
        assert!(reply["anchor_ms"].as_u64() >= opened["anchor_ms"].as_u64(), "{reply}");
        assert!(reply["token"].is_string(), "{reply}");
    }
    let mut clock_ahead = session_heartbeat(&opened, 1, 1_000, "playing");
    clock_ahead["sent_elapsed_ms"] = json!(CLOCK_TOLERANCE_MS + 3_600_000);
    let reply =
        expect_problem(node.post_heartbeat(&clock_ahead).await, 401, "invalid-token", "once more").await;
    node.store_heartbeat(&session_heartbeat(&reply, 1, 1_000, "playing")).await;
    assert_eq!(node.position("metropolis").await, Some(1_000));
}

/// Whether each result has a renewed token. Checks that the response has no other ones.
fn renewed_results(response: &Value) -> Vec<bool> {
    assert_eq!(response.as_object().map(Map::len), Some(1), "only results: {response}");
    let results = response["results"].as_array().unwrap().iter();
    results.map(is_renewed).collect()
}

#[tokio::test]
async fn batch_renews_tokens_in_the_last_result_of_each_session() {
    let (home, node) = Node::start_in_temp_dir().await;
    let signer = TokenSigner::from_home(home.path());
    let [metropolis, nosferatu] = ["metropolis", "nosferatu"].map(|content| {
        let old_claims = claims(content, Clock::wall().minus_ms(RENEW_BEHIND_MS + 60_000));
        json!({ "token": signer.sign(&old_claims) })
    });
    let current = node.open_session("faust").await;
    let heartbeats = json!([
        session_heartbeat(&metropolis, 1, 1_000, "playing"),
        session_heartbeat(&nosferatu, 1, 5_000, "playing"),
        session_heartbeat(&metropolis, 2, 2_000, "playing"),
        session_heartbeat(&nosferatu, 2, 6_000, "playing"),
        session_heartbeat(&nosferatu, 3, 7_000, "playing"),
        session_heartbeat(&current, 1, 9_000, "playing"),
        anonymous_heartbeat("sunrise", 9_000, "playing"),
    ]);
    let response: Value = node.post_heartbeat(&heartbeats).await.json().await.unwrap();
    let expected = [false, false, true, false, true, false, false];
    assert_eq!(renewed_results(&response), expected, "{response}");

    // Each token belongs to the session of its result, and needs no renewal.
    for (index, content) in [(2, "metropolis"), (4, "nosferatu")] {
        let heartbeat = session_heartbeat(&response["results"][index], 4, 61_000, "playing");
        assert_eq!(node.post_heartbeat(&heartbeat).await.status(), StatusCode::NO_CONTENT, "{content}");
        assert_eq!(node.position(content).await, Some(61_000), "{content}");
    }
}

#[tokio::test]
async fn batch_item_with_a_fast_clock_has_a_renewed_token_beside_its_problem() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let [fast, correct] = [node.open_session("metropolis").await, node.open_session("nosferatu").await];
    let mut clock_ahead = session_heartbeat(&fast, 1, 1_000, "playing");
    clock_ahead["sent_elapsed_ms"] = json!(CLOCK_TOLERANCE_MS + 3_600_000);
    let heartbeats = json!([clock_ahead, session_heartbeat(&correct, 1, 1_000, "playing")]);
    let response: Value = node.post_heartbeat(&heartbeats).await.json().await.unwrap();
    assert_eq!(renewed_results(&response), [true, false], "{response}");
    let rejected = &response["results"][0];
    assert_eq!(rejected["result"], "refused");
    assert_eq!(parse_problem(&rejected["problem"]), (401, "invalid-token"));
    node.store_heartbeat(&session_heartbeat(rejected, 1, 2_000, "playing")).await;
    assert_eq!(node.position("metropolis").await, Some(2_000));
}

#[tokio::test]
async fn superseded_heartbeat_returns_the_resume_point_but_no_token() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let one = node.open_session("metropolis").await;
    let other = node.open_session("metropolis").await;
    // Both use the same time line. The second has counted further, but not past the node's clock.
    let baseline = other["anchor_ms"].as_u64().unwrap() + 1;
    wait_for(async || node.status().await["now_ms"].as_u64().filter(|&now| now > baseline)).await;
    node.store_heartbeat(&session_heartbeat(&other, 1, 90_000, "playing")).await;
    let heartbeat = session_heartbeat(&one, 0, 1_000, "playing");
    // A list is answered in the same way as a single object.
    for body in [heartbeat.clone(), json!([heartbeat])] {
        let reply = only_result(node.post_heartbeat(&body).await).await;
        assert_eq!(
            (&reply["result"], &reply["resume"]["position_ms"]),
            (&json!("superseded"), &json!(90_000))
        );
        assert!(reply.get("token").is_none() && reply.get("anchor_ms").is_none(), "{reply}");
    }
}

fn is_renewed(result: &Value) -> bool {
    assert!(result["problem"].get("token").is_none(), "{result}");
    assert_eq!(result["token"].is_string(), result["anchor_ms"].is_u64(), "{result}");
    result["token"].is_string()
}

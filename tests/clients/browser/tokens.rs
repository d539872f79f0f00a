//! Rejected, expired and outdated tokens.

use harness::{claims, title_path};
use playmark_core::playback::Claims;
use playmark_util::clock::Clock;
use serde_json::{Value, json};

use super::{
    TestPlayer, TestSite,
    test_site::{CannedResponse, ProxyMode, ReceivedRequest},
};

#[tokio::test]
async fn erased_title_continues_in_a_new_session() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, node, .. } = &player;
    let erased = browser.evaluate("session.id").await;
    assert_eq!(node.delete(&title_path("titles", "ada", "film")).await.status(), 202);
    let point = player.wait_for_resume_point(|point| point["session"].is_string()).await;
    assert_ne!(point["session"], erased, "{point}");
    assert_eq!(point["session"], browser.evaluate("session.id").await);
    assert!(browser.problems().await.as_array().unwrap().contains(&json!("erased")));
}

#[tokio::test]
async fn expired_session_continues_in_a_new_one_without_losing_samples() {
    let player = TestPlayer::start().await;
    let browser = &player.browser;
    // The token is valid for two minutes of the page's clock, which the test advances. Its anchor is in
    // the past, so that the node neither renews it nor finds that clock too fast.
    let opened = claims("film", Clock::wall().minus_ms(600_000));
    let first = json!(opened.session.to_string());
    let expires = opened.anchor.plus_ms(120_000);
    player.set_next_session(&Claims { expires, ..opened });
    player.play(1_000).await;
    browser.seek(60).await;
    // One script, so that the first session certainly takes a sample after its token has expired.
    let expire = "[Math.round(video.currentTime * 1000), sleepOnWindows(120_000), session.observe()][0]";
    let expired_at_ms = browser.evaluate(expire).await.as_u64().unwrap();
    browser.wait_until(&format!("session.id !== {first}")).await;
    player.wait_until_acknowledged().await;
    // The new session must count, and be later than the samples that had to wait for another token.
    browser.seek(95).await;
    browser.play_for(1_000).await;
    browser.pause().await;
    player.wait_until_acknowledged().await;
    let point = player.wait_for_event("paused").await;
    assert_eq!(point["session"], browser.evaluate("session.id").await, "{point}");
    let before = &point["alternatives"][0];
    assert_eq!(before["session"], first, "{point}");
    assert!(before["position_ms"].as_u64() >= Some(expired_at_ms), "expired at {expired_at_ms}: {point}");
    assert!(browser.problems().await.as_array().unwrap().contains(&json!("invalid-token")));
}

#[tokio::test]
async fn page_with_a_fast_clock_restarts_its_counter() {
    let player = TestPlayer::start_playing(1_000).await;
    let TestPlayer { browser, node, .. } = &player;
    let session = browser.evaluate("session.id").await;
    browser.evaluate("void pass(60_000)").await;
    browser.wait_until("received.some(([, { kind }]) => kind === 'invalid-token')").await;
    let position = browser.position_ms().await;
    let point =
        player.wait_for_resume_point(|point| point["position_ms"].as_u64() > Some(position + 1_000)).await;
    assert_eq!(point["session"], session, "{point}");
    // The new timeline is ahead by the tolerance for clocks and by the time of a request, but not by the minute.
    assert!(point["stamp"]["time_ms"].as_u64() <= Some(Clock::wall().as_ms() + 30_000), "{point}");
    assert!(node.position("film").await > Some(position));
}

#[tokio::test]
async fn late_response_does_not_replace_a_newer_timeline() {
    // Old enough that every response renews the token.
    let player = TestPlayer::start_offline(600_000, 1_000).await;
    let TestPlayer { browser, site, .. } = &player;
    browser.pause().await;
    site.set_mode(ProxyMode::DelayResponses);
    browser.evaluate("void playmark.send()").await;
    site.wait_for_delayed_request().await;
    let older = find_renewed_token(site).expect("the node has responded, but the page has not received it");
    // After sleep, the session goes on with another timeline, under the same id.
    let session = browser.evaluate("session.id").await;
    site.respond_once(
        "/v1/sessions",
        CannedResponse { status: 403, retry_after_s: None, body: json!({"type": "/problems/forbidden"}) },
    );
    browser.evaluate("void (sleep(60_000), session.observe())").await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    // A seek takes a new sample. Playing would too, but it would first ask for another session.
    browser.seek(60).await;
    player.wait_until_acknowledged().await;
    let requests = site.heartbeat_requests();
    let latest =
        requests.iter().flat_map(ReceivedRequest::heartbeats).max_by_key(|sample| sample["seq"].as_u64());
    let token = &latest.unwrap()["token"];
    assert_ne!(*token, older);
    assert_eq!(browser.evaluate("session.id").await, session);
}

#[tokio::test]
async fn page_stops_reporting_once_the_profile_is_closed() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, node, .. } = &player;
    assert_eq!(node.delete("/v1/profiles/ada/account").await.status(), 202);
    browser.wait_until("received.some(([, { kind }]) => kind === 'no-session')").await;
    let count = site.requests("/v1/sessions").len();
    browser.play_for(5_000).await;
    assert_eq!(site.requests("/v1/sessions").len(), count, "it must not try again with each sample");
}

/// Returns the token in the first response to heartbeats.
fn find_renewed_token(site: &TestSite) -> Option<Value> {
    let requests = site.heartbeat_requests();
    let answered = requests.iter().find(|request| request.response.is_object())?;
    answered.response["results"].as_array()?.last()?.get("token").cloned()
}

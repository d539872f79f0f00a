//! Credentials of pages, and incognito sessions.

use harness::{Browser, Issuer, ada_claims, wait_until};
use serde_json::json;
use tempfile::TempDir;

use super::{
    TestPlayer, TestSite,
    test_player::is_engaged,
    test_site::{CannedResponse, ProxyMode, ReceivedRequest},
};

#[tokio::test]
async fn page_with_a_rejected_credential_keeps_its_samples() {
    let home = TempDir::new().unwrap();
    let issuer = Issuer::new();
    let node = issuer.serve(home.path()).start().await;
    let mut reader = ada_claims();
    reader["scope"] = json!("read");
    let reader = node.with_bearer(&issuer.sign("HS256", "", &reader));

    let site = TestSite::start(Some(node.address)).await;
    let browser = Browser::start().await;

    browser.play(&format!("{}&credential=none", site.page("tv", Some("film"), &[])), 3_500).await;
    browser.wait_until("video.currentTime > 5").await;
    browser.pause().await;
    assert!(site.requests("/v1/heartbeats").is_empty(), "there is no token");
    let good = issuer.sign("HS256", "", &ada_claims());
    browser.evaluate(&format!("void (window.credential = '{good}')")).await;
    let point = reader.wait_for_resume_point("film", |point| point["event"] == "paused").await;
    assert_eq!(point["position_ms"], browser.position_ms().await, "{point}");

    browser.evaluate("void video.play()").await;
    reader.wait_for_resume_point("film", |point| point["event"] == "playing").await;

    // The stored samples need only their session token.
    site.set_mode(ProxyMode::DropRequests);
    let position_ms = browser.play_for(1_500).await;
    browser.evaluate("void (window.credential = 'none')").await;
    browser.wait_until("received.at(-1)[0] === 'problem' && received.at(-1)[1].kind === 'unreachable'").await;
    browser.pause().await;
    site.set_mode(ProxyMode::Forward);
    reader
        .wait_for_resume_point("film", |point| {
            point["position_ms"].as_u64() >= Some(position_ms) && point["event"] == "paused"
        })
        .await;
    browser.wait_until("playmark.pending === 0").await;
}

/// A node may learn of a new key after its issuer has begun to use it.
#[tokio::test]
async fn page_that_cannot_renew_its_credential_survives_a_rejection() {
    let player = TestPlayer::start().await;
    let body = json!({"type": "/problems/unauthenticated", "status": 401});
    player.site.respond_once("/v1/sessions", CannedResponse { status: 401, retry_after_s: None, body });
    player.play(3_500).await;
    player.wait_for_resume_point(|point| point["position_ms"].is_u64()).await;
}

#[tokio::test]
async fn incognito_session_stores_nothing_in_the_browser_or_on_the_node() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, node, .. } = &player;
    let page = format!("{}&incognito", player.page());
    browser.play(&page, 3_500).await;
    // The node would store these heartbeats if the session were not incognito.
    wait_until(async || {
        site.heartbeat_requests().iter().flat_map(ReceivedRequest::heartbeats).any(is_engaged)
    })
    .await;
    player.wait_until_acknowledged().await;
    node.expect_no_position("film").await;
    site.set_mode(ProxyMode::DropRequests);
    // The SDK saves its queue after a failure.
    browser.wait_until("received.some(([, { kind }]) => kind === 'unreachable') && playmark.pending").await;
    assert_eq!(browser.stored_samples().await.len(), 0);

    browser.play(&page, 3_500).await;
    browser.pause().await;
    assert_eq!(browser.evaluate("playmark.pending").await, 0, "a later token would not be incognito");
    assert_eq!(browser.stored_samples().await.len(), 0);
}

//! What a page sends while a film plays, and while the viewer drags the slider.

use harness::{Browser, ServeCommand, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{TestPlayer, TestSite, test_site::ProxyMode};

#[tokio::test]
async fn page_of_another_origin_sends_one_heartbeat_in_each_interval_and_gets_no_body() {
    let home = TempDir::new().unwrap();
    let lines = "[http]\ncors_origins = [\"*\"]\n[playback]\nheartbeat_interval_ms = 3000\n";
    let node = ServeCommand::with_config(home.path(), lines).start().await;
    let pages = TestSite::start(None).await;
    let api = TestSite::start(Some(node.address)).await;
    let browser = Browser::start().await;
    browser.play(&pages.page("tv", Some("film"), &[api.address]), 1_000).await;
    browser.wait_until("received.filter(([name]) => name === 'sent').length >= 4").await;

    assert_eq!(browser.problems().await, json!([]), "the page can read the header of the 204");
    for request in api.heartbeat_requests() {
        assert_eq!(request.body["event"], "playing", "a single object: {}", request.body);
        assert_eq!(request.response, Value::Null);
    }
    // The playing time is that of all samples, and not only of those that arrive.
    assert!(node.position("film").await > Some(5_000));
}

#[tokio::test]
async fn sample_that_replaces_another_carries_its_state() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, .. } = &player;
    site.set_mode(ProxyMode::DropRequests);
    browser.wait_until("received.some(([, { kind }]) => kind === 'unreachable')").await;
    browser.evaluate("void (session.state = 'subtitles')").await;
    let position_ms = browser.position_ms().await;
    browser.wait_for_stored_sample(|sample| sample["position_ms"].as_u64() > Some(position_ms + 3_000)).await;
    assert_eq!(browser.evaluate("playmark.pending").await, 1);
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    assert_eq!(player.node.resume_point("film").await["state"], "subtitles");
}

#[tokio::test]
async fn drag_of_the_slider_makes_few_requests() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, node, .. } = &player;
    browser.pause().await;
    player.wait_until_acknowledged().await;
    let before = site.heartbeat_requests().len();
    // On a busy machine, a seek can take so long that the SDK sees one drag end and another begin.
    let drag = "window.drags = 0;
        let seeked_ms = -Infinity;
        video.addEventListener('seeked', () => {
          if (performance.now() - seeked_ms > 350) window.drags += 1;
          seeked_ms = performance.now();
          if (video.currentTime < 90) setTimeout(() => (video.currentTime += 2), 50);
        });
        video.currentTime = 10;";
    browser.evaluate(&format!("void (() => {{ {drag} }})()")).await;
    wait_until(async || node.position("film").await == Some(90_000)).await;

    let drags = browser.evaluate("window.drags").await.as_u64().unwrap();
    let requests = (site.heartbeat_requests().len() - before) as u64;
    assert!(requests <= 2 * drags, "{requests} requests for 41 seeks in {drags} drags");
}

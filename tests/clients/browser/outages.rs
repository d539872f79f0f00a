//! Slow and failing networks.

use serde_json::json;

use super::{TestPlayer, test_site::ProxyMode};

#[tokio::test]
async fn final_beacon_of_a_page_overtakes_a_slow_heartbeat() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, node, .. } = &player;
    site.set_mode(ProxyMode::DelayHeartbeats);
    site.wait_for_delayed_request().await;
    let position_before = node.position("film").await;
    let left = browser.position_ms().await;

    browser.open("about:blank").await;
    let stopped = player.wait_for_event("stopped").await;
    assert!(stopped["position_ms"].as_u64() > position_before, "{stopped}");
    assert!(stopped["position_ms"].as_u64() >= Some(left), "{stopped}");
    site.set_mode(ProxyMode::Forward);
    site.wait_for_delayed_responses().await;
    let after = node.resume_point("film").await;
    for field in ["position_ms", "event", "stamp"] {
        assert_eq!(after[field], stopped[field], "{field}");
    }
}

#[tokio::test]
async fn samples_continue_after_a_slow_response() {
    let player = TestPlayer::start_playing(1_000).await;
    let TestPlayer { browser, site, .. } = &player;
    site.set_mode(ProxyMode::DelayHeartbeats);
    site.wait_for_delayed_request().await;
    browser.play_for(2_500).await; // an interval has passed
    site.set_mode(ProxyMode::Forward);
    let position_ms = browser.position_ms().await;
    player.wait_for_resume_point(|point| point["position_ms"].as_u64() > Some(position_ms + 2_000)).await;
}

#[tokio::test]
async fn samples_of_an_outage_survive_the_page_and_are_sent_by_the_next() {
    let player = TestPlayer::start_playing(1_000).await;
    let TestPlayer { browser, site, node, .. } = &player;
    site.set_mode(ProxyMode::DropRequests);
    browser.wait_until("received.some(([, { kind }]) => kind === 'unreachable')").await;
    browser.seek(60).await;
    browser.wait_for_stored_sample(|sample| sample["position_ms"].as_u64() > Some(61_000)).await;
    let session = browser.evaluate("session.id").await;
    let before = node.position("film").await;
    assert!(before < Some(30_000), "nothing gets through: {before:?}");

    browser.open(&player.idle_page()).await;
    browser.wait_until("window.playmark?.pending >= 3").await;
    // First all requests arrive but all responses are lost. Then the page repeats them.
    site.set_mode(ProxyMode::DropResponses);
    let point = player.wait_for_resume_point(|point| point["position_ms"].as_u64() > Some(61_000)).await;
    assert_eq!(point["session"], session);
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    let after = node.resume_point("film").await;
    for field in ["position_ms", "dot", "stamp"] {
        assert_eq!(after[field], point[field], "{field}: {after}");
    }
    let rejected = "received.filter(([name, detail]) => name === 'problem' && detail.status < 500)";
    assert_eq!(browser.evaluate(rejected).await, json!([]), "retries change nothing");
    let requests = site.heartbeat_requests();
    let mut parameters =
        requests.iter().flat_map(|request| &request.query).flat_map(|query| query.split('&'));
    let is_synced = parameters.any(|parameter| parameter == "durability=synced");
    assert!(is_synced, "the node syncs delayed samples to disk");
}

#[tokio::test]
async fn closing_a_paused_tab_keeps_the_time_of_the_pause() {
    let player = TestPlayer::start_engaged().await;
    let browser = &player.browser;
    browser.pause().await;
    let paused = player.wait_for_event("paused").await;
    player.wait_until_acknowledged().await;
    browser.open("about:blank").await;
    let stopped = player.wait_for_event("stopped").await;
    assert_eq!(stopped["stamp"]["time_ms"], paused["stamp"]["time_ms"], "{stopped}");
    assert!(stopped["stamp"]["time_ms"].is_u64(), "{stopped}");
    assert_eq!(stopped["position_ms"], paused["position_ms"]);
}

//! Pages that resume after a long pause, an outage, or from the browser's back/forward cache.

use harness::{Browser, Engine, Network, claims, session_heartbeat, wait_until};
use playmark_util::clock::Clock;
use serde_json::{Value, json};

use super::{TestPlayer, test_player::is_engaged, test_site::ProxyMode};

/// Another device plays up to 90 s.
async fn play_on_other_device(player: &TestPlayer) {
    play_on_other_device_at(player, 90_000).await;
}

async fn play_on_other_device_at(player: &TestPlayer, position_ms: u64) {
    let opened = player.node.open_session("film").await;
    let mut heartbeat = session_heartbeat(&opened, 1, position_ms, "paused");
    // Newer than everything from the page, whose own count started before its response arrived.
    heartbeat["elapsed_ms"] = json!(2_000);
    heartbeat["sent_elapsed_ms"] = json!(2_000);
    player.node.store_heartbeat(&heartbeat).await;
}

/// The reasons for the positions that the module offered.
async fn resume_causes(player: &TestPlayer) -> Value {
    let causes = "received.filter(([name]) => name === 'resume').map(([, { cause }]) => cause)";
    player.browser.evaluate(causes).await
}

#[tokio::test]
async fn playing_after_a_pause_seeks_to_the_latest_position() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, .. } = &player;
    browser.pause().await;
    player.wait_until_acknowledged().await;
    play_on_other_device(&player).await;
    browser.evaluate("void sleep(4_000)").await; // too short for the SDK to think that the device slept
    browser.evaluate("void video.play()").await;
    browser.wait_until("!video.seeking && video.currentTime > 90").await;
    assert_eq!(resume_causes(&player).await, json!(["unpaused"]));
}

#[tokio::test]
async fn film_that_plays_before_its_play_event_seeks_to_the_latest_position() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, .. } = &player;
    browser.pause().await;
    player.wait_until_acknowledged().await;
    play_on_other_device(&player).await;
    // On a busy page, the SDK's timer can run before the event. Here the event never arrives.
    browser.evaluate("void addEventListener('play', (event) => event.stopPropagation(), true)").await;
    browser.evaluate("void (sleep(4_000), video.play())").await;
    browser.wait_until("received.some(([name]) => name === 'resume')").await;
    browser.wait_until("!video.seeking && video.currentTime > 90").await;
    assert_eq!(resume_causes(&player).await, json!(["unpaused"]));
}

#[tokio::test]
async fn first_play_after_a_wait_seeks_to_the_latest_position() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, node, .. } = &player;
    node.store_in_new_session("film", 30_000, "paused").await;
    browser.open(&player.page()).await;
    browser.wait_until("!video.seeking && video.currentTime > 29").await;
    play_on_other_device(&player).await;
    browser.evaluate("void sleep(4_000)").await;
    browser.evaluate("void video.play()").await;
    browser.wait_until("!video.seeking && video.currentTime > 90").await;
    assert_eq!(resume_causes(&player).await, json!(["start", "unpaused"]));
}

#[tokio::test]
async fn film_that_began_during_an_outage_goes_to_its_resume_point_afterwards() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, .. } = &player;
    play_on_other_device(&player).await;
    site.set_mode(ProxyMode::DropRequests);
    player.play(1_000).await;
    browser.wait_until("video.currentTime > 5").await;
    site.set_mode(ProxyMode::Forward);
    browser.wait_until("!video.seeking && video.currentTime > 90").await;
    assert_eq!(resume_causes(&player).await, json!(["start"]));
}

#[tokio::test]
async fn reconnected_page_seeks_to_a_newer_position_only_when_it_continues() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, .. } = &player;
    // A node's anchor would timestamp the page's samples too late by the time that the request took. The
    // unsent ones could then win over the other device. This anchor is from before the request.
    player.set_next_session(&claims("film", Clock::wall()));
    player.play(3_500).await;
    player.wait_until_engaged().await;
    player.wait_until_acknowledged().await;
    browser.set_network(Network::Offline).await;
    browser.play_for(4_000).await;
    browser.pause().await;
    play_on_other_device(&player).await;
    let position_ms = browser.position_ms().await;
    browser.set_network(Network::Online).await;
    player.wait_until_acknowledged().await;
    assert_eq!(browser.position_ms().await, position_ms);
    browser.evaluate("void (sleep(4_000), video.play())").await;
    browser.wait_until("!video.seeking && video.currentTime > 90").await;
    assert_eq!(resume_causes(&player).await, json!(["unpaused"]));
}

#[tokio::test]
async fn page_restored_from_the_back_forward_cache_seeks_to_the_latest_position() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, .. } = &player;
    browser
        .evaluate("void addEventListener('pageshow', (event) => received.push(['shown', event.persisted]))")
        .await;
    browser.pause().await;
    player.wait_until_acknowledged().await;
    browser.open(&site.blank_page()).await;
    player.wait_for_event("stopped").await;
    play_on_other_device(&player).await;
    browser.back().await;
    browser.wait_until("window.received?.some(([name, persisted]) => name === 'shown' && persisted)").await;
    browser.wait_until("received.some(([name]) => name === 'resume')").await;
    // In WebKit, hls.js loads a new source. That could be an ad, so the SDK seeks only once it plays.
    if Engine::selected() != Engine::WebKit {
        browser.wait_until("!video.seeking && video.currentTime === 90").await;
    }
    assert_eq!(resume_causes(&player).await, json!(["wake"]));
    browser.evaluate("void video.play()").await;
    let point = player.wait_for_resume_point(|point| point["position_ms"].as_u64() > Some(90_500)).await;
    assert_eq!(point["device"], "tv", "{point}");
}

#[tokio::test]
async fn page_sends_its_position_when_hidden_and_reads_it_when_shown() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, .. } = &player;
    // With an interval of an hour, only events trigger heartbeats.
    player.set_next_session_with_interval(&claims("film", Clock::wall()), 3_600_000);
    player.play(3_500).await;
    browser.wait_for_stored_sample(is_engaged).await;
    assert!(site.requests("/v1/heartbeats").is_empty());
    set_visibility(browser, "hidden").await;
    player.wait_for_resume_point(|point| point["position_ms"].as_u64() >= Some(3_400)).await;
    browser.pause().await;
    player.wait_for_event("paused").await;
    play_on_other_device(&player).await;
    set_visibility(browser, "visible").await;
    browser.wait_until("!video.seeking && video.currentTime === 90").await;
    assert_eq!(resume_causes(&player).await, json!(["shown"]));
}

#[tokio::test]
async fn device_whose_clocks_count_sleep_seeks_when_it_wakes() {
    let player = TestPlayer::start_engaged().await;
    // The film still plays. With running clocks, its next samples would soon win over the other device.
    player.browser.evaluate("void stopClocks()").await;
    player.browser.play_for(500).await;
    player.browser.evaluate("void session.observe()").await;
    player.wait_until_acknowledged().await;
    play_on_other_device(&player).await;
    player.browser.evaluate("void (startClocks(), sleepOnWindows(20_000))").await;
    player.browser.wait_until("!video.seeking && video.currentTime >= 90").await;
    assert_eq!(resume_causes(&player).await, json!(["wake"]));
}

#[tokio::test]
async fn device_that_wakes_offline_retries_until_the_network_is_back() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, node, .. } = &player;
    browser.pause().await;
    player.wait_until_acknowledged().await;
    play_on_other_device(&player).await;
    site.set_mode(ProxyMode::DropRequests);
    let before = site.requests("/v1/sessions").len();
    browser.evaluate("void sleep(3_600_000)").await;
    wait_until(async || site.requests("/v1/sessions").len() > before).await;
    site.set_mode(ProxyMode::Forward);
    browser.wait_until("!video.seeking && video.currentTime === 90").await;
    assert_eq!(resume_causes(&player).await, json!(["wake"]));

    play_on_other_device_at(&player, 100_000).await;
    browser.open(&player.idle_page()).await;
    // Not `pending`, which is also 0 before the page has loaded the stored samples.
    browser.wait_until("window.playmark").await;
    wait_until(async || browser.stored_samples().await.is_empty()).await;
    assert_eq!(node.position("film").await, Some(100_000), "nothing has moved on the television");
}

#[tokio::test]
async fn state_and_row_are_stored_with_the_position() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, node, .. } = &player;
    browser.evaluate("void (session.state = 'subtitles=de')").await;
    player.wait_for_resume_point(|point| point["state"] == "subtitles=de").await;
    browser.pause().await;
    browser.evaluate("void (session.state = 'subtitles=fr')").await;
    player.wait_for_resume_point(|point| point["state"] == "subtitles=fr").await;

    browser.seek(60).await; // a position near the start is not listed
    player.wait_for_resume_point(|point| point["position_ms"].as_u64() >= Some(60_000)).await;
    assert_eq!(node.get_profile_path("continue-watching").await["titles"][0]["content"], "film");
    browser.evaluate("session.update({ row: false })").await;
    browser.play_until(65_000).await;
    wait_until(async || node.get_profile_path("continue-watching").await["titles"] == json!([])).await;
}

#[tokio::test]
async fn next_title_is_offered_from_the_credits_on() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, node, .. } = &player;
    browser.evaluate("session.update({ next: 'sequel', credits_ms: 60_000 })").await;
    browser.seek(70).await;
    // The row is empty until the first heartbeat arrives, and then may have the film for a moment.
    wait_until(async || node.get_profile_path("continue-watching").await["titles"][0]["content"] == "sequel")
        .await;

    browser.evaluate("void playmark.markWatched('nosferatu', true, { next: 'faust' })").await;
    wait_until(async || {
        let list = node.get_profile_path("continue-watching").await["titles"].clone();
        let titles = list.as_array().unwrap();
        titles.iter().any(|title| title["content"] == "faust")
    })
    .await;
}

#[tokio::test]
async fn next_episode_resumes_in_the_same_element() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, node, .. } = &player;
    node.store_in_new_session("sequel", 30_000, "paused").await;
    player.play(1_000).await;
    browser.evaluate("session.update({ next: 'sequel' })").await;
    browser.seek(118).await;
    browser.wait_until("video.ended").await;
    player.wait_for_resume_point(|point| point["completed"] == true).await;
    assert_eq!(node.get_profile_path("continue-watching").await["titles"][0]["follows"], "film");

    browser.evaluate("void (playmark.attach(video, 'sequel'), load('?episode=2'))").await;
    browser.wait_until("video.readyState >= 2 && !video.ended && video.currentTime < 100").await;
    browser.evaluate("void video.play()").await;
    let point = node.wait_for_resume_point("sequel", |point| point["device"] == "tv").await;
    assert!(point["position_ms"].as_u64() > Some(30_000), "{point}");
    assert_eq!(browser.evaluate("video.played.start(video.played.length - 1) >= 29").await, true);
    assert_eq!(node.resume_point("film").await["completed"], true);
}

async fn set_visibility(browser: &Browser, state: &str) {
    let script = format!(
        "void (Object.defineProperty(document, 'visibilityState', {{ value: '{state}', configurable: true }}), \
             document.dispatchEvent(new Event('visibilitychange')))"
    );
    browser.evaluate(&script).await;
}

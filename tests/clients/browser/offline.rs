//! Pages that play offline, and synchronise later.

use harness::{Engine, Network, claims, session_heartbeat, title_path, wait_until};
use playmark_util::clock::Clock;
use serde_json::{Value, json};

use super::{TestPlayer, test_player::is_engaged, test_site::ProxyMode};

const MINUTE_MS: u64 = 60_000;

/// Sends a heartbeat of another device, with an event time in the past.
async fn play_on_other_device(player: &TestPlayer, minutes_ago: u64, position_ms: u64) {
    let opened = claims("film", Clock::wall().minus_ms(minutes_ago * MINUTE_MS));
    let heartbeat = json!({
        "token": player.signer().sign(&opened), "seq": 1, "elapsed_ms": 10_000, "sent_elapsed_ms": 10_000,
        "position_ms": position_ms, "event": "paused", "played_ms": 10_000, "deliberate": true, "device": "phone",
    });
    player.node.store_heartbeat(&heartbeat).await;
}

/// Age of a position in minutes.
fn minutes_ago(point: &Value) -> u64 {
    let stamp_ms = point["stamp"]["time_ms"].as_u64().unwrap();
    (Clock::wall().as_ms() - stamp_ms) / MINUTE_MS
}

#[tokio::test]
async fn playback_without_any_node_is_timestamped_by_the_clocks_of_the_device() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, node, .. } = &player;
    site.set_mode(ProxyMode::DropRequests);
    // The session starts 90 minutes ago, by a wall clock that is two years fast.
    let years_ms = 2 * 365 * 24 * 60 * MINUTE_MS;
    browser.play(&format!("{}&wall={}", player.page(), years_ms - 90 * MINUTE_MS), 3_500).await;
    browser.evaluate(&format!("void pass({})", 60 * MINUTE_MS)).await;
    browser.seek(60).await;
    browser.pause().await;
    browser.wait_until("playmark.pending >= 3").await;
    let session = browser.evaluate("session.id").await;
    let position_ms = browser.position_ms().await;

    play_on_other_device(&player, 50, 20_000).await;
    browser.wait_for_database_writes().await;
    browser.open(&format!("{}&wall={years_ms}", player.idle_page())).await;
    browser.wait_until("window.playmark?.pending >= 3").await;
    site.set_mode(ProxyMode::DropResponses);
    // The node has derived a token that the page never gets.
    wait_until(async || site.requests("/v1/sync").iter().any(|request| request.response.is_object())).await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    let point = node.resume_point("film").await;
    assert_eq!((&point["session"], &point["device"]), (&session, &json!("tv")), "{point}");
    assert_eq!(point["position_ms"], position_ms, "{point}");
    assert!((28..=31).contains(&minutes_ago(&point)), "{point}");

    play_on_other_device(&player, 20, 30_000).await;
    let point = node.resume_point("film").await;
    assert_eq!(point["position_ms"], 30_000, "{point}");
    assert_eq!(point["alternatives"][0]["session"], session, "{point}");
}

#[tokio::test]
async fn offline_playback_with_a_token_keeps_its_time() {
    let player = TestPlayer::start_offline(60 * MINUTE_MS, 3_500).await;
    let TestPlayer { browser, site, node, .. } = &player;
    // A seek to where the film already is would not be reported.
    for position_s in [30, 50, 70] {
        browser.evaluate(&format!("void pass({})", 10 * MINUTE_MS)).await;
        browser.seek(position_s).await;
    }
    browser.pause().await;
    let position_ms = browser.position_ms().await;
    browser.evaluate(&format!("void pass({})", 30 * MINUTE_MS)).await;
    play_on_other_device(&player, 45, 20_000).await;
    play_on_other_device(&player, 20, 30_000).await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    let point = node.resume_point("film").await;
    assert_eq!(point["position_ms"], 30_000, "the later position wins: {point}");
    let tv = &point["alternatives"][0];
    assert!(tv["device"].is_null(), "{point}");
    // WebKit's position can still move by a frame after the pause event.
    assert!(tv["position_ms"].as_u64().unwrap().abs_diff(position_ms) < 100, "{position_ms}: {point}");
    assert!((29..=30).contains(&minutes_ago(tv)), "{point}");
    assert_eq!(point["alternatives"][1]["position_ms"], 20_000, "{point}");
    assert_eq!(browser.evaluate("session.id").await, tv["session"], "{point}");
}

#[tokio::test]
async fn database_of_an_earlier_schema_keeps_its_queue_and_positions() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, node, .. } = &player;
    let recorded = include_str!("../stored/javascript-e82be007.json").replace("recorded-viewer", "ada");
    // The recorded positions lie beyond the end of the test's film.
    let recorded =
        recorded.replace("download", "film").replace(r#""position_ms":600000"#, r#""position_ms":30000"#);
    browser.open(&site.blank_page()).await;
    let create = format!(
        "const [done] = arguments;
         const opening = indexedDB.open('playmark', 3);
         opening.onupgradeneeded = () => {{
           for (const [name, values] of Object.entries({recorded})) {{
             const store = opening.result.createObjectStore(name);
             for (const [key, value] of Object.entries(values)) store.put(value, key);
           }}
         }};
         opening.onsuccess = () => done(opening.result.close());"
    );
    browser.run(&create).await;

    site.set_mode(ProxyMode::DropRequests);
    browser.open(&player.page()).await;
    browser.wait_until("!video.seeking && video.currentTime === 30").await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    assert_eq!(node.resume_point("flight").await["position_ms"], 2_400_000);
}

#[tokio::test]
async fn unplayed_page_seeks_to_the_resume_point_once_a_node_responds() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, .. } = &player;
    play_on_other_device(&player, 20, 30_000).await;
    site.set_mode(ProxyMode::DropRequests);
    browser.open(&player.page()).await;
    browser.wait_until("received.some(([, { kind }]) => kind === 'no-session')").await;
    site.set_mode(ProxyMode::Forward);
    browser.wait_until("!video.seeking && video.currentTime === 30").await;
}

#[tokio::test]
async fn film_resumes_from_samples_that_no_node_has() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, .. } = &player;
    site.set_mode(ProxyMode::DropRequests);
    browser.seek(60).await;
    browser.wait_until("video.currentTime > 62").await;
    browser.pause().await;
    browser.wait_for_database_writes().await;
    let position_ms = browser.position_ms().await;
    // First without a node, and then with one that does not have the samples yet.
    for mode in [ProxyMode::DropRequests, ProxyMode::Forward] {
        browser.open(&site.blank_page()).await; // or the previous page could send the samples
        site.set_mode(mode);
        browser.open(&player.page()).await;
        let distance = format!("Math.abs(video.currentTime * 1000 - {position_ms})");
        browser.wait_until(&format!("window.session && !video.seeking && {distance} < 100")).await;
    }
}

#[tokio::test]
async fn download_starts_where_the_home_screen_showed_it() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, node, .. } = &player;
    let mut heartbeat = session_heartbeat(&node.open_session("film").await, 1, 100_000, "stopped");
    heartbeat["state"] = json!("audio=de");
    node.store_heartbeat(&heartbeat).await;
    browser.open(&player.idle_page()).await;
    browser.wait_until("window.playmark").await;
    browser.evaluate("void playmark.continueWatching().then((cards) => (window.cards = cards))").await;
    browser.wait_until("window.cards?.length").await;
    browser.wait_for_database_writes().await;

    site.set_mode(ProxyMode::DropRequests);
    browser.open(&player.page()).await;
    browser.wait_until("window.session && !video.seeking && Math.abs(video.currentTime - 100) < 0.1").await;
    assert_eq!(browser.evaluate("session.state").await, "audio=de");
}

/// Leaves for another page of the site. WebKit keeps the old page's transactions open in its cache.
async fn leave_for_another_page(player: &TestPlayer) {
    let browser = &player.browser;
    let note = "(event) => (sessionStorage.wasCached = event.persisted)";
    browser.evaluate(&format!("void addEventListener('pagehide', {note})")).await;
    browser.open(&format!("{}&page=2", player.page())).await;
    if Engine::selected() == Engine::WebKit {
        browser.wait_until("sessionStorage.wasCached === 'true'").await;
    }
}

#[tokio::test]
async fn queue_survives_a_navigation_while_offline() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, .. } = &player;
    site.set_mode(ProxyMode::DropRequests);
    browser.pause().await;
    browser.seek(60).await;
    browser.wait_for_stored_sample(|sample| sample["position_ms"] == 60_000).await;

    leave_for_another_page(&player).await;
    browser.wait_until("window.playmark?.pending >= 2 && !video.seeking && video.currentTime > 59").await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    assert_eq!(player.node.position("film").await, Some(60_000));
}

#[tokio::test]
async fn page_that_is_left_while_it_loads_its_queue_blocks_no_other() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, .. } = &player;
    browser.open(&player.idle_page()).await;
    browser.wait_until("window.playmark").await;
    // This instance learns that its database is open just as the page is left.
    let script = "const [done] = arguments;
        const open = indexedDB.open.bind(indexedDB);
        indexedDB.open = (...parameters) => {
          const opening = open(...parameters);
          opening.addEventListener('success', (event) => {
            event.stopImmediatePropagation();
            addEventListener('pagehide', () => opening.onsuccess());
            done();
          });
          return opening;
        };
        new playmark.constructor({ profile: 'ada' });";
    browser.run(script).await;

    site.set_mode(ProxyMode::DropRequests);
    leave_for_another_page(&player).await;
    browser.wait_until("window.session?.id && video.readyState >= 2").await;
    browser.play_until(1_000).await;
    browser.seek(60).await;
    browser.wait_for_stored_sample(|sample| sample["position_ms"].as_u64() >= Some(60_000)).await;
}

#[tokio::test]
async fn playback_of_a_suspended_page_is_kept_but_overwrites_nothing() {
    let player = TestPlayer::start_offline(60 * MINUTE_MS, 3_500).await;
    let TestPlayer { browser, site, node, .. } = &player;
    browser.wait_for_stored_sample(is_engaged).await;
    play_on_other_device(&player, 20, 30_000).await;
    // The film plays on while no script can run. Then the device sleeps.
    let script = "const [done] = arguments;
        const before_ms = video.currentTime * 1000;
        for (const end_ms = performance.now() + 4_000; performance.now() < end_ms; );
        sleep(60 * 60_000);
        done(Math.round(before_ms));";
    let before_ms = browser.run(script).await.as_u64().unwrap();
    browser.wait_for_stored_sample(|sample| sample["position_ms"].as_u64() > Some(before_ms + 1_000)).await;

    browser.open(&player.idle_page()).await;
    browser.wait_until("window.playmark?.pending").await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    let point = node.resume_point("film").await;
    assert_eq!(point["position_ms"], 30_000, "{point}");
    assert!(point["alternatives"][0]["position_ms"].as_u64() > Some(before_ms + 1_000), "{point}");
}

#[tokio::test]
async fn playback_after_sleeping_offline_is_timestamped_by_the_wall_clock() {
    let player = TestPlayer::start_offline(60 * MINUTE_MS, 3_500).await;
    let TestPlayer { browser, site, node, .. } = &player;
    browser.seek(50).await;
    browser.evaluate(&format!("void sleep({})", 60 * MINUTE_MS)).await;
    play_on_other_device(&player, 20, 30_000).await;
    browser.play_for(3_000).await; // the SDK checks for sleep once a second
    browser.seek(70).await; // or a late answer would move the film to the other device's position
    let session = browser.evaluate("session.id").await;
    browser.pause().await;
    let position_ms = browser.position_ms().await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    let point = node.resume_point("film").await;
    assert_eq!((&point["session"], &point["position_ms"]), (&session, &json!(position_ms)), "{point}");
    assert_eq!(minutes_ago(&point), 0, "{point}");
}

#[tokio::test]
async fn full_queue_drops_the_oldest_samples() {
    let player = TestPlayer::start_playing(1_000).await;
    let TestPlayer { browser, site, node, .. } = &player;
    site.set_mode(ProxyMode::DropRequests);
    // After this, no earlier request can still succeed and shorten the queue.
    browser.wait_until("received.some(([, { kind }]) => kind === 'unreachable')").await;
    browser.pause().await;
    browser.seek(20).await;
    // Each pause is a sample and a transaction. For all 4,200 together, a busy machine needs longer than a timeout.
    for _ in 0..42 {
        browser
            .evaluate("void Array.from({ length: 100 }, () => video.dispatchEvent(new Event('pause')))")
            .await;
        browser.wait_for_database_writes().await;
    }
    browser.seek(70).await;
    assert_eq!(browser.evaluate("playmark.pending").await, 4_096);
    assert_eq!(browser.stored_samples().await.len(), 4_096);
    let dropped = "received.filter(([, { kind }]) => kind === 'queue-full').map(([, { sample }]) => sample)";
    assert!(browser.evaluate(&format!("{dropped}.length")).await.as_u64() >= Some(104));
    let in_order = format!("{dropped}.every(({{ seq }}, index, all) => !index || seq > all[index - 1].seq)");
    assert_eq!(browser.evaluate(&in_order).await, true);
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    assert_eq!(node.position("film").await, Some(70_000));
}

#[tokio::test]
async fn offline_commands_take_effect_at_their_own_time() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, node, .. } = &player;
    node.store_in_new_session("nosferatu", 60_000, "paused").await;
    browser.pause().await;
    player.wait_until_acknowledged().await;
    site.set_mode(ProxyMode::DropRequests);
    browser.evaluate("void (playmark.markWatched('film'), playmark.dismiss('film'))").await;
    browser.evaluate("void playmark.markWatched('nosferatu')").await;
    browser.wait_until("playmark.pending === 3").await;
    let unwatched = node.put(&title_path("watched", "ada", "nosferatu"), &json!({"watched": false})).await;
    assert_eq!(unwatched.status(), 204);

    // Let a minute pass for the page. The node counts the commands' event times back from the arrival of their
    // request, so without this the latency would make them too late.
    browser.wait_for_database_writes().await;
    browser.open(&format!("{}&wall={MINUTE_MS}", player.idle_page())).await;
    browser.wait_until("window.playmark?.pending >= 3").await;
    site.set_mode(ProxyMode::Forward);
    player.wait_until_acknowledged().await;
    let point = node.resume_point("film").await;
    assert_eq!((&point["watched"], &point["dismissed"]), (&json!(true), &json!(true)), "{point}");
    assert_eq!(node.resume_point("nosferatu").await["watched"], false, "the later mark wins");
    let kinds = browser.problems().await;
    assert!(kinds.as_array().unwrap().iter().all(|kind| kind == "unreachable"), "{kinds}");
}

#[tokio::test]
async fn reconnected_page_receives_the_changes_that_it_missed() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, node, .. } = &player;
    let page = format!("{}&changes", player.page());
    browser.play(&page, 1_000).await;
    // Without its first cursor, the page would miss the change.
    wait_until(async || browser.stored_keys().await.contains(&json!("cursor ada"))).await;
    player.wait_until_acknowledged().await;
    browser.set_network(Network::Offline).await;
    node.store_in_new_session("nosferatu", 60_000, "paused").await;
    browser.set_network(Network::Online).await;
    let nosferatu_changes =
        "received.filter(([name, title]) => name === 'changed' && title.content === 'nosferatu')";
    browser.wait_until(&format!("{nosferatu_changes}.length")).await;
    assert_eq!(browser.evaluate(&format!("{nosferatu_changes}[0][1].position_ms")).await, 60_000);

    node.store_heartbeat(&session_heartbeat(&node.open_session("nosferatu").await, 2, 70_000, "paused"))
        .await;
    browser.open(&page).await;
    browser.wait_until(&format!("window.received && {nosferatu_changes}.length")).await;
    assert_eq!(
        browser.evaluate(&format!("{nosferatu_changes}.map(([, title]) => title.position_ms)")).await,
        json!([70_000])
    );
}

//! Viewers who switch browsers and regions.

use std::{fs, net::SocketAddr, path::PathBuf, time::Duration};

use harness::{Authority, Browser, HttpClient, Node, wait_until};
use serde_json::{Value, json};
use tokio::{net::UdpSocket, task::JoinSet, time::Instant};

use super::{TestPlayer, TestSite, test_site::CannedResponse};

/// Maximum distance between the stored position and where another browser resumes.
const POSITION_TOLERANCE_MS: u64 = 1_500;

/// Two connected regions that accept pages of any origin.
async fn start_regions() -> (Authority, Node, Node) {
    let authority = Authority::create().await;
    let file = allow_all_origins(&authority);
    let serve_eu = authority.prepare_node("eu", &[]).await.with_flag("--config", &file);
    let eu = serve_eu.start().await;
    let us = authority
        .prepare_node("us", &[("eu", serve_eu.replication_address())])
        .await
        .with_flag("--config", &file)
        .start()
        .await;
    us.wait_until_ready().await;
    (authority, eu, us)
}

/// Writes a configuration that accepts pages of any origin.
fn allow_all_origins(authority: &Authority) -> PathBuf {
    let file = authority.certs_dir().join("pages.toml");
    fs::write(&file, "[http]\ncors_origins = [\"*\"]\n").unwrap();
    file
}

/// Forwards datagrams between a node and the peer that dials `socket`.
async fn emulate_wan(socket: UdpSocket, node: SocketAddr) {
    let mut datagram = vec![0; u16::MAX.into()];
    let mut peer = node;
    while let Ok((length, sender)) = socket.recv_from(&mut datagram).await {
        if sender != node {
            peer = sender;
        }
        let receiver = if sender == node { peer } else { node };
        socket.send_to(&datagram[..length], receiver).await.unwrap();
    }
}

/// Waits until a node's resume point has reached this position.
async fn wait_for_position(node: &HttpClient, position_ms: u64) -> Value {
    node.wait_for_resume_point("film", |point| point["position_ms"].as_u64() >= Some(position_ms)).await
}

#[tokio::test]
async fn closed_tab_resumes_in_another_browser_and_region() {
    let (_authority, eu, us) = start_regions().await;
    let site = TestSite::start(None).await;
    let tv = Browser::start().await;
    tv.play(&site.page("tv", Some("film"), &[eu.address]), 2_000).await;
    wait_for_position(&us, 1_500).await;
    tv.seek(30).await;
    wait_for_position(&us, 32_000).await;
    // The film plays on until the page closes, which is somewhere within this time.
    let before = Instant::now();
    let left = tv.position_ms().await;
    tv.close_tab().await;
    let point = us.wait_for_resume_point("film", |point| point["event"] == "stopped").await;
    let closing_ms = u64::try_from(before.elapsed().as_millis()).unwrap();
    let position = point["position_ms"].as_u64().unwrap();
    assert!(
        position + 50 >= left && position <= left + closing_ms + POSITION_TOLERANCE_MS,
        "left at {left}: {point}"
    );
    assert_eq!(point["device"], "tv");

    let phone = Browser::start().await;
    phone.open(&site.page("phone", Some("film"), &[us.address])).await;
    phone.wait_until("!video.seeking && video.currentTime > 0").await;
    assert!(phone.position_ms().await.abs_diff(position) <= 100, "{point}");
    phone.evaluate("void video.play()").await;
    let point = eu.wait_for_resume_point("film", |point| point["device"] == "phone").await;
    assert!(point["position_ms"].as_u64() > Some(position), "{point}");
}

#[tokio::test]
async fn page_fails_over_to_another_region() {
    let (_authority, eu, us) = start_regions().await;
    let site = TestSite::start(None).await;
    let tv = Browser::start().await;
    tv.play(&site.page("tv", Some("film"), &[eu.address, us.address]), 1_000).await;
    wait_for_position(&eu, 1_000).await;
    wait_for_position(&us, 1_000).await;
    let server = tv.evaluate("playmark.server").await;
    let (killed, left) = if server == format!("http://{}", eu.address) { (eu, us) } else { (us, eu) };
    let session = tv.evaluate("session.id").await;
    killed.kill().await;
    let position_at_kill = tv.position_ms().await;
    let point = wait_for_position(&left, position_at_kill + 1_000).await;
    assert_eq!(point["session"], session, "the session continues");
}

#[tokio::test]
async fn page_seeks_to_the_latest_position_after_its_device_slept() {
    let (_authority, eu, us) = start_regions().await;
    let site = TestSite::start(None).await;
    let tv = Browser::start().await;
    tv.play(&site.page("tv", Some("film"), &[eu.address]), 4_000).await;
    wait_for_position(&eu, 1).await; // the session has played long enough for its pause to be stored
    tv.pause().await;
    wait_until(async || us.resume_point("film").await["event"] == "paused").await;
    let opened = us.open_session("film").await;
    us.store_heartbeat(&harness::session_heartbeat(&opened, 1, 90_000, "paused")).await;
    wait_for_position(&eu, 90_000).await;
    assert!(tv.position_ms().await < 30_000, "the page has not requested the position yet");

    tv.evaluate("void sleep(3_600_000)").await;
    tv.wait_until("video.currentTime === 90 && !video.seeking").await;
    tv.evaluate("void video.play()").await;
    let point = wait_for_position(&us, 91_000).await;
    assert_eq!(point["device"], "tv", "its heartbeat is newer than the position that it read: {point}");
}

/// Partitions two regions. `us` then has 91 s, and `eu` the later 100 s.
async fn start_partitioned_regions() -> (Authority, Node, Node) {
    let authority = Authority::create().await;
    let file = allow_all_origins(&authority);
    let serve_eu = authority.prepare_node("eu", &[]).await.with_flag("--config", &file);
    let eu = serve_eu.start().await;
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let serve_us = authority.prepare_node("us", &[("eu", socket.local_addr().unwrap())]).await;
    let mut link = JoinSet::new();
    link.spawn(emulate_wan(socket, serve_eu.replication_address()));
    // Without an address, `eu` cannot dial past the WAN emulator.
    let us =
        serve_us.with_flag("--config", &file).with_setting("replication.advertise", "none").start().await;
    us.wait_until_ready().await;
    let stop_in_eu = async |position_ms| {
        let opened = eu.open_session("film").await;
        eu.store_heartbeat(&harness::session_heartbeat(&opened, 1, position_ms, "stopped")).await;
    };
    stop_in_eu(91_000).await;
    wait_for_position(&us, 91_000).await;
    link.shutdown().await;
    stop_in_eu(100_000).await;
    us.wait_for_resume_point("film", |point| point["unreachable"][0]["region"] == "eu").await;
    (authority, eu, us)
}

#[tokio::test]
async fn first_example_with_regions_asks_again_after_a_failure() {
    let (_authority, eu, us) = start_partitioned_regions().await;
    // Far away, so that `us` is the nearest. The page has this origin, so that no preflight gets the error.
    let site = TestSite::start_with_latency(Some(eu.address), Duration::from_secs(1)).await;
    site.respond_once("/v1/sessions", CannedResponse { status: 500, retry_after_s: None, body: json!({}) });
    let example = pages::first_block(include_str!("../../../docs/guides/sdk.md"), "js")
        .replace("https://eu.example", &format!("http://{}", site.address))
        .replace("https://us.example", &format!("http://{}", us.address))
        .replace("metropolis", "film")
        .replace(r#"(await fetch("/playmark-token")).text()"#, "''");
    let tv = Browser::start().await;
    tv.open(&site.page("tv", None, &[us.address])).await;
    tv.wait_until("window.playmark").await;
    tv.evaluate(&format!("void ((Playmark) => {{ {example} }})(playmark.constructor)")).await;
    tv.wait_until("video.currentTime === 100 && !video.seeking").await;
    assert!(site.requests("/v1/sessions").len() >= 2);
}

#[tokio::test]
async fn page_asks_a_region_that_its_node_cannot_reach() {
    let (_authority, eu, us) = start_partitioned_regions().await;
    let site = TestSite::start(None).await;
    let page = site.page("tv", Some("film"), &[us.address]);
    let tv = Browser::start().await;
    let fallback = "window.received?.find(([name]) => name === 'fallback')?.[1]";
    // The page cannot reach the region either, so it only gets the warning.
    tv.open(&format!("{page}&eu=http://127.0.0.1:1")).await;
    tv.wait_until(&format!("{fallback} && video.currentTime === 91")).await;
    assert_eq!(tv.evaluate(fallback).await["unreachable"][0]["region"], "eu");
    let row = tv.evaluate("playmark.continueWatching().then((row) => row.unreachable)").await;
    assert_eq!(row[0]["region"], "eu");

    tv.open(&format!("{page}&eu=http://{}", eu.address)).await;
    tv.wait_until("video.currentTime === 100 && !video.seeking").await;
    // On a busy machine, the film may first start at its local position.
    let resumes = "received.filter(([name, point]) => name === 'resume' && !point.local)";
    let resumes = format!("{resumes}.map(([, point]) => [point.cause, point.unreachable?.length ?? 0])");
    let offered = tv.evaluate(&resumes).await;
    assert_eq!(
        offered.as_array().and_then(|points| points.last()),
        Some(&json!(["fallback", 0])),
        "{offered}"
    );

    // A long wait for the first Play asks `us` again, whose old position must not return.
    tv.evaluate("void (pass(4_000), video.play())").await;
    let point = wait_for_position(&us, 100_000).await;
    assert_eq!(point["device"], "tv", "reports go to the nearest node");
    assert_eq!(tv.evaluate(&resumes).await, offered);
}

#[tokio::test]
async fn documentation_example_plays_without_a_node() {
    let TestPlayer { browser, site, .. } = &TestPlayer::start().await;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let hanging = listener.local_addr().unwrap();
    for node in [hanging, "127.0.0.1:1".parse().unwrap()] {
        browser.open(&site.example(node)).await;
        browser.wait_until("video.readyState > 2").await;
        browser.play_until(1_000).await;
    }
}

#[tokio::test]
async fn documentation_example_resumes_at_its_last_position() {
    let (_authority, eu, _us) = start_regions().await;
    let site = TestSite::start(Some(eu.address)).await;
    let browser = Browser::start().await;
    browser.open(&site.example(eu.address)).await;
    browser.wait_until("video.readyState > 2").await;
    browser.evaluate("void video.play()").await;
    wait_until(async || eu.position("metropolis").await > Some(4_000)).await;
    browser.open(&site.example(eu.address)).await;
    browser.wait_until("video.readyState > 2 && !video.seeking && video.currentTime > 4").await;
}

#[tokio::test]
async fn readme_example_resumes_an_episode_and_reports_its_progress() {
    let (_authority, eu, us) = start_regions().await;
    eu.store_in_new_session("dunes/s1e2", 100_000, "paused").await;
    us.wait_for_resume_point("dunes/s1e2", |point| point["position_ms"] == 100_000).await;
    let site = TestSite::start(Some(eu.address)).await;
    let example = pages::first_block(include_str!("../../../README.md"), "js")
        .replace("./playmark.js", "/example/playmark.js")
        .replace("127.0.0.1:7080", &eu.address.to_string())
        .replace("127.0.0.1:7180", &us.address.to_string());
    let tv = Browser::start().await;
    tv.open(&site.page("tv", None, &[us.address])).await;
    tv.wait_until("window.playmark").await;
    let script = json!({ "type": "module", "text": example });
    tv.evaluate(&format!("document.body.append(Object.assign(document.createElement('script'), {script}))"))
        .await;
    tv.wait_until("video.currentTime === 100 && !video.seeking").await;

    tv.evaluate("void video.play()").await;
    us.wait_for_resume_point("dunes/s1e2", |point| point["device"] == "TV" && point["next"] == "dunes/s1e3")
        .await;
}

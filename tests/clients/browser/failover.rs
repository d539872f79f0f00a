//! Selection of the nearest node, and failover.

use std::time::Duration;

use harness::{Browser, Node, ServeCommand, wait_for, wait_until};
use serde_json::json;

use super::{
    TestPlayer, TestSite,
    test_site::{CannedResponse, ReceivedRequest},
};

const HEARTBEATS: &str = "/v1/heartbeats";

/// Far more than a busy machine adds to the fast route, and half of the SDK's timeout.
const SLOW_LATENCY: Duration = Duration::from_secs(2);

/// Two routes to one node, a slow one and a fast one.
async fn two_routes(home: &tempfile::TempDir) -> (Node, TestSite, TestSite) {
    let lines = "[http]\ncors_origins = [\"*\"]\n";
    let node = ServeCommand::with_config(home.path(), lines).start().await;
    let slow = TestSite::start_with_latency(Some(node.address), SLOW_LATENCY).await;
    let fast = TestSite::start(Some(node.address)).await;
    (node, slow, fast)
}

fn overloaded(status: u16, retry_after_s: u64) -> CannedResponse {
    CannedResponse { status, retry_after_s: Some(retry_after_s), body: json!({"status": status}) }
}

#[tokio::test]
async fn page_uses_the_nearest_node_and_the_next_if_it_is_overloaded() {
    let home = tempfile::TempDir::new().unwrap();
    let (_node, slow, fast) = two_routes(&home).await;
    let tv = Browser::start().await;
    tv.play(&fast.page("tv", Some("film"), &[slow.address, fast.address]), 1_000).await;
    tv.wait_until("received.some(([name]) => name === 'sent')").await;
    // Until the slow route is measured, the page prefers the fast one without comparing them.
    let measurements = format!("performance.getEntriesByName('http://{}/healthz')", slow.address);
    tv.wait_until(&format!("{measurements}.length >= 2")).await;
    assert_eq!(tv.evaluate("playmark.server").await, format!("http://{}", fast.address));
    assert!(slow.requests("/v1/sessions").is_empty() && slow.requests(HEARTBEATS).is_empty());
    assert_eq!(slow.requests("/healthz").len(), 2, "two round trips are measured");

    fast.respond_once(HEARTBEATS, overloaded(503, 7));
    let rejected = fast.wait_for_canned_request(HEARTBEATS).await;
    wait_until(async || !slow.requests(HEARTBEATS).is_empty()).await;
    // The page returns to the nearest node later.
    let next =
        wait_for(async || fast.heartbeat_requests().into_iter().find(|request| request.at > rejected.at))
            .await;
    assert_eq!(tv.problems().await, json!([]), "failover is not a problem");
    let waited = next.at - rejected.at;
    assert!(waited >= Duration::from_secs(7), "the page respects `Retry-After`: {waited:?}");
}

#[tokio::test]
async fn page_respects_retry_after_and_loses_no_event() {
    let player = TestPlayer::start_engaged().await;
    let TestPlayer { browser, site, .. } = &player;
    site.respond_once(HEARTBEATS, overloaded(429, 3));
    browser.wait_until("received.some(([, { status }]) => status === 429)").await;
    let rejected = site.wait_for_canned_request(HEARTBEATS).await;
    browser.pause().await;
    let paused = player.wait_for_event("paused").await;
    let later: Vec<_> = site.heartbeat_requests().into_iter().filter(|item| item.at > rejected.at).collect();
    let waited = later.iter().map(|item| item.at - rejected.at).min().unwrap();
    assert!(waited >= Duration::from_secs(3), "{waited:?}");
    let sent_seqs: Vec<_> = later.iter().flat_map(seqs).collect();
    let last = paused["stamp"]["counter"].as_u64().unwrap();
    // The last `playing` has replaced those before it, and the pause has replaced nothing.
    assert!(sent_seqs.ends_with(&[last - 1, last]), "{last}: {sent_seqs:?}");
}

/// The sequence numbers of a request's heartbeats.
fn seqs(request: &ReceivedRequest) -> Vec<u64> {
    request.heartbeats().iter().filter_map(|heartbeat| heartbeat["seq"].as_u64()).collect()
}

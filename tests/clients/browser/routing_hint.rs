//! The routing hint, which pages send only to a service with cells.

use harness::{Browser, Node, ServeCommand, Service, wait_until};
use serde_json::json;
use tempfile::TempDir;

use super::TestSite;

const ANY_ORIGIN: &str = "[http]\ncors_origins = [\"*\"]\n";
const SESSIONS: &str = "/v1/sessions";
const HEARTBEATS: &str = "/v1/heartbeats";
const CONTINUE_WATCHING: &str = "/v1/profiles/ada/continue-watching";

/// Plays, reads and opens a second session on a page of another origin than the node. Returns the site
/// that has received the requests, and the URL of a beacon.
async fn visit(node: &Node) -> (TestSite, String) {
    let pages = TestSite::start(None).await;
    let api = TestSite::start(Some(node.address)).await;
    let browser = Browser::start().await;
    browser.open(&pages.page("tv", Some("film"), &[api.address])).await;
    browser.wait_until("window.session?.id && received.some(([name]) => name === 'opened')").await;
    browser.play_until(1_000).await;
    browser.wait_until("received.some(([name]) => name === 'sent')").await;

    // The film plays on, so the page has a new sample for its beacon.
    browser.evaluate("void (navigator.sendBeacon = (url) => (window.beacon = url))").await;
    browser.evaluate("void dispatchEvent(new Event('pagehide'))").await;
    let beacon = browser.evaluate("window.beacon").await;

    browser.evaluate("void playmark.continueWatching({ limit: 3 })").await;
    wait_until(async || !api.requests(CONTINUE_WATCHING).is_empty()).await;
    browser.evaluate("void playmark.attach(video, 'sequel')").await;
    wait_until(async || api.requests(SESSIONS).iter().any(|request| request.body["content"] == "sequel"))
        .await;
    (api, beacon.as_str().expect("the page has sent a beacon").to_owned())
}

/// The queries of all requests for a path, including preflights.
fn queries(site: &TestSite, path: &str) -> Vec<String> {
    let queries: Vec<_> =
        site.requests(path).into_iter().map(|request| request.query.unwrap_or_default()).collect();
    assert!(!queries.is_empty(), "no request for {path}");
    queries
}

#[tokio::test]
async fn page_repeats_the_cell_of_its_profile_without_another_preflight() {
    // Ada's profile is in `b`, and the page talks to `a`.
    let service = Service::start_with_config("a=0 b=1-4095", ANY_ORIGIN).await;
    let (api, beacon) = visit(service.cell("a")).await;

    for query in queries(&api, HEARTBEATS) {
        assert!(["cell=b", "durability=synced&cell=b"].contains(&query.as_str()), "{query}");
    }
    assert!(beacon.ends_with("/v1/heartbeats?cell=b"), "{beacon}");
    assert_eq!(queries(&api, CONTINUE_WATCHING)[0], "limit=3&cell=b");
    // The first session was opened before the cell was known.
    assert_eq!(queries(&api, SESSIONS).concat(), "");
    // A preflight has no body.
    assert!(api.requests(HEARTBEATS).iter().all(|request| request.body != json!(null)));
}

#[tokio::test]
async fn page_sends_no_hint_to_a_service_without_cells() {
    let home = TempDir::new().unwrap();
    // A node with the name of its cluster stays alone, even if other tests run through the wrong cell.
    let node =
        ServeCommand::with_config(home.path(), ANY_ORIGIN).with_setting("cluster", "demo").start().await;
    let (api, beacon) = visit(&node).await;

    for path in [SESSIONS, HEARTBEATS, CONTINUE_WATCHING] {
        assert!(!queries(&api, path).concat().contains("cell"), "{path}");
    }
    assert!(beacon.ends_with(HEARTBEATS), "{beacon}");
}

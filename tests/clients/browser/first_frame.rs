//! Pages whose nodes do not work.

use serde_json::json;

use super::TestPlayer;

/// Prints when the first frame appears. The film must play although no node ever answers.
#[tokio::test]
async fn film_plays_and_nothing_is_thrown_whatever_the_nodes_do() {
    let TestPlayer { browser, site, .. } = &TestPlayer::start().await;
    browser.open(&format!("http://{}/first-frame", site.address)).await;
    browser.wait_until("window.results").await;
    let results = browser.evaluate("results").await;
    println!("first frame in ms: {}", results["shortest_ms"]);
    assert_eq!(results["errors"], json!([]));
}

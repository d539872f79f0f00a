//! The examples for web players, which readers copy.

use harness::title_path;
use serde_json::json;
use tokio::time::Instant;

use super::{
    TestPlayer,
    titles::{check_positions, media},
};

const EXAMPLES: [&str; 7] =
    ["hls", "hls-advertisement", "shaka", "video.js", "react", "react-next", "avplay"];

#[tokio::test]
async fn every_example_resumes() {
    media().await; // players do not wait for the encoder
    let TestPlayer { browser, site, node, .. } = &TestPlayer::start().await;
    for example in EXAMPLES {
        let stored = json!({"position_ms": 60_000, "duration_ms": 120_000});
        let response = node.put(&title_path("resume-points", "ada", example), &stored).await;
        assert!(response.status().is_success());
    }
    let opened = Instant::now();
    browser.open(&format!("http://{}/examples", site.address)).await;
    for example in EXAMPLES {
        let reported = format!("window.reported?.['{example}']");
        browser.wait_until(&format!("{reported}?.length > 3")).await;
        let positions = browser.evaluate(&reported).await;
        eprintln!("checking {example}"); // shown if it fails
        // All films play on while the test waits for the earlier examples.
        check_positions(&positions, 60.0, 60.0 + opened.elapsed().as_secs_f64());
    }
    let calls = browser.evaluate("attached.length").await;
    assert_eq!(calls, EXAMPLES.len(), "each example opens its title once");
}

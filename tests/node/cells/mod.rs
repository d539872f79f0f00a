//! Services of several cells. The step `wrong_cell` also runs all tests of `http` through another cell.

mod failures;
mod files;
mod mistakes;
mod requests;
mod reshard;
mod ways_out;

use harness::{HttpClient, resume_point_path};
use reqwest::StatusCode;
use serde_json::{Value, json};

const TWO_CELLS: &str = "a=0-2047 b=2048-4095";

/// A heartbeat without a token for the title `film`.
fn heartbeat(profile: &str, position_ms: u64) -> Value {
    json!({ "profile": profile, "content": "film", "position_ms": position_ms, "played_ms": 60_000 })
}

/// The position of the title `film`.
async fn position(node: &HttpClient, profile: &str) -> Option<u64> {
    let response = node.get(&resume_point_path(profile, "film")).await;
    assert_eq!(response.status(), StatusCode::OK, "{profile}");
    response.json::<Value>().await.unwrap()["position_ms"].as_u64()
}

/// The profiles in the feed of a cell, which has all that it stores.
async fn stored_profiles(node: &HttpClient, cell: &str) -> Vec<String> {
    let mut lines = String::new();
    let mut cursor = String::new();
    // On a busy machine, even a short page can run out of time.
    loop {
        let response = node.get(&format!("/v1/changes?cell={cell}&cursor={cursor}")).await;
        response.headers()["playmark-cursor"].to_str().unwrap().clone_into(&mut cursor);
        let page = response.text().await.unwrap();
        if page.is_empty() {
            break;
        }
        lines.push_str(&page);
    }
    let changes = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let mut profiles: Vec<_> = changes.map(|change| change["profile"].as_str().unwrap().to_owned()).collect();
    profiles.sort();
    profiles.dedup();
    profiles
}

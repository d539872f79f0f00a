//! A node that restarts sends no player to other regions. `cluster/tests` has the partitions.

use harness::{HttpClient, ThreeRegions, wait_for, wait_until};
use serde_json::Value;

#[tokio::test]
#[ignore = "slow"]
async fn region_that_has_shut_down_is_not_named_as_soon_as_one_that_has_crashed() {
    let cluster = ThreeRegions::start().await;
    wait_until(async || unreachable(&cluster.ap).await.is_null()).await;
    cluster.eu.stop().await;
    cluster.us.kill().await;
    let named = wait_for(async || Some(unreachable(&cluster.ap).await).filter(Value::is_array)).await;
    assert_eq!(named.as_array().map(Vec::len), Some(1), "{named}");
    assert_eq!(named[0]["region"], "us");

    // It has kept the start time of the outage, so that it stops naming a dead region after a day.
    cluster.ap.stop().await;
    let ap = cluster.serve_ap.start().await;
    ap.wait_until_ready().await;
    let after_restart = unreachable(&ap).await;
    assert!(after_restart.as_array().unwrap().contains(&named[0]), "{after_restart}");
}

async fn unreachable(node: &HttpClient) -> Value {
    node.open_session("metropolis").await["unreachable"].take()
}

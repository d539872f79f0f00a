//! A disk with very slow fsyncs.

use harness::{Node, anonymous_heartbeat, expect_problem, wait_until};

use crate::linux::fault_injection::FaultInjection;

/// Delay of each fsync, longer than the watchdog's limit and the write timeout.
const FSYNC_DELAY: &str = "delay_enter=7000000";

#[tokio::test]
async fn node_accepts_heartbeats_and_reports_the_stall_if_syncs_are_slow() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let before = node.status().await;
    let faults = FaultInjection::start(&node, "fdatasync", FSYNC_DELAY).await;
    let mut position_ms = 0;
    wait_until(async || {
        position_ms += 5_000;
        node.store_position("metropolis", position_ms).await;
        let status = node.status().await;
        status["stalled"]["phase"] == "syncing"
    })
    .await;
    assert_eq!(node.position("metropolis").await, Some(position_ms), "acknowledged heartbeats are readable");
    let heartbeat = anonymous_heartbeat("nosferatu", 61_000, "playing").to_string();
    let timed_out =
        node.post("/v1/heartbeats?durability=synced", "application/json", heartbeat.clone()).await;
    expect_problem(timed_out, 503, "outcome-unknown", "a heartbeat that waits for the disk").await;

    faults.stop().await;
    wait_until(async || node.status().await["stalled"].is_null()).await;
    let synced = node.post("/v1/heartbeats?durability=synced", "application/json", heartbeat).await;
    assert_eq!(synced.headers()["playmark-durability"], "synced");
    assert_eq!(node.position("metropolis").await, Some(position_ms));
    assert_eq!(node.status().await["origin"], before["origin"], "it is the same incarnation");
}

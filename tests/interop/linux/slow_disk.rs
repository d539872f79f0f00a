//! A disk with very slow fsyncs.

use harness::{Node, ThreeRegions, anonymous_heartbeat, expect_problem, wait_until};

use crate::linux::fault_injection::FaultInjection;

/// Delay of each fsync, longer than the watchdog's limit and the write timeout.
const FSYNC_DELAY: &str = "delay_enter=10000000";

/// Delay of an fsync that outlasts any test.
const FSYNC_HANG: &str = "delay_enter=600000000";

#[tokio::test]
async fn hung_sync_takes_a_node_out_of_service_but_does_not_stop_replication() {
    let cluster = ThreeRegions::start().await;
    let ThreeRegions { eu, us, .. } = &cluster;
    // A node's first write can start a new origin, which is a synced commit.
    eu.store_position("metropolis", 61_000).await;
    cluster.wait_until_converged().await;
    let faults = FaultInjection::start(eu, "fdatasync", FSYNC_HANG).await;
    eu.store_position("metropolis", 66_000).await;
    wait_until(async || eu.get("/readyz").await.status() == 503).await;

    // More parts than a new feed's window, so flow control must not depend on the sync either.
    for step in 0..16 {
        let position_ms = 70_000 + 5_000 * step;
        eu.store_position("metropolis", position_ms).await;
        us.store_position("nosferatu", position_ms).await;
        wait_until(async || us.position("metropolis").await == Some(position_ms)).await;
        wait_until(async || eu.position("nosferatu").await == Some(position_ms)).await;
    }
    assert_eq!(eu.status().await["stalled"]["phase"], "syncing");
    faults.stop().await;
    eu.wait_until_ready().await;
}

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
    assert_eq!(node.status().await["origin"], before["origin"], "the origin is unchanged");
}

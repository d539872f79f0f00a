//! A firewall on the machine of a node rejects its packets.

use harness::{ThreeRegions, resume_point_after, wait_until};

use crate::{incidents::expect_verdicts, linux::fault_injection::FaultInjection};

#[tokio::test]
async fn node_whose_packets_are_rejected_by_a_firewall_serves_players_and_converges_later() {
    let cluster = ThreeRegions::start().await;
    let faults = FaultInjection::start(&cluster.eu, "sendmsg,sendmmsg", "error=EPERM").await;
    wait_until(async || {
        let status = cluster.eu.status().await;
        let peers = status["peers"].as_array().unwrap();
        peers.iter().all(|peer| peer["state"] != "up")
    })
    .await;
    expect_verdicts("A partition isolates the region", &cluster.eu, None).await;
    let dot = cluster.eu.store_position("metropolis", 61_000).await;
    assert_eq!(cluster.eu.position("metropolis").await, Some(61_000));
    faults.stop().await;
    assert_eq!(resume_point_after(&cluster.us, "metropolis", &dot).await["position_ms"], 61_000);
    cluster.wait_until_converged().await;
}

//! Mistakes of operators: removals during a partition, and rollbacks of a data directory.

use std::time::Duration;

use cluster::local::{Directions, LocalCluster};
use tokio::time::Instant;

use crate::harness::{
    REGIONS, TIMEOUT, assert_converged, report_position, resume_position, resume_position_after,
    start_cluster, title, wait_until_replicated,
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[tokio::test]
async fn removed_region_that_was_only_isolated_hands_over_its_writes() {
    let cluster = start_cluster().await;
    let played = title("played");
    let erased = title("erased");
    report_position(&cluster, "eu", &erased, 61_000).await;
    wait_until_replicated(&cluster).await;
    isolate_ap(&cluster).await;
    let ap = cluster.url("ap").unwrap();
    cluster.api().erase(&ap, "ada/titles/erased").await.unwrap();
    let dot = report_position(&cluster, "ap", &played, 62_000).await;
    cluster.run_remove("eu", &["ap-1"]).await.unwrap();

    cluster.heal_all();
    for region in REGIONS {
        assert_eq!(resume_position_after(&cluster, region, &played, &dot).await, 62_000, "in {region}");
        assert_eq!(resume_position(&cluster, region, &erased).await, None, "in {region}");
    }
    wait_for_links(&cluster, [2, 2, 2]).await;
}

#[tokio::test]
async fn isolated_node_removes_others_only_by_force_and_they_return() {
    let cluster = start_cluster().await;
    isolate_ap(&cluster).await;
    let error = cluster.run_remove("ap", &["eu-1"]).await.expect_err("it reaches no majority").to_string();
    assert!(error.contains("only 1 of 3 members") && error.contains("--force"), "{error}");
    for name in ["eu-1", "us-1"] {
        cluster.run_remove("ap", &[name, "--force"]).await.unwrap();
    }
    let titles = REGIONS.map(title);
    for region in REGIONS {
        report_position(&cluster, region, &title(region), 61_000).await;
    }

    cluster.heal_all();
    wait_for_links(&cluster, [2, 2, 2]).await;
    assert_converged(&cluster, &titles).await;
    assert_eq!(resume_position(&cluster, "ap", &title("us")).await, Some(61_000));
    assert_eq!(resume_position(&cluster, "us", &title("ap")).await, Some(61_000));
}

#[tokio::test]
#[ignore = "slow"]
async fn rolled_back_node_gets_its_later_writes_although_it_served_alone() {
    let cluster = start_cluster().await;
    let moved = title("moved");
    let erased = title("erased");
    let alone = title("alone");
    report_position(&cluster, "ap", &moved, 61_000).await;
    report_position(&cluster, "ap", &erased, 61_000).await;
    wait_for_links(&cluster, [2, 2, 2]).await;
    cluster.take_snapshot("ap").await.unwrap();
    cluster.start_nodes("ap").await.unwrap();
    wait_for_links(&cluster, [2, 2, 2]).await;
    let ap = cluster.url("ap").unwrap();
    cluster.api().erase(&ap, "ada/titles/erased").await.unwrap();
    let dot = report_position(&cluster, "ap", &moved, 62_000).await;
    wait_until_replicated(&cluster).await;

    cluster.roll_back("ap").await.unwrap();
    partition_ap(&cluster);
    cluster.start_nodes("ap").await.expect("it serves without peers");
    report_position(&cluster, "ap", &alone, 63_000).await;
    let point = cluster.api().resume_point(&ap, "ada", "moved", Some(&dot)).await.unwrap();
    assert!(point.stale, "the node claims to have a write that its snapshot lacks");

    cluster.heal_all();
    assert_eq!(resume_position_after(&cluster, "ap", &moved, &dot).await, 62_000);
    assert_eq!(resume_position(&cluster, "ap", &erased).await, None);
    assert_converged(&cluster, &[moved, erased, alone]).await;
}

fn partition_ap(cluster: &LocalCluster) {
    for other in ["eu", "us"] {
        cluster.partition("ap", other, Directions::Both).unwrap();
    }
}

/// Isolates `ap` after all nodes have met, and waits until they have noticed.
async fn isolate_ap(cluster: &LocalCluster) {
    wait_for_links(cluster, [2, 2, 2]).await;
    partition_ap(cluster);
    wait_for_links(cluster, [0, 1, 1]).await;
}

/// Waits until `ap`, `eu` and `us` have these numbers of links.
async fn wait_for_links(cluster: &LocalCluster, expected: [usize; 3]) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let mut links = Vec::new();
        for status in cluster.statuses().await.into_values() {
            let peers = status.unwrap().peers;
            links.push(peers.iter().filter(|peer| peer.state == "up").count());
        }
        if links == expected {
            return;
        }
        assert!(Instant::now() < deadline, "the nodes have {links:?} links, not {expected:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

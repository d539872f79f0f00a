//! Regions that are partitioned, killed and restarted.

use cluster::{
    api::Durability,
    local::{Directions, LocalCluster},
    topology::Topology,
};
use tokio::time::Instant;

use crate::harness::{
    REGIONS, TIMEOUT, assert_converged, report_position, resume_position, resume_position_after,
    start_cluster, title, wait_until_replicated,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_heal_connects_a_region_that_was_isolated_from_the_start() {
    let topology = Topology::load("one-region-dark").unwrap();
    let cluster = LocalCluster::start_temporary(topology).await.unwrap();
    assert_eq!(cluster.wan().partitions().len(), 4, "both links of ap, both ways");
    let film = title("film");
    let dot = report_position(&cluster, "eu", &film, 61_000).await;
    assert_eq!(resume_position(&cluster, "ap", &film).await, None, "ap is isolated");
    cluster.heal_all();
    assert_eq!(resume_position_after(&cluster, "ap", &film, &dot).await, 61_000);
    cluster.shut_down().await;
}

#[tokio::test]
async fn the_last_activity_wins_in_every_region() {
    let cluster = start_cluster().await;
    let film = title("film");
    for (region, position) in REGIONS.iter().zip([3_000_000, 2_000_000, 1_000_000]) {
        let dot = report_position(&cluster, region, &film, position).await;
        // The next device reads before it plays, as players do.
        for other in REGIONS {
            assert_eq!(
                resume_position_after(&cluster, other, &film, &dot).await,
                position,
                "as read in {other}"
            );
        }
    }
}

#[tokio::test]
async fn writes_are_relayed_around_a_partitioned_link() {
    let cluster = start_cluster().await;
    cluster.partition("eu", "us", Directions::Both).unwrap();
    let film = title("film");
    let dot = report_position(&cluster, "eu", &film, 61_000).await;
    assert_eq!(resume_position_after(&cluster, "us", &film, &dot).await, 61_000);
    let dot = report_position(&cluster, "us", &film, 99_000).await;
    assert_eq!(resume_position_after(&cluster, "eu", &film, &dot).await, 99_000);
    assert_eq!(cluster.wan().partitions().len(), 2, "the direct link is still partitioned");
}

#[tokio::test]
async fn an_isolated_region_serves_requests_and_converges_after_the_heal() {
    let cluster = start_cluster().await;
    let shared = title("shared");
    let inside = title("inside");
    let outside = title("outside");
    report_position(&cluster, "us", &shared, 10_000).await;
    wait_until_replicated(&cluster).await;

    for other in ["us", "ap"] {
        cluster.partition("eu", other, Directions::Both).unwrap();
    }
    report_position(&cluster, "us", &shared, 20_000).await;
    report_position(&cluster, "ap", &outside, 40_000).await;
    report_position(&cluster, "eu", &inside, 50_000).await;
    // The latest activity, at a node that has not received the earlier one.
    report_position(&cluster, "eu", &shared, 30_000).await;
    assert_eq!(resume_position(&cluster, "eu", &outside).await, None);
    assert_eq!(resume_position(&cluster, "us", &inside).await, None);

    cluster.heal_all();
    assert_converged(&cluster, &[shared.clone(), inside.clone(), outside.clone()]).await;
    for region in REGIONS {
        assert_eq!(resume_position(&cluster, region, &shared).await, Some(30_000), "in {region}");
        assert_eq!(resume_position(&cluster, region, &inside).await, Some(50_000), "in {region}");
        assert_eq!(resume_position(&cluster, region, &outside).await, Some(40_000), "in {region}");
    }
}

#[tokio::test]
async fn a_killed_region_keeps_all_acknowledged_writes() {
    let cluster = start_cluster().await;
    // Isolate the region first, so that its peers cannot restore lost writes.
    for other in ["us", "ap"] {
        cluster.partition("eu", other, Directions::Both).unwrap();
    }
    let titles: Vec<_> = (0..20).map(|number| title(&format!("film-{number}"))).collect();
    for (position, title) in (0..).zip(&titles) {
        report_position(&cluster, "eu", title, 60_000 + position).await;
    }
    cluster.kill("eu").await.unwrap();
    cluster.start_nodes("eu").await.unwrap();
    for (position, title) in (0..).zip(&titles) {
        assert_eq!(resume_position(&cluster, "eu", title).await, Some(60_000 + position), "{title}");
    }
    cluster.heal_all();
    assert_converged(&cluster, &titles).await;
    assert_eq!(resume_position(&cluster, "ap", &titles[19]).await, Some(60_019));
}

#[tokio::test]
async fn replicated_write_survives_the_loss_of_its_disk() {
    let cluster = start_cluster().await;
    let url = cluster.url("eu").unwrap();
    let heartbeat = r#"{"profile":"ada","content":"film","position_ms":610000,"played_ms":60000}"#;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let sent = cluster.api().send_batch(&url, heartbeat.to_owned() + "\n", Durability::Replicated).await;
        // On a busy machine, the node may stop waiting for its peers, and say so.
        if sent.is_ok_and(|(_, durability)| durability == Durability::Replicated) {
            break;
        }
        assert!(Instant::now() < deadline, "no write is replicated");
    }
    // Also drops what is still on its way.
    for other in ["us", "ap"] {
        cluster.partition("eu", other, Directions::Both).unwrap();
    }
    cluster.kill("eu").await.unwrap();
    cluster.heal_all();
    cluster.wipe("eu").await.expect("the node starts without its data");
    wait_until_replicated(&cluster).await;
    assert_eq!(resume_position(&cluster, "eu", &title("film")).await, Some(610_000));
}

//! Viewers who switch devices and regions during partitions and crashes.

use std::time::Duration;

use cluster::{
    convergence,
    history::{self, Action, Includes, Operation, Recorder},
    local::{Directions, LocalCluster},
    topology::Topology,
    viewers::{ViewerStats, Viewers},
};
use tokio::time::{Instant, interval};

use crate::harness::{self, LOW_LATENCY, TIMEOUT};

/// More requests than the viewers send before a test times out.
const OPERATIONS_MAX: usize = 200_000;

/// Three regions whose viewers produce a minute of traffic within seconds.
async fn start_busy_cluster() -> LocalCluster {
    let text =
        format!("{LOW_LATENCY}\nviewers = {{ count = 30, heartbeat_interval_ms = 100, haste = 10.0 }}");
    LocalCluster::start_temporary(Topology::parse(&text).unwrap()).await.unwrap()
}

/// Waits until the viewers' statistics satisfy `condition`.
async fn wait_until(viewers: &Viewers, condition: impl Fn(&ViewerStats) -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    let mut ticks = interval(Duration::from_millis(20));
    while !condition(&viewers.stats()) {
        assert!(Instant::now() < deadline, "after {TIMEOUT:?}: {:?}", viewers.stats());
        ticks.tick().await;
    }
}

/// Number of right resume points.
fn right(stats: &ViewerStats) -> u64 {
    stats.resumes - stats.stale_resumes - stats.wrong_resumes
}

async fn assert_converged(cluster: &LocalCluster, viewers: &Viewers) {
    let _paused = viewers.pause().await;
    let titles = viewers.titles();
    assert!(titles.len() >= 30, "every viewer watches something");
    let convergence = convergence::compare(cluster, &titles, TIMEOUT).await;
    assert!(convergence.is_converged(), "{convergence}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn never_returns_a_wrong_position_during_partitions_and_crashes() {
    let cluster = start_busy_cluster().await;
    let viewers = Viewers::start(&cluster);
    wait_until(&viewers, |stats| right(stats) >= 5).await;

    for other in ["us", "ap"] {
        cluster.partition("eu", other, Directions::Both).unwrap();
    }
    // A region that lacks the latest heartbeat marks its answer as stale.
    wait_until(&viewers, |stats| stats.stale_resumes >= 3).await;
    cluster.heal_all();

    cluster.kill("us").await.unwrap();
    let before = right(&viewers.stats());
    wait_until(&viewers, |stats| right(stats) >= before + 5).await;
    cluster.start_nodes("us").await.unwrap();

    let before = right(&viewers.stats());
    wait_until(&viewers, |stats| right(stats) >= before + 10).await;
    assert_converged(&cluster, &viewers).await;
    let changes = viewers.device_changes();
    assert_eq!(changes.wrong, 0, "{changes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn fallback_reads_find_the_position_until_the_region_is_isolated_from_the_players() {
    let cluster = start_busy_cluster().await;
    let viewers = Viewers::start_recorded(&cluster, Recorder::new(OPERATIONS_MAX));
    for other in ["us", "ap"] {
        cluster.partition("eu", other, Directions::Both).unwrap();
    }
    wait_until(&viewers, |stats| stats.found_by_fallback_reads >= 5).await;

    let (mut history, before) = {
        // No request is in flight during the partition.
        let _paused = viewers.pause().await;
        cluster.isolate_from_players("eu").unwrap();
        (viewers.recorder().take(), viewers.stats())
    };
    wait_until(&viewers, |stats| stats.failed_fallback_reads >= before.failed_fallback_reads + 5).await;
    wait_until(&viewers, |stats| stats.failed_over > before.failed_over).await;
    let while_isolated = viewers.recorder().take();
    let is_read = |operation: &&Operation| matches!(operation.action, Action::Read { .. });
    assert_eq!(while_isolated.iter().filter(is_read).find(|read| read.region == "eu"), None);
    history.extend(while_isolated);

    cluster.heal_all();
    let healed = right(&viewers.stats());
    wait_until(&viewers, |stats| right(stats) >= healed + 5).await;
    let _paused = viewers.pause().await;
    let titles = viewers.titles();
    harness::assert_converged(&cluster, &titles).await;
    for title in titles {
        let started_at = Instant::now();
        let position_ms = harness::resume_position(&cluster, "eu", &title).await;
        let action = Action::Read { title, position_ms, includes: Includes::Everything };
        viewers.recorder().record("eu", started_at, action);
    }
    history.extend(viewers.recorder().take());
    let verdict = history::check(&history);
    assert_eq!(verdict.violations, []);
    let follows_fallback_read = |operation: &Operation| matches!(&operation.action, Action::Report { report, .. } if report.shown.is_some());
    assert!(
        history.iter().any(follows_fallback_read),
        "the checker knows what the fallback reads have found"
    );
}

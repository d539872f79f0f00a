//! Three regions, and helpers that send heartbeats and read resume points.

use std::time::Duration;

use cluster::{
    api::{Event, Heartbeat},
    convergence::{self, Title, VersionVector},
    local::LocalCluster,
    topology::Topology,
};
use tokio::time::Instant;

/// Timeout of all waits, sufficient for two busy cores.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(1);

/// A topology without ports: the cluster selects free ones.
pub(crate) const LOW_LATENCY: &str = "
    cluster = 'demo'
    regions = [{ name = 'eu' }, { name = 'us' }, { name = 'ap' }]
    links = [
        { from = 'eu', to = 'us', delay_ms = 5, jitter_ms = 1 },
        { from = 'eu', to = 'ap', delay_ms = 8, jitter_ms = 1, loss_percent = 1 },
        { from = 'us', to = 'ap', delay_ms = 11, jitter_ms = 2, loss_percent = 1 },
    ]
";

pub(crate) const REGIONS: [&str; 3] = ["eu", "us", "ap"];

pub(crate) async fn start_cluster() -> LocalCluster {
    let topology = Topology::parse(LOW_LATENCY).unwrap();
    LocalCluster::start_temporary(topology).await.unwrap()
}

pub(crate) fn title(content: &str) -> Title {
    Title { profile: "ada".to_owned(), content: content.to_owned() }
}

/// Opens a session, seeks, and returns the dot of the acknowledgement.
pub(crate) async fn report_position(
    cluster: &LocalCluster,
    region: &str,
    title: &Title,
    position_ms: u64,
) -> String {
    let url = cluster.url(region).unwrap();
    let started_at = Instant::now();
    let opened = cluster.api().open(&url, &title.profile, &title.content, "phone").await.unwrap();
    let elapsed_ms = u64::try_from(started_at.elapsed().as_millis()).unwrap();
    let heartbeat = Heartbeat {
        token: opened.token,
        seq: 1,
        elapsed_ms,
        sent_elapsed_ms: elapsed_ms,
        position_ms,
        duration_ms: 7_200_000,
        event: Event::Seeked,
        played_ms: 0,
        deliberate: true,
    };
    let response = cluster.api().heartbeat(&url, &heartbeat).await.unwrap();
    response.dot.unwrap()
}

/// The position of a title in a region.
pub(crate) async fn resume_position(cluster: &LocalCluster, region: &str, title: &Title) -> Option<u64> {
    let url = cluster.url(region).unwrap();
    let point = cluster.api().resume_point(&url, &title.profile, &title.content, None).await;
    point.unwrap().position_ms
}

/// The position of a title in a region that has received the write `dot`.
pub(crate) async fn resume_position_after(
    cluster: &LocalCluster,
    region: &str,
    title: &Title,
    dot: &str,
) -> u64 {
    let url = cluster.url(region).unwrap();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        // The node holds the request for up to 2 s.
        let response = cluster.api().resume_point(&url, &title.profile, &title.content, Some(dot)).await;
        let point = response.unwrap();
        if !point.stale {
            return point.position_ms.unwrap();
        }
        assert!(Instant::now() < deadline, "{region} did not receive the write of {title}");
    }
}

/// Panics unless all running nodes converge.
pub(crate) async fn assert_converged(cluster: &LocalCluster, titles: &[Title]) {
    let convergence = convergence::compare(cluster, titles, TIMEOUT).await;
    assert!(convergence.is_converged(), "{convergence}");
}

/// Waits until every running node has received all writes.
pub(crate) async fn wait_until_replicated(cluster: &LocalCluster) {
    let all = VersionVector::merge_all(cluster).await;
    if let Err(convergence) = convergence::wait_until_covered(cluster, &all, TIMEOUT).await {
        panic!("{convergence}");
    }
}

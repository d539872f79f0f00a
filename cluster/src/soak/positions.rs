//! Reads the positions of all titles in all regions.

use std::{collections::BTreeSet, fmt::Write, time::Duration};

use anyhow::{Result, bail};
use axum::http::StatusCode;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    api::{Api, ApiError, resume_point_url},
    convergence::{self, Title, VersionVector},
    history::{Action, Answer, EVENT_TIME_ERROR_MS, Includes, Operation, Recorder, Report},
    local::LocalCluster,
};

/// Maximum number of concurrent reads. More would time out on a busy machine.
const READS_CONCURRENT_MAX: usize = 8;

/// Earlier positions replace others only if the viewer chose them.
const COUNTS_FROM_MS: u64 = 90_000;

/// Time in which a node must answer a read, and not as stale. On a machine that is so busy that the
/// node stalls, this takes long.
const READ_TIMEOUT: Duration = Duration::from_mins(30);

/// Interval between attempts to read a position.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Time in which all nodes must have all writes, on such a machine too.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_mins(30);

/// Time in which idle machines converge. The report counts how often it took longer.
pub(super) const CONVERGENCE_MAX: Duration = Duration::from_mins(1);

/// Waits until all nodes have all writes, and reads all titles at all nodes. Returns how long the nodes
/// needed.
///
/// Clients must be paused. A request that they gave up may still have an effect. Then this reads
/// everything again.
pub(super) async fn read_at_rest(
    cluster: &LocalCluster,
    titles: &[Title],
    recorder: &Recorder,
) -> Result<(Vec<Operation>, Duration)> {
    let started_at = Instant::now();
    let mut converged_after = None;
    loop {
        let writes = VersionVector::merge_all(cluster).await;
        if let Err(lagging) = convergence::wait_until_covered(cluster, &writes, CONVERGENCE_MAX).await {
            println!("LATE: {lagging}");
            if let Err(lagging) = convergence::wait_until_covered(cluster, &writes, CONVERGENCE_TIMEOUT).await
            {
                bail!("{lagging}");
            }
        }
        converged_after.get_or_insert(started_at.elapsed());
        let reads = read_all(cluster, titles, recorder).await?;
        if VersionVector::merge_all(cluster).await == writes {
            return Ok((reads, converged_after.unwrap_or_default()));
        }
    }
}

async fn read_all(cluster: &LocalCluster, titles: &[Title], recorder: &Recorder) -> Result<Vec<Operation>> {
    let mut operations = Vec::new();
    for (node, _) in cluster.nodes() {
        let url = cluster.node_url(&node);
        for titles in titles.chunks(READS_CONCURRENT_MAX) {
            let mut reads = JoinSet::new();
            let start_ms = recorder.ms(Instant::now());
            for title in titles {
                reads.spawn(read(cluster.api().clone(), url.clone(), title.clone()));
            }
            for read in reads.join_all().await {
                let (title, position_ms) = read?;
                operations.push(Operation {
                    start_ms,
                    end_ms: recorder.ms(Instant::now()),
                    region: node.region().as_str().to_owned(),
                    action: Action::Read { title, position_ms, includes: Includes::Everything },
                });
            }
        }
    }
    Ok(operations)
}

/// Reads a position, and tries again until the answer is not stale. A closed account has none.
pub(super) async fn read(api: Api, url: String, title: Title) -> Result<(Title, Option<u64>)> {
    let deadline = Instant::now() + READ_TIMEOUT;
    loop {
        let response = api.resume_point(&url, &title.profile, &title.content, None).await;
        match response {
            Ok(point) if !point.stale => return Ok((title, point.position_ms)),
            Err(ApiError::Rejected(problem)) if problem.status == StatusCode::GONE => {
                return Ok((title, None));
            }
            Ok(_) | Err(_) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
            Ok(_) => bail!("{url} keeps returning a stale position for {title}"),
            Err(error) => bail!("{url} did not return a position for {title}: {error}"),
        }
    }
}

/// Accepts positions whose history is unknown, as if one report had set each of them.
pub(super) fn accept<'a>(reads: impl IntoIterator<Item = &'a Operation>) -> Vec<Operation> {
    let mut known = Vec::new();
    for read in reads {
        let Action::Read { title, position_ms: Some(position_ms), includes: Includes::Everything } =
            &read.action
        else {
            continue;
        };
        let report = Report {
            session: "earlier run".to_owned(),
            seq: 0,
            at_ms: 0,
            error_ms: EVENT_TIME_ERROR_MS,
            shown: None,
            position_ms: *position_ms,
            played_ms: *position_ms,
            deliberate: true,
        };
        // It is unknown whether an early position was chosen, and which later ones replace it.
        let answer = if *position_ms < COUNTS_FROM_MS { Answer::Unknown } else { Answer::Everywhere };
        let action = Action::Report { title: title.clone(), report, answer, dot: None };
        known.push(Operation { action, ..read.clone() });
    }
    known
}

/// Asks all nodes why they return the positions of these titles.
pub(super) async fn explain(cluster: &LocalCluster, titles: &BTreeSet<Title>) -> String {
    let mut lines = String::new();
    for Title { profile, content } in titles {
        for (node, _) in cluster.nodes() {
            let path = resume_point_url("", profile, content) + "?explain=true";
            let response = cluster.api().file(&cluster.node_url(&node), &path).await;
            let body = match response.as_ref().map_err(ApiError::to_string) {
                Ok(response) => String::from_utf8_lossy(response.body()).into_owned(),
                Err(error) => error,
            };
            let _ = writeln!(lines, "{node}: {body}");
        }
    }
    lines
}

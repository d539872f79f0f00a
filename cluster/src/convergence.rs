//! Checks whether all regions have converged, and measures the time that it took.
//!
//! Every running node must cover all writes up to a given moment, and return the same resume points
//! as the others. The check leaves out the fields that depend on the node, such as its warnings. The
//! caller must pause the writers. With cells, "the others" are the nodes of the same cell.

use std::{collections::BTreeMap, fmt, time::Duration};

use playmark_util::plural::counted;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    api::{Api, NodeStatus},
    local::LocalCluster,
    topology::{CellName, NodeName},
};

/// Poll interval of the version vectors. People do not notice it, and a poll takes far less.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum number of concurrent comparisons. More would only queue at the nodes.
const COMPARISONS_CONCURRENT_MAX: usize = 32;

/// Maximum number of differences printed. The others usually have the same cause.
const DIFFERENCES_SHOWN_MAX: usize = 5;

/// Version vector: the highest version of each origin.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct VersionVector(BTreeMap<Origin, u64>);

/// An origin of writes. Only the nodes of its cell receive them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Origin {
    cell: Option<CellName>,
    id: String,
}

/// A title: one content watched by one profile.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Title {
    /// Profile id.
    pub profile: String,
    /// Content id.
    pub content: String,
}

/// A title for which the nodes return different answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The title.
    pub title: Title,
    /// The replicated fields from each node, or the error of the request.
    pub responses: BTreeMap<NodeName, Result<Value, String>>,
}

/// Result of a convergence check.
#[derive(Debug)]
pub enum Convergence {
    /// All running nodes return the same answers.
    Converged {
        /// Time until all nodes had every write that existed when the check started.
        elapsed: Duration,
        /// Number of titles compared.
        titles: usize,
        /// Nodes compared.
        nodes: Vec<NodeName>,
    },
    /// Some nodes lack writes that others have.
    Lagging {
        /// Time waited.
        waited: Duration,
        /// Number of origins on which each node is behind. A node that does not respond lacks all.
        lagging: BTreeMap<NodeName, usize>,
    },
    /// All nodes have the same writes but return different answers.
    Diverged {
        /// Number of titles compared.
        titles: usize,
        /// Titles with different answers.
        differences: Vec<Difference>,
    },
    /// No answers differ, but some are missing.
    Unanswered {
        /// The last error of each node that has failed.
        errors: BTreeMap<NodeName, String>,
    },
}

impl VersionVector {
    /// Merges the version vectors of all running nodes.
    pub async fn merge_all(cluster: &LocalCluster) -> Self {
        Self::merge_nodes(cluster, |_| true).await
    }

    /// Like `merge_all`, without the named region or node. Use it before their disks are wiped.
    pub async fn merge_others(cluster: &LocalCluster, name: &str) -> Self {
        Self::merge_nodes(cluster, |node| !node.matches(name)).await
    }

    async fn merge_nodes(cluster: &LocalCluster, is_included: impl Fn(&NodeName) -> bool) -> Self {
        let mut all = Self::default();
        for (node, response) in cluster.statuses().await {
            if let Ok(status) = response
                && is_included(&node)
            {
                all.observe(&node, &status);
            }
        }
        all
    }

    fn observe(&mut self, node: &NodeName, status: &NodeStatus) {
        for stored in &status.vector {
            let origin = Origin { cell: node.cell().cloned(), id: stored.origin.clone() };
            let highest = self.0.entry(origin).or_default();
            *highest = stored.version.max(*highest);
        }
    }

    /// Number of origins of a cell on which `other` is behind this vector.
    fn missing_in(&self, other: &Self, cell: Option<&CellName>) -> usize {
        let of_cell = self.0.iter().filter(|(origin, _)| origin.cell.as_ref() == cell);
        of_cell.filter(|&(origin, version)| other.0.get(origin) < Some(version)).count()
    }
}

/// Waits until every running node covers `target`, and returns how long that took. After the
/// timeout, it returns the nodes that are behind.
pub async fn wait_until_covered(
    cluster: &LocalCluster,
    target: &VersionVector,
    timeout: Duration,
) -> Result<Duration, Convergence> {
    let started_at = Instant::now();
    loop {
        let lagging = lagging_nodes(cluster, target).await;
        let waited = started_at.elapsed();
        if lagging.is_empty() {
            return Ok(waited);
        }
        if waited > timeout {
            return Err(Convergence::Lagging { waited, lagging });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the other nodes together have all writes that a node has now. Returns `false` after the
/// timeout, or if the node does not respond.
pub(crate) async fn wait_until_others_cover(
    cluster: &LocalCluster,
    name: &NodeName,
    timeout: Duration,
) -> bool {
    let target = VersionVector::merge_nodes(cluster, |node| node == name).await;
    let deadline = Instant::now() + timeout;
    while !target.0.is_empty() && Instant::now() < deadline {
        let others = VersionVector::merge_nodes(cluster, |node| node != name).await;
        if target.missing_in(&others, name.cell()) == 0 {
            return true;
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}

async fn lagging_nodes(cluster: &LocalCluster, target: &VersionVector) -> BTreeMap<NodeName, usize> {
    let mut lagging = BTreeMap::new();
    for (node, status) in cluster.statuses().await {
        let mut covered = VersionVector::default();
        if let Ok(status) = status {
            covered.observe(&node, &status);
        }
        let missing = target.missing_in(&covered, node.cell());
        if missing > 0 {
            lagging.insert(node, missing);
        }
    }
    lagging
}

/// Waits until all running nodes have the same writes, then compares their answers.
///
/// The caller must pause the writers. A write may still be in progress if only its player timed
/// out, so a difference counts only if it lasts until the timeout.
pub async fn compare(cluster: &LocalCluster, titles: &[Title], timeout: Duration) -> Convergence {
    let started_at = Instant::now();
    loop {
        let target = VersionVector::merge_all(cluster).await;
        let left = timeout.saturating_sub(started_at.elapsed());
        if let Err(lagging) = wait_until_covered(cluster, &target, left).await {
            return lagging;
        }
        let elapsed = started_at.elapsed();
        let answers = ask_for_titles(cluster, titles).await;
        let verdict = judge(answers, elapsed, cluster.running());
        if verdict.is_converged() || started_at.elapsed() > timeout {
            return verdict;
        }
    }
}

/// Compares the answers of nodes that had the same writes after `elapsed`.
fn judge(mut answers: Vec<Difference>, elapsed: Duration, nodes: Vec<NodeName>) -> Convergence {
    let titles = answers.len();
    let mut errors = BTreeMap::new();
    for (node, response) in answers.iter().flat_map(|answer| &answer.responses) {
        if let Err(error) = response {
            errors.insert(node.clone(), error.clone());
        }
    }
    answers.retain(Difference::has_different_answers);
    if !answers.is_empty() {
        Convergence::Diverged { titles, differences: answers }
    } else if !errors.is_empty() {
        Convergence::Unanswered { errors }
    } else {
        Convergence::Converged { elapsed, titles, nodes }
    }
}

/// Returns the responses for each title. If no node of a cell runs, its titles are left out.
async fn ask_for_titles(cluster: &LocalCluster, titles: &[Title]) -> Vec<Difference> {
    let nodes: Vec<_> = cluster.running().into_iter().map(|name| (cluster.node_url(&name), name)).collect();
    let is_running = |cell| nodes.iter().any(|(_, name)| name.cell() == Some(cell));
    let are_all_cells_running = cluster.topology().cells.iter().all(is_running);
    let mut answers = Vec::new();
    for titles in titles.chunks(COMPARISONS_CONCURRENT_MAX) {
        let mut requests = JoinSet::new();
        for title in titles {
            let api = cluster.api().for_one_profile();
            let nodes = nodes.clone();
            let title = title.clone();
            requests.spawn(async move {
                let responses = ask_nodes(&api, &nodes, &title).await;
                (are_all_cells_running || api.cell().is_some()).then_some(Difference { title, responses })
            });
        }
        answers.extend(requests.join_all().await.into_iter().flatten());
    }
    answers.sort_by(|a, b| a.title.cmp(&b.title));
    answers
}

/// Asks the nodes that store a title. With cells, the first response says which nodes these are.
async fn ask_nodes(
    api: &Api,
    nodes: &[(String, NodeName)],
    title: &Title,
) -> BTreeMap<NodeName, Result<Value, String>> {
    let may_store = |name: &NodeName| api.cell().is_none_or(|cell| name.matches(cell));
    let mut responses = BTreeMap::new();
    for (url, name) in nodes {
        if may_store(name) {
            let fields = api.replicated_fields(url, &title.profile, &title.content).await;
            responses.insert(name.clone(), fields.map_err(|error| error.to_string()));
        }
    }
    responses.retain(|name, _| may_store(name));
    responses
}

impl Difference {
    fn has_different_answers(&self) -> bool {
        let mut answers = self.responses.values().flatten();
        let first = answers.next();
        answers.any(|answer| Some(answer) != first)
    }
}

impl Convergence {
    /// Returns whether all nodes gave the same answers.
    pub fn is_converged(&self) -> bool {
        matches!(self, Self::Converged { .. })
    }
}

impl fmt::Display for Title {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.profile, self.content)
    }
}

impl fmt::Display for Convergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Converged { elapsed, titles, nodes } => {
                let names = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                let titles = counted(titles, "title", "titles");
                write!(
                    f,
                    "all regions converged after {} ms ({titles} compared at {names})",
                    elapsed.as_millis()
                )
            }
            Self::Lagging { waited, lagging } => {
                write!(f, "not all regions converged after {} ms:", waited.as_millis())?;
                for (node, origins) in lagging {
                    write!(f, "\n  {node} is behind on {}", counted(origins, "origin", "origins"))?;
                }
                Ok(())
            }
            Self::Diverged { titles, differences } => {
                let titles_have = counted(titles, "title has", "titles have");
                write!(f, "{} of {titles_have} different answers:", differences.len())?;
                for difference in differences.iter().take(DIFFERENCES_SHOWN_MAX) {
                    write!(f, "\n  {}:", difference.title)?;
                    for (node, response) in &difference.responses {
                        match response {
                            Ok(answer) => write!(f, "\n    {node} {answer}")?,
                            Err(error) => write!(f, "\n    {node} {error}")?,
                        }
                    }
                }
                Ok(())
            }
            Self::Unanswered { errors } => {
                write!(f, "not all titles were compared:")?;
                for (node, error) in errors {
                    write!(f, "\n  {node} did not respond: {error}")?;
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::topology::Topology;

    #[test]
    fn only_different_answers_are_a_divergence() {
        let at = |position_ms: u64| Ok(json!({ "position_ms": position_ms }));
        let failed = || Err("no response".to_owned());
        check([at(1), at(1), at(1)], "all regions converged");
        check([at(1), at(1), at(2)], "1 of 1 title has different answers");
        check([failed(), at(1), at(2)], "1 of 1 title has different answers");
        check([failed(), at(1), at(1)], "not all titles were compared:\n  eu-1 did not respond");
        check([failed(), failed(), failed()], "not all titles were compared");
    }

    fn check(responses: [Result<Value, String>; 3], expected: &str) {
        let nodes = Topology::load("three-regions").unwrap().nodes();
        let title = Title { profile: "ada".to_owned(), content: "metropolis".to_owned() };
        let answer = Difference { title, responses: nodes.iter().cloned().zip(responses).collect() };
        let verdict = judge(vec![answer], Duration::ZERO, nodes).to_string();
        assert!(verdict.starts_with(expected), "{verdict}");
    }
}

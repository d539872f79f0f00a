//! Creates overviews: computes rates, and remembers nodes that do not respond.

use std::collections::BTreeMap;

use super::{
    inspect::{InspectedNode, Inspection, NodeResponse},
    overview::{
        ClusterOverview, Divergence, LinkOverview, LinkState, LocalClusterOverview, NodeLag, NodeOverview,
        NodeState, Readiness, parse_word,
    },
};
use crate::{
    api::NodeStatus, lag::LagTracker, local::ProcessState, topology::NodeName, viewers::ViewerStats,
};

/// Minimum period for a rate. Overviews that a command triggers follow sooner.
const RATE_PERIOD_MIN_MS: u64 = 500;

/// Creates successive overviews of a cluster.
#[derive(Debug)]
pub(super) struct OverviewBuilder {
    cluster: String,
    lag: LagTracker,
    nodes: BTreeMap<NodeName, LastState>,
}

/// The last known state of a node, which may not respond any more.
#[derive(Debug)]
struct LastState {
    /// The process that reported this state.
    process: ProcessState,
    origin: String,
    /// Status from which the next rates are computed.
    baseline: NodeStatus,
    rates: Rates,
}

/// Rates per second, measured while the node keeps its origin.
#[derive(Clone, PartialEq, Default, Debug)]
struct Rates {
    /// Bytes sent to each peer.
    sent: BTreeMap<String, f64>,
}

impl OverviewBuilder {
    /// Creates a builder for the cluster with this name.
    pub(super) fn new(cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), lag: LagTracker::default(), nodes: BTreeMap::new() }
    }

    /// Creates an overview from an inspection.
    pub(super) fn build(
        &mut self,
        inspection: Inspection,
        viewers: Option<ViewerStats>,
        local_cluster: LocalClusterOverview,
    ) -> ClusterOverview {
        for node in &inspection.nodes {
            if let Some(response) = &node.response {
                self.lag.record(&node.name, &response.status);
                let last_state = LastState::new(node, &response.status, self.nodes.get(&node.name));
                self.nodes.insert(node.name.clone(), last_state);
            }
        }
        ClusterOverview {
            at_ms: inspection.at_ms,
            reported_by: "local-cluster".to_owned(),
            cluster: self.cluster.clone(),
            has_cells: inspection.nodes.iter().any(|node| node.name.cell().is_some()),
            nodes: inspection.nodes.iter().map(|node| self.node(node)).collect(),
            links: inspection.nodes.iter().flat_map(|node| self.links(node)).collect(),
            divergence: self.divergence(&inspection.nodes),
            conditions: inspection.conditions,
            viewers,
            local_cluster: Some(local_cluster),
        }
    }

    fn node(&self, node: &InspectedNode) -> NodeOverview {
        let last_state = self.nodes.get(&node.name);
        let response = node.response.as_ref();
        let status = response.map(|response| &response.status);
        let own_overview = response.and_then(|response| response.own_overview.as_ref());
        let readiness = status.and_then(|status| parse_word(&status.readiness)).unwrap_or(Readiness::Unknown);
        NodeOverview {
            name: node.name.to_string(),
            region: node.name.region().to_string(),
            url: Some(node.url.clone()),
            state: state(node, readiness, last_state),
            readiness,
            health: own_overview.and_then(|own_overview| own_overview.health.clone()),
            clock_offset_ms: response.map(NodeResponse::clock_offset_ms),
            digest: status.and_then(|status| status.digest.clone()),
            metrics: own_overview.and_then(|own_overview| own_overview.metrics.clone()),
            lag: self.lag(&node.name),
        }
    }

    /// Lag of a node behind each other node. If a node does not respond, its last known state
    /// counts.
    fn lag(&self, name: &NodeName) -> Vec<NodeLag> {
        let lags = self.lag.lags_ms(name).into_iter();
        lags.map(|(from, lag_ms)| NodeLag { from: from.to_string(), lag_ms }).collect()
    }

    fn links(&self, node: &InspectedNode) -> Vec<LinkOverview> {
        let rates = self.nodes.get(&node.name).map(|last_state| &last_state.rates);
        let Some(response) = &node.response else { return Vec::new() };
        let mut links = Vec::new();
        for peer in &response.status.peers {
            links.push(LinkOverview {
                from: node.name.to_string(),
                to: peer.name.clone(),
                state: parse_word(&peer.state).unwrap_or(LinkState::Unknown),
                rtt_ms: peer.rtt_ms,
                bytes_per_s: rates.and_then(|rates| rates.sent.get(&peer.name).copied()),
                last_error: peer.last_error.clone(),
            });
        }
        links
    }

    fn divergence(&self, nodes: &[InspectedNode]) -> Vec<Divergence> {
        let mut pairs = Vec::new();
        for (index, a) in nodes.iter().enumerate() {
            for b in &nodes[index + 1..] {
                if let Some(behind_ms) = self.lag.divergence_ms(&a.name, &b.name) {
                    pairs.push(Divergence {
                        a: a.name.to_string(),
                        b: b.name.to_string(),
                        behind_ms,
                        writes: None,
                    });
                }
            }
        }
        pairs
    }
}

/// Derives a node's state from its process and its response.
fn state(node: &InspectedNode, readiness: Readiness, last_state: Option<&LastState>) -> NodeState {
    match &node.process {
        ProcessState::Down { .. } => NodeState::Down,
        ProcessState::Paused { .. } => NodeState::Paused,
        ProcessState::Running { .. } if node.response.is_some() => match readiness {
            Readiness::CaughtUp => NodeState::Up,
            Readiness::CatchingUp
            | Readiness::NoReadyPeer
            | Readiness::Uninitialized
            | Readiness::Unknown => NodeState::Starting,
        },
        // It responded earlier but not now, so something blocks it.
        ProcessState::Running { .. }
            if last_state.is_some_and(|last_state| last_state.process == node.process) =>
        {
            NodeState::Unknown
        }
        ProcessState::Running { .. } => NodeState::Starting,
    }
}

impl LastState {
    fn new(node: &InspectedNode, response: &NodeStatus, previous: Option<&Self>) -> Self {
        let (baseline, rates) = match previous.filter(|previous| previous.origin == response.origin) {
            Some(previous) if response.uptime_ms >= previous.baseline.uptime_ms + RATE_PERIOD_MIN_MS => {
                (response.clone(), Rates::between(&previous.baseline, response))
            }
            Some(previous) => (previous.baseline.clone(), previous.rates.clone()),
            // A new origin starts a new baseline.
            None => (response.clone(), Rates::default()),
        };
        Self { process: node.process.clone(), origin: response.origin.clone(), baseline, rates }
    }
}

impl Rates {
    fn between(previous: &NodeStatus, response: &NodeStatus) -> Self {
        let elapsed_ms = response.uptime_ms - previous.uptime_ms;
        let mut sent = BTreeMap::new();
        for peer in &response.peers {
            if let Some(earlier) = previous.peers.iter().find(|earlier| earlier.name == peer.name) {
                sent.insert(peer.name.clone(), per_second(earlier.bytes_sent, peer.bytes_sent, elapsed_ms));
            }
        }
        Self { sent }
    }
}

#[expect(clippy::cast_precision_loss, reason = "a rate that is shown with a digit or two")]
fn per_second(previous: u64, now: u64, elapsed_ms: u64) -> f64 {
    now.saturating_sub(previous) as f64 * 1e3 / elapsed_ms as f64
}

impl NodeResponse {
    fn clock_offset_ms(&self) -> i64 {
        let offset = i64::try_from(self.status.now_ms.abs_diff(self.at_ms)).unwrap_or(i64::MAX);
        if self.status.now_ms < self.at_ms { -offset } else { offset }
    }
}

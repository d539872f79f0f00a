//! `GET /v1/admin/overview`: an overview of the cluster, as this node knows it.
//!
//! The console displays it. A local test cluster serves the same format for all its nodes, and adds
//! statistics of its viewers and the output of commands. Unknown values are absent, never guessed.
//! The event stream sends an overview every second, with rates since the previous one.

use std::time::Duration;

use axum::{Json, extract::State, response::Response};
use playmark_core::playback::to_ms;
use playmark_node::{Readiness, WriteError};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::{
    admin::{
        members::HealthView,
        status::{OriginStatus, PeerStatusView, StatusView, collect_status},
    },
    problems::Problem,
    server::{
        App,
        metrics::{self, MetricsSnapshot},
        openapi::responses::ServerSentEvent,
        streams::{self, EventSource},
    },
};

/// Interval between two overviews in the event stream.
const OVERVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// A snapshot of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct ClusterOverview {
    /// System time of the reporting node.
    at_ms: u64,
    /// The name of the reporting node.
    reported_by: String,
    /// The cluster's name.
    cluster: String,
    /// All known nodes.
    nodes: Vec<NodeOverview>,
    /// The links reported by nodes, one entry per direction.
    links: Vec<LinkOverview>,
    /// Simulated network conditions. Nodes always report none.
    #[schema(value_type = Vec<Object>)]
    conditions: [(); 0],
    /// How far this node is behind each of its peers.
    divergence: Vec<Divergence>,
    /// Present and true if the node has `cells_file`. `GET /v1/admin/cells` lists the cells.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_cells: bool,
}

/// The known state of a node.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::ToSchema)]
struct NodeOverview {
    name: String,
    region: String,
    /// The base URL of its HTTP API.
    url: Option<String>,
    /// The base URL for players. The host may be `0.0.0.0` or `[::]`.
    players_url: Option<String>,
    /// `up`, `starting`, `paused`, `down` or `unknown`.
    state: String,
    /// `caught-up`, or why the node is not serving players. `unknown` for peers.
    readiness: String,
    /// The node's health.
    health: HealthView,
    /// Whether the node has never stored a write.
    is_empty: Option<bool>,
    /// Identical on nodes with the same data.
    digest: Option<String>,
    /// The latest request metrics.
    metrics: Option<MetricsSnapshot>,
    /// The node's lag behind other nodes.
    lag: Vec<Lag>,
}

/// How far one node lags behind another.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
struct Lag {
    /// The other node.
    from: String,
    /// Time between the other node's newest write and the newest of its writes stored here.
    lag_ms: u64,
}

/// A link, as reported by the node at one end.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
struct LinkOverview {
    /// The reporting node.
    from: String,
    /// The peer at the other end.
    to: String,
    /// `up`, `dialing` or `down`.
    state: String,
    /// Round-trip time.
    rtt_ms: Option<u64>,
    /// Bytes sent per second.
    bytes_per_s: Option<f64>,
    /// The last error.
    last_error: Option<String>,
}

/// The difference between two nodes.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
struct Divergence {
    /// The first node.
    a: String,
    /// The second node.
    b: String,
    /// The first node's lag, or 0 if it holds every write the second has announced.
    behind_ms: u64,
    /// Number of missing writes. Nodes do not count them.
    writes: Option<u64>,
}

/// Metrics for the last half hour.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct MetricsHistory {
    /// Interval between snapshots.
    interval_ms: u64,
    /// The snapshots, oldest first.
    snapshots: Vec<MetricsSnapshot>,
}

#[utoipa::path(
    get,
    path = "/v1/admin/overview",
    tag = "operations",
    summary = "Get the cluster overview",
    description = "This node's view of nodes, links and lag, as shown in the console. Only the stream \
        includes rates.",
    responses((status = 200, description = "The overview.", body = ClusterOverview)),
)]
pub(crate) async fn get_overview(State(app): State<App>) -> Json<ClusterOverview> {
    Json(build_overview(&app, &collect_status(&app).await, None))
}

#[utoipa::path(
    get,
    path = "/v1/admin/overview/events",
    tag = "operations",
    summary = "Stream the cluster overview",
    description = "Sends an `overview` server-sent event immediately, then once a second.",
    responses((status = 200, description = "The stream.", content_type = "text/event-stream", body = ServerSentEvent)),
)]
pub(crate) async fn follow_overview(State(app): State<App>) -> Result<Response, Problem> {
    if app.node.is_shutting_down() {
        return Err(WriteError::ShuttingDown.into());
    }
    Ok(streams::respond(None, OverviewStream { app, previous: None }))
}

#[utoipa::path(
    get,
    path = "/v1/admin/overview/history",
    tag = "operations",
    summary = "Get metrics for the last half hour",
    description = "This node's requests, errors, latency and lag, sampled every few seconds for the \
        console's charts.",
    responses((status = 200, description = "The metrics.", body = MetricsHistory)),
)]
pub(crate) async fn get_metrics_history(State(app): State<App>) -> Result<Json<MetricsHistory>, Problem> {
    let snapshots = app.metrics.history.snapshots();
    Ok(Json(MetricsHistory { interval_ms: to_ms(metrics::SNAPSHOT_INTERVAL), snapshots }))
}

/// An open event stream.
struct OverviewStream {
    app: App,
    previous: Option<StatusView>,
}

impl EventSource for OverviewStream {
    /// Ends if the node shuts down.
    async fn next(&mut self) -> Option<Vec<u8>> {
        if self.previous.is_some() {
            sleep(OVERVIEW_INTERVAL).await;
        }
        if self.app.node.is_shutting_down() {
            return None;
        }
        let status = collect_status(&self.app).await;
        let overview = build_overview(&self.app, &status, self.previous.as_ref());
        self.previous = Some(status);
        let overview = serde_json::to_string(&overview).expect("an overview can be encoded as JSON");
        Some(format!("event: overview\ndata: {overview}\n\n").into())
    }
}

/// Creates an overview from the status of the node. Rates need the previous status.
fn build_overview(app: &App, status: &StatusView, previous: Option<&StatusView>) -> ClusterOverview {
    let name = &status.label(&status.name, &status.region);
    let mut links = Vec::new();
    let mut lag = Vec::new();
    let mut divergence = Vec::new();
    for peer in &status.peers {
        let peer_name = status.label(&peer.name, &peer.region);
        links.push(LinkOverview {
            from: name.clone(),
            to: peer_name.clone(),
            state: peer.state.clone(),
            rtt_ms: peer.rtt_ms,
            bytes_per_s: per_s(previous, status, |status| {
                let is_same =
                    |other: &&PeerStatusView| other.name == peer.name && other.region == peer.region;
                status.peers.iter().find(is_same).map(|peer| peer.bytes_sent)
            }),
            last_error: peer.last_error.clone(),
        });
        let origin = status.vector.iter().find(|entry| Some(&entry.origin) == peer.origin.as_ref());
        if let Some(&OriginStatus { lag_ms, .. }) = origin {
            lag.push(Lag { from: peer_name.clone(), lag_ms });
            divergence.push(Divergence { a: name.clone(), b: peer_name, behind_ms: lag_ms, writes: None });
        }
    }
    let mut nodes = Vec::new();
    for member in &status.members {
        let is_linked = status
            .peers
            .iter()
            .any(|peer| peer.name == member.name && peer.region == member.region && peer.state == "up");
        nodes.push(NodeOverview {
            name: status.label(&member.name, &member.region),
            region: member.region.clone(),
            state: if is_linked { "up" } else { "unknown" }.to_owned(),
            readiness: "unknown".to_owned(),
            health: member.health.clone(),
            ..NodeOverview::default()
        });
    }
    if let Some(own) = nodes.first_mut() {
        let is_caught_up = status.readiness == Readiness::CaughtUp.as_str();
        own.players_url.clone_from(&app.players_url);
        own.state = String::from(if is_caught_up { "up" } else { "starting" });
        own.readiness.clone_from(&status.readiness);
        own.is_empty = Some(status.vector.is_empty());
        own.digest = Some(status.digest.clone());
        own.metrics = app.metrics.history.latest();
        own.lag = lag;
    }
    ClusterOverview {
        at_ms: status.now_ms,
        reported_by: name.clone(),
        cluster: status.cluster.clone(),
        nodes,
        links,
        conditions: [],
        divergence,
        has_cells: app.cells.is_some(),
    }
}

/// The increase of a counter per second.
fn per_s(
    previous: Option<&StatusView>,
    status: &StatusView,
    counter: impl Fn(&StatusView) -> Option<u64>,
) -> Option<f64> {
    let increase = counter(status)?.saturating_sub(counter(previous?)?);
    let elapsed_ms = status.uptime_ms.checked_sub(previous?.uptime_ms)?;
    #[expect(clippy::cast_precision_loss, reason = "rates are shown with few digits")]
    (elapsed_ms > 0).then(|| increase as f64 * 1_000.0 / elapsed_ms as f64)
}

//! A client for the HTTP API of the nodes, as players and operators use it.
//!
//! It relies only on the API documentation.

mod messages;

pub use self::messages::{
    Event, Heartbeat, HeartbeatResult, HeartbeatResults, NodeStatus, OfflineSession, OpenedSession,
    OriginStatus, PeerStatus, ProblemDocument, ResumePoint, SessionToken, Stamp, SyncRequest, SyncResponse,
    UnreachableRegion,
};

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    body::Bytes,
    http::{HeaderName, Request, Response, StatusCode, header, request::Builder},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use self::messages::Cells;
use crate::{http::HttpClient, wan::PlayerPartitions, web::ClusterOverview};

/// A client for the API of any node. Cheap to clone, because clones share connections.
#[derive(Clone, Default, Debug)]
pub struct Api {
    http: HttpClient,
    /// The routing hint, if the client is for one profile. Cells never change in a local cluster.
    cell: Option<Arc<OnceLock<String>>>,
    /// Regions that the client cannot reach, if it is a player.
    partitions: Option<PlayerPartitions>,
}

/// Whether a node serves requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ready {
    /// The node serves requests.
    Yes,
    /// The node is copying data that it missed.
    CatchingUp,
    /// The node does not respond or is not ready.
    No,
}

/// What an acknowledged write survives at least.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// The end of the node's process.
    Process,
    /// The loss of the node's disk.
    Replicated,
}

impl Durability {
    fn of(response: &Response<Bytes>) -> Self {
        let level = header_text(response, &HeaderName::from_static("playmark-durability"));
        if level.as_deref() == Some("replicated") { Self::Replicated } else { Self::Process }
    }
}

/// Error of a request.
#[derive(Debug)]
pub enum ApiError {
    /// No complete response. A write may have been stored. Retry at any node.
    NoResponse(String),
    /// The node rejected the request.
    Rejected(Problem),
}

/// Reason why a node rejected a request.
#[derive(Debug)]
pub struct Problem {
    /// HTTP status.
    pub status: StatusCode,
    /// Readiness, if the node has not caught up.
    pub readiness: String,
    /// Explanation from the node.
    pub detail: String,
    /// Renewed token of the session.
    pub token: Option<Arc<str>>,
    /// Time before which the node wants no further request.
    pub retry_after: Option<Duration>,
}

impl Api {
    /// A client for the requests of one profile. It repeats `Playmark-Cell` of a response as `?cell=`.
    #[must_use]
    pub fn for_one_profile(&self) -> Self {
        Self { cell: Some(Arc::default()), ..self.clone() }
    }

    /// A client for a player. Its requests to a region that is isolated from the players fail.
    #[must_use]
    pub fn for_player(&self, partitions: &PlayerPartitions) -> Self {
        Self { partitions: Some(partitions.clone()), ..self.for_one_profile() }
    }

    /// The cell of the profile, if a response to this client has named it.
    pub fn cell(&self) -> Option<&str> {
        self.cell.as_ref()?.get().map(String::as_str)
    }

    /// Opens a session. The response contains the resume point.
    pub async fn open(
        &self,
        node: &str,
        profile: &str,
        content: &str,
        device: &str,
    ) -> Result<OpenedSession, ApiError> {
        let body = BTreeMap::from([("profile", profile), ("content", content), ("device", device)]);
        parse_json(&self.post(node, "/v1/sessions", &body).await?)
    }

    /// Sends one heartbeat.
    pub async fn heartbeat(&self, node: &str, heartbeat: &Heartbeat) -> Result<HeartbeatResult, ApiError> {
        let response = self.post(node, "/v1/heartbeats", heartbeat).await?;
        let dot = header_text(&response, &DOT);
        if response.status() == StatusCode::NO_CONTENT {
            return Ok(HeartbeatResult { dot, ..HeartbeatResult::default() });
        }
        let HeartbeatResults { mut results } = parse_json(&response)?;
        let result = results.pop().unwrap_or_default();
        Ok(HeartbeatResult { dot: result.dot.or(dot), ..result })
    }

    /// Sends several heartbeats, one per line.
    pub async fn heartbeats(&self, node: &str, lines: String) -> Result<HeartbeatResults, ApiError> {
        parse_json(&self.post_bytes(node, "/v1/heartbeats", "application/x-ndjson", lines.into()).await?)
    }

    /// The same with a minimum durability. Returns the results, and the durability that they have.
    pub async fn send_batch(
        &self,
        node: &str,
        lines: String,
        durability: Durability,
    ) -> Result<(Vec<HeartbeatResult>, Durability), ApiError> {
        let path = match durability {
            Durability::Process => "/v1/heartbeats",
            Durability::Replicated => "/v1/heartbeats?durability=replicated",
        };
        let response = self.post_bytes(node, path, "application/x-ndjson", lines.into()).await?;
        let HeartbeatResults { results } = parse_json(&response)?;
        Ok((results, Durability::of(&response)))
    }

    /// Closes an account, and waits briefly for a peer. Returns the durability that it has.
    pub async fn close_account(&self, node: &str, profile: &str) -> Result<Durability, ApiError> {
        let request =
            Request::delete(self.url(node, &format!("/v1/profiles/{profile}/account?durability=replicated")));
        Ok(Durability::of(&self.send_request(request, Bytes::new()).await?))
    }

    /// Sends the sessions or heartbeats of a device that was offline.
    pub async fn sync(&self, node: &str, request: &SyncRequest) -> Result<SyncResponse, ApiError> {
        parse_json(&self.post(node, "/v1/sync", request).await?)
    }

    /// Reads a resume point. The node waits briefly for the write `after`.
    pub async fn resume_point(
        &self,
        node: &str,
        profile: &str,
        content: &str,
        after: Option<&str>,
    ) -> Result<ResumePoint, ApiError> {
        let after = after.map_or_default(|dot| format!("?after={dot}"));
        parse_json(&self.get(node, &(resume_point_path(profile, content) + &after)).await?)
    }

    /// Permanently erases a profile or a part of it, such as `ada/titles/metropolis`.
    pub async fn erase(&self, node: &str, path: &str) -> Result<(), ApiError> {
        let request = Request::delete(self.url(node, &format!("/v1/profiles/{path}")));
        self.send_request(request, Bytes::new()).await.map(drop)
    }

    /// Reads the fields of a resume point on which all replicas converge.
    pub async fn replicated_fields(
        &self,
        node: &str,
        profile: &str,
        content: &str,
    ) -> Result<Value, ApiError> {
        let response = self.get(node, &resume_point_path(profile, content)).await?;
        let mut fields: Map<String, Value> = parse_json(&response)?;
        fields.retain(|name, _| !NODE_FIELDS.contains(&name.as_str()));
        Ok(fields.into())
    }

    /// Reads the status of a node, at its address for operators.
    pub async fn status(&self, node: &str) -> Result<NodeStatus, ApiError> {
        parse_json(&self.get(node, "/v1/admin/status").await?)
    }

    /// Reads an overview of the cluster, at a node's address for operators.
    pub async fn overview(&self, node: &str) -> Result<ClusterOverview, ApiError> {
        parse_json(&self.get(node, "/v1/admin/overview").await?)
    }

    /// Returns whether a node reaches all cells, and they serve. `node` is its address for operators.
    pub async fn are_all_cells_serving(&self, node: &str) -> bool {
        let response = self.get(node, "/v1/admin/cells").await;
        let Ok(Cells { cells }) = response.and_then(|response| parse_json(&response)) else { return false };
        cells.iter().all(|cell| cell.state.as_deref() == Some("serving"))
    }

    /// Downloads a file from a node.
    pub async fn file(&self, node: &str, path: &str) -> Result<Response<Bytes>, ApiError> {
        self.get(node, path).await
    }

    /// Returns whether a node serves reads. It rejects writes if its clock is wrong.
    pub async fn ready(&self, node: &str) -> Ready {
        match self.get(node, "/readyz/reads").await {
            Ok(_) => Ready::Yes,
            Err(ApiError::Rejected(problem)) if problem.readiness == CATCHING_UP => Ready::CatchingUp,
            Err(_) => Ready::No,
        }
    }

    fn url(&self, node: &str, path: &str) -> String {
        let Some(cell) = self.cell() else { return format!("{node}{path}") };
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{node}{path}{separator}cell={cell}")
    }

    async fn get(&self, node: &str, path: &str) -> Result<Response<Bytes>, ApiError> {
        self.send_request(Request::get(self.url(node, path)), Bytes::new()).await
    }

    async fn post(
        &self,
        node: &str,
        path: &'static str,
        body: &impl Serialize,
    ) -> Result<Response<Bytes>, ApiError> {
        let body = serde_json::to_vec(body).expect("requests can be encoded as JSON");
        self.post_bytes(node, path, "application/json", body.into()).await
    }

    async fn post_bytes(
        &self,
        node: &str,
        path: &'static str,
        content_type: &'static str,
        body: Bytes,
    ) -> Result<Response<Bytes>, ApiError> {
        let request = Request::post(self.url(node, path)).header(header::CONTENT_TYPE, content_type);
        self.send_request(request, body).await
    }

    async fn send_request(&self, request: Builder, body: Bytes) -> Result<Response<Bytes>, ApiError> {
        let request = request.body(body.into()).expect("the URL and the header are valid");
        if self.partitions.as_ref().is_some_and(|partitions| partitions.blocks(&request.uri().to_string())) {
            return Err(ApiError::NoResponse("isolated from the players".to_owned()));
        }
        let response = self.http.send(request).await.map_err(ApiError::NoResponse)?;
        if let Some(cell) = &self.cell
            && let Some(name) = header_text(&response, &CELL)
        {
            cell.get_or_init(|| name);
        }
        if response.status().is_success() {
            Ok(response)
        } else {
            Err(ApiError::Rejected(problem(&response)))
        }
    }
}

/// The fields of a resume point that depend on the node: its new session, its warnings, and its clock. The clock
/// decides for how long `resume_position_ms` offers a position in the credits.
const NODE_FIELDS: [&str; 5] = ["token", "anchor_ms", "stale", "unreachable", "resume_position_ms"];

const CATCHING_UP: &str = "catching-up";

const CELL: HeaderName = HeaderName::from_static("playmark-cell");

const DOT: HeaderName = HeaderName::from_static("playmark-dot");

/// URL of a title's resume point.
pub fn resume_point_url(node: &str, profile: &str, content: &str) -> String {
    format!("{node}{}", resume_point_path(profile, content))
}

fn resume_point_path(profile: &str, content: &str) -> String {
    format!("/v1/profiles/{profile}/resume-points/{content}")
}

fn parse_json<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, ApiError> {
    serde_json::from_slice(response.body())
        .map_err(|error| ApiError::NoResponse(format!("invalid response: {error}")))
}

fn problem(response: &Response<Bytes>) -> Problem {
    // If the body is not a problem document, only the status is known.
    let document: ProblemDocument = serde_json::from_slice(response.body()).unwrap_or_default();
    let retry_after_s = header_text(response, &header::RETRY_AFTER).and_then(|text| text.parse().ok());
    Problem {
        status: response.status(),
        readiness: document.readiness.unwrap_or_default(),
        detail: document.detail.or(document.title).unwrap_or_default(),
        token: document.token,
        retry_after: retry_after_s.map(Duration::from_secs),
    }
}

fn header_text(response: &Response<Bytes>, name: &HeaderName) -> Option<String> {
    response.headers().get(name)?.to_str().ok().map(str::to_owned)
}

impl ApiError {
    /// Time before which the node wants no further request.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::NoResponse(_) => None,
            Self::Rejected(problem) => problem.retry_after,
        }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoResponse(reason) => f.write_str(reason),
            Self::Rejected(problem) => write!(f, "{}: {}", problem.status.as_u16(), problem.detail),
        }
    }
}

impl std::error::Error for ApiError {}

#[cfg(test)]
mod tests {
    use axum::{Router, http::Uri};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_the_client_of_a_profile_repeats_its_cell() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = format!("http://{}", listener.local_addr().unwrap());
        let echo = Router::new().fallback(async |url: Uri| ([(CELL, "a")], url.to_string()));
        tokio::spawn(async move { axum::serve(listener, echo).await });

        let shared = Api::default();
        let own = shared.for_one_profile();
        for (api, path, sent) in [
            (&own, "/x", "/x"),
            (&own, "/x", "/x?cell=a"),
            (&own, "/x?after=1", "/x?after=1&cell=a"),
            (&shared, "/x", "/x"),
            (&shared, "/x", "/x"),
        ] {
            assert_eq!(api.get(&node, path).await.unwrap().body(), sent);
        }
    }
}

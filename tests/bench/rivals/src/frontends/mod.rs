//! The programs that the other designs need around their stores: HTTP servers, forwarders and workers.
//!
//! An HTTP server is Playmark's own, with positions stored elsewhere.
//!
//! All handlers read the same requests as Playmark, and store a position with a timestamp: the time in
//! the token, plus the elapsed time of the heartbeat. The store keeps the newest one, so a late heartbeat
//! changes nothing. Connections to a store belong to a thread, so no request changes threads.
//!
//! They do less than Playmark: they verify no signature, add no CORS headers, count nothing, and keep
//! one position for a title instead of one for each session. Their "continue watching" is empty, except in
//! [`history`].

mod forwarder;
pub(crate) mod history;
mod postgres;
mod queue;
mod redis;

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result, bail};
use axum::{
    Router,
    body::to_bytes,
    extract::{Path, Request, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use playmark_http::listener::{BODY_BYTES_MAX, CONNECTIONS_MAX, Connections, Respond, Workers, serve};
use serde::Deserialize;
use tower_service::Service;

pub(crate) use self::postgres::connect as connect_to_postgres;
use self::{history::Store, queue::Queue, redis::Redis};

/// What a forwarder or a worker prints when it runs.
pub(crate) const STARTED: &str = "started";

/// Maximum time to connect to a store. It is short, so that a design notices the end of a partition soon. TCP alone
/// would double its pause after each failure.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum time for a batch to another region. A new connection needs several round trips for a large one.
const BATCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Time for which a forwarder or a worker lets a playing title wait: Playmark's longest window.
const LAZY_INTERVAL: Duration = Duration::from_secs(10);

/// Pause of a forwarder or a worker after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The fields of a heartbeat that the other designs use.
#[derive(Deserialize)]
struct Heartbeat<'a> {
    token: &'a str,
    elapsed_ms: i64,
    seq: i64,
    event: &'a str,
    position_ms: i64,
}

/// What the other designs store.
struct Row {
    /// `PROFILE/CONTENT`
    key: String,
    /// When the viewer was there, in milliseconds. Three digits of `seq` follow, which order a report and a
    /// seek in the same millisecond.
    stamp: i64,
    position_ms: i64,
}

/// Whether a request may be the last one of its session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    /// The title plays on, so the next heartbeat replaces this one.
    Playing,
    /// The viewer has paused, jumped or stopped.
    Action,
}

/// Stores positions.
trait Backend: Clone + Send + Sync + 'static {
    /// Stores the position unless there is a newer one. Returns when the store has acknowledged.
    fn put(&self, position: Row, urgency: Urgency) -> impl Future<Output = Result<()>> + Send;

    fn find(&self, key: String) -> impl Future<Output = Result<Option<i64>>> + Send;
}

/// Runs an HTTP server, a forwarder or a worker until the program ends.
pub(crate) async fn serve_as(role: &[String]) -> Result<()> {
    match role.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["http", listen, "redis", store] => serve_with(Redis::new(store)?, listen).await,
        ["http", listen, "queue", queue, database] => {
            serve_with(Queue::new(queue, database).await?, listen).await
        }
        ["http", listen, "redis-history", store] => serve_history(Store::Redis(store.into()), listen).await,
        ["http", listen, "postgres-history", store] => {
            serve_history(Store::Postgres(store.into()), listen).await
        }
        ["forwarder", local, first, second] => forwarder::forward(local, [first, second]).await,
        ["worker", queue, ref databases @ ..] => queue::work(queue, databases).await,
        _ => bail!("{role:?} is no role"),
    }
}

async fn serve_with<K: Backend>(backend: K, listen: &str) -> Result<()> {
    let router = Router::new()
        .route("/readyz", get(async || "ready"))
        .route("/v1/profiles/{profile}/resume-points/{content}", get(get_resume_point::<K>))
        .route("/v1/profiles/{profile}/continue-watching", get(async || "{}"))
        .with_state(backend.clone());
    listen_and_serve(Routes { backend, router }, listen).await
}

async fn serve_history(store: Store, listen: &str) -> Result<()> {
    listen_and_serve(ReadRoutes(history::router(store)), listen).await
}

async fn listen_and_serve(routes: impl Respond, listen: &str) -> Result<()> {
    let listener = tokio::net::TcpListener::bind(listen).await.context("the address is not free")?;
    println!("http listens on {}", listener.local_addr()?);
    let connections = Connections::new(CONNECTIONS_MAX, Vec::new());
    let workers = Workers::start(std::thread::available_parallelism()?.get())?;
    serve(listener, routes, None, connections, workers, std::future::pending()).await;
    Ok(())
}

struct ReadRoutes(Router);

impl Respond for ReadRoutes {
    async fn respond(&self, request: Request, _: SocketAddr) -> Response {
        let Ok(response) = self.0.clone().call(request).await;
        response
    }
}

struct Routes<K> {
    backend: K,
    router: Router,
}

impl<K: Backend> Respond for Routes<K> {
    async fn respond(&self, request: Request, _: SocketAddr) -> Response {
        // As in Playmark, heartbeats do not pass the router.
        if request.uri().path() == "/v1/heartbeats" {
            return post_heartbeats(&self.backend, request).await.into_response();
        }
        let Ok(response) = self.router.clone().call(request).await;
        response
    }
}

async fn post_heartbeats(backend: &impl Backend, request: Request) -> StatusCode {
    let Ok(body) = to_bytes(request.into_body(), BODY_BYTES_MAX).await else {
        return StatusCode::BAD_REQUEST;
    };
    let Some((position, urgency)) = parse_position(&body) else { return StatusCode::BAD_REQUEST };
    match backend.put(position, urgency).await {
        Ok(()) => StatusCode::NO_CONTENT,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Reads the heartbeats of one session, and keeps only the last one.
fn parse_position(body: &[u8]) -> Option<(Row, Urgency)> {
    let heartbeats: Vec<Heartbeat> = serde_json::from_slice(body).ok()?;
    let Heartbeat { token, elapsed_ms, seq, position_ms, .. } = *heartbeats.last()?;
    let mut claims = token.split(' ');
    let key = claims.next()?.to_owned();
    let opened_ms: i64 = claims.next()?.parse().ok()?;
    let position = Row { key, stamp: (opened_ms + elapsed_ms) * 1_000 + seq % 1_000, position_ms };
    let is_playing = heartbeats.iter().all(|heartbeat| heartbeat.event == "playing");
    Some((position, if is_playing { Urgency::Playing } else { Urgency::Action }))
}

async fn get_resume_point<K: Backend>(
    State(backend): State<K>,
    Path((profile, content)): Path<(String, String)>,
) -> (StatusCode, String) {
    match backend.find(format!("{profile}/{content}")).await {
        Ok(position_ms) => (StatusCode::OK, format!("{{\"position_ms\":{}}}", position_ms.unwrap_or(0))),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, String::new()),
    }
}

//! HTTP servers of the other designs: Playmark's own server, with positions stored elsewhere.
//!
//! All handlers read the same requests as Playmark, and store a position with a timestamp: the time in
//! the token, plus the elapsed time of the heartbeat. The store keeps the newest one, so a late heartbeat
//! changes nothing. Connections to a store belong to a thread, so no request changes threads.
//!
//! They do less than Playmark: they verify no signature, add no CORS headers, count nothing, and keep
//! one position for a title instead of one for each session.

mod bare;
mod nothing;
mod postgres;
mod queue;
mod redis;

use std::net::SocketAddr;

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

pub(crate) use self::queue::work;
use self::{
    postgres::{Commit, Postgres},
    redis::{Redis, Setup},
};

/// The argument that starts this program as an HTTP server.
pub(crate) const FRONTEND: &str = "frontend";

/// The argument that starts it as the worker behind the queue.
pub(crate) const WORKER: &str = "worker";

/// The fields of a heartbeat that the other designs use.
#[derive(Deserialize)]
struct Heartbeat<'a> {
    token: &'a str,
    elapsed_ms: i64,
    position_ms: i64,
}

/// What the other designs store.
struct Row {
    /// `PROFILE/CONTENT`
    key: String,
    /// When the viewer was there.
    time_ms: i64,
    position_ms: i64,
}

/// Stores positions.
trait Backend: Clone + Send + Sync + 'static {
    /// Stores each position unless there is a newer one. Returns when the store has acknowledged.
    fn put(&self, positions: Vec<Row>) -> impl Future<Output = Result<()>> + Send;

    fn find(&self, key: String) -> impl Future<Output = Result<Option<i64>>> + Send;
}

/// Serves with the backend of this name until the program ends.
pub(crate) fn open(backend: &str, store: &str, listen: &str) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(async {
        match backend {
            "bare" => bare::serve(listen),
            "nothing" => serve_with(nothing::Nothing, listen).await,
            "redis" => serve_with(Redis::new(store, Setup::Pipelined)?, listen).await,
            "redis-one-call" => serve_with(Redis::new(store, Setup::OneCall)?, listen).await,
            "redis-sentinel" => serve_with(Redis::new(store, Setup::Sentinel)?, listen).await,
            "postgres" => serve_with(Postgres::new(store, Commit::OnDisk).await?, listen).await,
            "postgres-async" => serve_with(Postgres::new(store, Commit::InMemory).await?, listen).await,
            "queue" => serve_with(queue::Queue::new(store).await?, listen).await,
            _ => bail!("no backend is named {backend}"),
        }
    })
}

async fn serve_with<K: Backend>(backend: K, listen: &str) -> Result<()> {
    let listener = tokio::net::TcpListener::bind(listen).await.context("the address is not free")?;
    println!("http listens on {}", listener.local_addr()?);
    let router = Router::new()
        .route("/readyz", get(async || "ready"))
        .route("/v1/profiles/{profile}/resume-points/{content}", get(get_resume_point::<K>))
        .with_state(backend.clone());
    let connections = Connections::new(CONNECTIONS_MAX, Vec::new());
    serve(listener, Routes { backend, router }, None, connections, Workers::start()?, std::future::pending())
        .await;
    Ok(())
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
    let Some(positions) = parse_positions(&body) else { return StatusCode::BAD_REQUEST };
    match backend.put(positions).await {
        Ok(()) => StatusCode::NO_CONTENT,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Reads a list of heartbeats, or one on each line. Keeps only the last one of a session.
fn parse_positions(body: &[u8]) -> Option<Vec<Row>> {
    let heartbeats: Vec<Heartbeat> = if body.starts_with(b"[") {
        serde_json::from_slice(body).ok()?
    } else {
        serde_json::Deserializer::from_slice(body).into_iter().collect::<Result<_, _>>().ok()?
    };
    let mut positions = Vec::new();
    for session in heartbeats.chunk_by(|one, next| one.token == next.token) {
        let Heartbeat { token, elapsed_ms, position_ms } = *session.last()?;
        let mut claims = token.split(' ');
        let key = claims.next()?.to_owned();
        let opened_ms: i64 = claims.next()?.parse().ok()?;
        positions.push(Row { key, time_ms: opened_ms + elapsed_ms, position_ms });
    }
    Some(positions)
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

//! The HTTP server in the test's process: its connection limit, and shutdown of the node.

use std::net::SocketAddr;

use playmark::{
    node::{self, Clock, GcOptions, Handle},
    playback::{Policy, TokenKeys},
    routes,
    server::{self, AppState, Connections, RequestGuard},
    store::{RocksOptions, TITLE_CACHE_BYTES},
    transport::NodeName,
};
use reqwest::Client;
use tempfile::TempDir;
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    sync::oneshot,
    task::JoinHandle,
};

use crate::{
    harness::{anonymous_heartbeat, expect_problem, resume_point_path},
    wait::{wait_until, with_timeout},
};

/// A node and its server in the test's process.
struct InProcessNode {
    _home: TempDir,
    node: node::Node,
    handle: Handle,
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    server: JoinHandle<()>,
}

impl InProcessNode {
    async fn start(connections: usize) -> Self {
        Self::start_with_streams(connections, server::STREAMS_MAX).await
    }

    async fn start_with_streams(connections: usize, streams: usize) -> Self {
        let home = TempDir::new().expect("a directory can be made");
        let options = node::Options {
            name: NodeName::new("node", "local".parse().expect("a region"), "local").expect("a name"),
            store: home.path().join("store"),
            members: home.path().join("members"),
            erasures: None,
            reserve_bytes: 0,
            title_cache_bytes: TITLE_CACHE_BYTES,
            rocks: RocksOptions::default(),
            replication: None,
            gc: GcOptions::default(),
        };
        let node = node::Node::start(options, Clock::start()).expect("the directory is new");
        let handle = node.handle();
        let keys = TokenKeys::new(&[7; 32]).expect("it is long enough");
        let mut app = AppState::new(handle.clone(), keys, Policy::default(), RequestGuard::default());
        let connections = Connections::new(connections, Vec::new());
        (app.streams.max, app.connections) = (streams, connections.clone());
        let router = routes::router(app.into());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it listens");
        let workers = server::Workers::start().expect("threads can be had");
        let (stop, stopped) = oneshot::channel();
        let server = tokio::spawn(server::serve(listener, router, None, connections, workers, async {
            let _ = stopped.await;
        }));
        Self { _home: home, node, handle, address, stop, server }
    }

    async fn get(&self, path: &str) -> reqwest::Response {
        with_timeout(Client::new().get(format!("http://{}{path}", self.address)).send())
            .await
            .expect("it answers")
    }

    async fn post_heartbeat(&self) -> reqwest::Response {
        let request = Client::new().post(format!("http://{}/v1/heartbeats", self.address));
        let request = request.json(&anonymous_heartbeat("metropolis", 61_000, "playing"));
        with_timeout(request.send()).await.expect("it answers")
    }
}

#[tokio::test]
async fn node_shutting_down_stays_live_and_readable_but_rejects_writes() {
    let fixture = InProcessNode::start(64).await;
    assert!(fixture.post_heartbeat().await.status().is_success());
    assert!(fixture.get("/readyz").await.status().is_success());
    fixture.handle.stop_accepting();
    expect_problem(fixture.get("/readyz").await, 503, "unavailable", "readiness").await;
    assert!(fixture.get("/healthz").await.status().is_success());
    let point: serde_json::Value =
        fixture.get(&resume_point_path("ada", "metropolis")).await.json().await.expect("it is JSON");
    assert_eq!(point["position_ms"], 61_000, "reads do not need the driver");

    with_timeout(fixture.node.shut_down()).await.expect("the store is sound");
    let (handle, address) = (fixture.handle, fixture.address);
    let client = Client::new();
    let url = |path: &str| format!("http://{address}{path}");
    let heartbeat =
        client.post(url("/v1/heartbeats")).json(&anonymous_heartbeat("metropolis", 99_000, "playing")).send();
    expect_problem(with_timeout(heartbeat).await.expect("it answers"), 503, "unavailable", "a heartbeat")
        .await;
    let status = with_timeout(client.get(url("/v1/admin/status")).send()).await.expect("it answers");
    assert!(status.status().is_success(), "operators can read the status");
    let point = with_timeout(client.get(url(&resume_point_path("ada", "metropolis"))).send())
        .await
        .expect("it answers");
    expect_problem(point, 503, "unavailable", "a read after the store was closed").await;
    assert!(!handle.is_ready());
    drop(fixture.stop);
    with_timeout(fixture.server).await.expect("it ends in order");
}

#[tokio::test]
async fn stream_over_the_limit_is_rejected_until_another_ends() {
    let fixture = InProcessNode::start_with_streams(64, 1).await;
    let path = "/v1/profiles/ada/events";
    let first = fixture.get(path).await;
    assert!(first.status().is_success());
    expect_problem(fixture.get(path).await, 503, "unavailable", "a second stream").await;
    assert!(fixture.get("/readyz").await.status().is_success());
    drop(first);
    wait_until(async || fixture.get(path).await.status().is_success()).await;
}

#[tokio::test]
async fn health_checks_succeed_at_the_connection_limit() {
    const CONNECTIONS: usize = 8;
    let fixture = InProcessNode::start(CONNECTIONS).await;
    let unread_responses = "GET /openapi.json HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(40);
    for partial_request in ["", "GET / HTTP/1.1\r\nX: ", &unread_responses] {
        let mut clients = Vec::new();
        for _ in 0..CONNECTIONS {
            let mut client = TcpStream::connect(fixture.address).await.expect("it listens");
            with_timeout(client.write_all(partial_request.as_bytes())).await.expect("it is open");
            clients.push(client);
        }
        for path in ["/healthz", "/readyz", "/metrics"] {
            assert_eq!(fixture.get(path).await.status(), 200, "{path} beside {partial_request:.20}");
        }
        drop(clients);
    }
    let metrics = fixture.get("/metrics").await.text().await.expect("it is text");
    let closed = "playmark_connections_closed_total{reason=\"server-limit\"} ";
    let closed = metrics.lines().find_map(|line| line.strip_prefix(closed)).expect("a metric");
    assert_ne!(closed, "0", "the limit was never reached");
}

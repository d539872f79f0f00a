//! A node whose driver stalls, and whose queue then fills. Its reads must admit what they miss, and it must keep
//! every heartbeat that it has acknowledged.

use std::fs;

use harness::{HttpClient, Node, ServeCommand, direct_client, session_heartbeat, wait_for, wait_until};
use playmark_node::INBOX_WRITES_MAX;
use reqwest::{Method, Response, header};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::stuck_reads::{routes, start_on_disk};
use crate::store::disk::Disk;

/// Reads that have a body, with that body. The test finds all others in the OpenAPI document.
const POSTED_READS: [(&str, &str); 3] = [
    ("POST /v1/profiles/{profile}/resume-points:batchGet", r#"{"contents":["film"]}"#),
    ("POST /v1/sessions", r#"{"profile":"ada","content":"film"}"#),
    ("POST /v1/sync", r#"{"profile":"ada","cursor":""}"#),
];

/// Reads whose body has no place for a warning.
const HEADER_ONLY: [&str; 2] = ["GET /v1/profiles/{profile}/export", "GET /v1/profiles/{profile}/settings"];

/// The largest request that may use the part of the queue that is kept for players.
const PLAYER_WRITES: usize = 64;

#[tokio::test]
async fn reads_are_stale_until_an_overloaded_node_has_committed_all_acked_heartbeats() {
    let mut fixture = Fixture::start_stalled().await;
    fixture.play().await;
    fixture.assert_reads_are_stale().await;
    fixture.fill_queue().await;
    fixture.play().await;
    fixture.assert_reads_are_stale().await;

    fs::remove_file(fixture.disk.stall_switch()).unwrap();
    // The queue drains meanwhile.
    let point = wait_for(async || {
        let point = fixture.node.resume_point("film").await;
        (point["stale"] != true).then_some(point)
    });
    assert_eq!(point.await["position_ms"], fixture.acked_ms);
}

#[tokio::test]
async fn acked_heartbeats_survive_the_kill_of_a_stalled_node() {
    let mut fixture = Fixture::start_stalled().await;
    fixture.play().await;
    // The read queues a promotion, which never reaches the store.
    assert_eq!(fixture.node.resume_point("film").await["stale"], true);
    fixture.play().await;
    fixture.node.kill().await;

    fs::remove_file(fixture.disk.stall_switch()).unwrap();
    let node = fixture.serve.start().await;
    assert_eq!(node.position("film").await, Some(fixture.acked_ms));
}

/// A node on which Ada plays a film.
struct Fixture {
    node: Node,
    serve: ServeCommand,
    disk: Disk,
    _home: TempDir,
    session: Value,
    seq: u32,
    /// The last position that the node has acknowledged.
    acked_ms: u64,
}

impl Fixture {
    /// Stores Ada's first position. The driver hangs in its next commit.
    async fn start_stalled() -> Self {
        let home = TempDir::new().unwrap();
        let serve = ServeCommand::new(home.path()).with_deferral_window_s(10);
        let disk = Disk::new();
        let node = start_on_disk(serve.clone(), &disk).await;
        let session = node.open_session("film").await;
        let acked_ms = 600_000;
        node.store_heartbeat(&session_heartbeat(&session, 1, acked_ms, "playing")).await;
        fs::write(disk.stall_switch(), []).unwrap();
        let mut fixture = Self { node, serve, disk, _home: home, session, seq: 1, acked_ms };
        fixture.play().await;
        assert!(fixture.acked_ms > acked_ms, "a deferred heartbeat does not need the driver");
        fixture
    }

    /// Sends Ada's next heartbeat, which the node may refuse.
    async fn play(&mut self) {
        self.seq += 1;
        let position_ms = 600_000 + u64::from(self.seq) * 100;
        let heartbeat = session_heartbeat(&self.session, self.seq, position_ms, "playing");
        let status = self.node.post_heartbeat(&heartbeat).await.status();
        if status.is_success() {
            self.acked_ms = position_ms;
        } else {
            assert_eq!(status, 503);
        }
    }

    /// Sends other viewers' heartbeats until the queue has no room for a single write.
    async fn fill_queue(&self) {
        // Until the node notices the stall, its status waits for the driver.
        wait_until(async || self.node.get("/readyz").await.status() == 503).await;
        assert_eq!(self.node.status_view().await.stalled.unwrap().phase, "committing");
        let queued = async || self.node.status_view().await.write_queue.len;
        loop {
            let before = queued().await;
            let size = (INBOX_WRITES_MAX - before).min(PLAYER_WRITES);
            if size == 0 {
                return;
            }
            let heartbeat =
                |n| json!({ "profile": format!("p{n}"), "content": "film", "position_ms": 61_000 });
            let batch: Value = (0..size).map(heartbeat).collect();
            let requests = ((INBOX_WRITES_MAX - before) / size).min(32);
            // Writes stay in the queue after their client has gone, so few connections can fill it.
            let mut clients = JoinSet::new();
            for _ in 0..requests {
                let client = HttpClient::new(self.node.address);
                let batch = batch.clone();
                clients.spawn(async move { client.post_heartbeat(&batch).await });
            }
            // A sweep can take some of the room, and a request is then refused.
            wait_until(async || {
                clients.try_join_next().is_some() || queued().await >= before + requests * size
            })
            .await;
        }
    }

    /// Checks every read of Ada's data. None can know her last position, because the driver commits nothing.
    async fn assert_reads_are_stale(&self) {
        let gets = routes().into_iter().filter(|route| route.starts_with("GET /v1/profiles/"));
        let posts = POSTED_READS.map(|(route, body)| (route.to_owned(), body));
        let mut responses = JoinSet::new();
        for (route, body) in gets.map(|route| (route, "")).chain(posts) {
            let (method, pattern) = route.split_once(' ').unwrap();
            let path =
                pattern.replace("{profile}", "ada").replace("{content}", "film").replace("{series}", "show");
            let request = direct_client()
                .request(method.parse::<Method>().unwrap(), format!("http://{}{path}", self.node.address))
                .header(header::CONTENT_TYPE, "application/json")
                .body(body);
            responses.spawn(async move { assert_stale(&route, request.send().await.unwrap()).await });
        }
        responses.join_all().await;
    }
}

async fn assert_stale(route: &str, mut response: Response) {
    // A sync also writes, so it fails instead.
    if route == "POST /v1/sync" {
        assert_eq!(response.status(), 503);
        return;
    }
    assert!(response.status().is_success(), "{route}: {}", response.status());
    if route.contains("{profile}") {
        assert!(response.headers().contains_key("playmark-stale"), "{route}");
    }
    if route.ends_with("/events") {
        let first = response.chunk().await.unwrap().unwrap();
        assert!(String::from_utf8_lossy(&first).contains("event: stale\n"), "{first:?}");
    } else if !HEADER_ONLY.contains(&route) {
        let body: Value = response.json().await.unwrap();
        assert_eq!(body["stale"], true, "{route}: {body}");
    }
}

//! Latency of resume points over HTTP.
//!
//! `cargo bench --bench resume`: 32 persistent connections with one request in flight each, then a
//! single one. Rounds alternate between resume points and the ceiling, `GET /healthz`, which does
//! nothing. Viewers are many more than connections. The results are medians of the ratios.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]

mod http_client;
mod process;

use std::{
    thread,
    time::{Duration, Instant},
};

use http_client::{Connection, HEALTH_CHECK, ResponseTimes, get_request, median_and_range, post_request};
use process::Node;

const ROUND: Duration = Duration::from_secs(2);

const PAIRS: usize = 9;

/// Viewers with a position in one title, from two sessions each.
const VIEWERS: usize = 20_000;

/// Heartbeats per request.
const BATCH: usize = 500;

/// A connection, and the viewer of its next request.
struct Client {
    connection: Connection,
    viewer: usize,
}

impl Client {
    fn health_check(&mut self) -> Duration {
        self.connection.expect_ok(HEALTH_CHECK)
    }

    fn resume_point(&mut self) -> Duration {
        // The step has no common divisor with the number of viewers, so it visits all of them.
        self.viewer = (self.viewer + 7_919) % VIEWERS;
        let path = format!("/v1/profiles/viewer-{}/resume-points/film", self.viewer);
        self.connection.expect_ok(&get_request(&path))
    }
}

/// Heartbeats from two sessions of every viewer.
fn send_heartbeats(node: &Node) {
    let mut connection = Connection::new(node.connect());
    let viewers: Vec<_> = (0..VIEWERS).collect();
    for (number, batch) in viewers.chunks(BATCH).chain(viewers.chunks(BATCH)).enumerate() {
        let session = if number < VIEWERS / BATCH { "TV" } else { "phone" };
        let mut body = String::new();
        for viewer in batch {
            let line = format!(
                "{{\"profile\":\"viewer-{viewer}\",\"content\":\"film\",\"session\":\"{session}\",\"event\":\"playing\",\"position_ms\":61000,\"played_ms\":9000}}\n"
            );
            body += &line;
        }
        connection.expect_ok(&post_request("/v1/heartbeats", "application/x-ndjson", &body));
    }
}

/// Repeats a request on every connection for a round.
fn round(clients: &mut [Client], request: fn(&mut Client) -> Duration) -> ResponseTimes {
    let started_at = Instant::now();
    thread::scope(|scope| {
        let started: Vec<_> = clients
            .iter_mut()
            .map(|client| scope.spawn(|| run_client(started_at, request, client)))
            .collect();
        let times = started.into_iter().flat_map(|handle| handle.join().expect("it answers"));
        ResponseTimes::new(times.collect())
    })
}

fn compare(node: &Node, connections: usize) {
    let mut clients = Vec::new();
    for number in 0..connections {
        clients.push(Client {
            connection: Connection::new(node.connect()),
            viewer: number * VIEWERS / connections,
        });
    }
    round(&mut clients, Client::resume_point);
    let mut ratios = [Vec::new(), Vec::new()];
    println!("connections: {connections}");
    for _ in 0..PAIRS {
        let (health_check, points) =
            (round(&mut clients, Client::health_check), round(&mut clients, Client::resume_point));
        println!(
            "  health check: p50 {:?} p99 {:?}; resume point: p50 {:?} p99 {:?}",
            health_check.quantile(500),
            health_check.quantile(990),
            points.quantile(500),
            points.quantile(990)
        );
        for (ratios, per_mille) in ratios.iter_mut().zip([500, 990]) {
            let [health_check, point] =
                [&health_check, &points].map(|times| times.quantile(per_mille).as_secs_f64());
            ratios.push(point / health_check);
        }
    }
    let [p50, p99] = ratios.map(median_and_range);
    println!("resume point relative to health check, {connections} connections: p50 {p50}, p99 {p99}");
}

fn main() {
    let node = Node::start();
    send_heartbeats(&node);
    compare(&node, 32);
    compare(&node, 1);
}

fn run_client(
    started_at: Instant,
    request: fn(&mut Client) -> Duration,
    client: &mut Client,
) -> Vec<Duration> {
    let mut times = Vec::new();
    while started_at.elapsed() < ROUND {
        times.push(request(client));
    }
    times
}

//! Throughput of batched heartbeats, as gateways send them.
//!
//! `cargo bench --bench batches`: over each of four persistent connections, requests with 512
//! heartbeats follow each other, of 100,000 viewers who already have a position. Rounds alternate
//! between a node and the ceiling, which is the same HTTP server with a handler that only reads the
//! body. A number after `--` sets the seconds per round.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]

mod http_client;
mod null_server;
mod process;

use std::{
    fmt::Write,
    ops::Range,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use http_client::{Connection, median_and_range, post_request};
use process::Node;

/// The node's allocator: this program is a server too.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Maximum number of heartbeats in a request.
const BATCH: u64 = 512;
const SENDERS: u64 = 4;
const VIEWERS: u64 = 100_000;

/// Default duration of a round.
const ROUND: Duration = Duration::from_secs(3);
const ROUNDS: usize = 5;

fn main() {
    if std::env::args().any(|arg| arg == null_server::NULL_SERVER) {
        return null_server::run();
    }
    let duration_arg = std::env::args().find_map(|arg| arg.parse().ok().map(Duration::from_secs));
    let duration = duration_arg.unwrap_or(ROUND);
    let (node, null_server) = (Node::start(), Node::start_self(null_server::NULL_SERVER));
    thread::scope(|scope| {
        for sender in 0..SENDERS {
            let mut connection = Connection::new(node.connect());
            scope.spawn(move || {
                let viewers = share(sender);
                for first in viewers.clone().step_by(usize::try_from(BATCH).expect("it is small")) {
                    connection.send(&heartbeats(first..viewers.end.min(first + BATCH), 60_000));
                }
            });
        }
    });
    println!(
        "heartbeats/s, CPU time and written bytes per heartbeat: first not stored, then stored by a node"
    );
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let [null_rate, node_rate] = [&null_server, &node].map(|server| round(server, duration));
        ratios.push(node_rate / null_rate);
    }
    println!("relative to heartbeats that are not stored: {}", median_and_range(ratios));
    println!("node with {VIEWERS} viewers: at most {} KiB", node.peak());
}

fn share(sender: u64) -> Range<u64> {
    let share = VIEWERS / SENDERS;
    sender * share..(sender + 1) * share
}

/// Sends batches for a round. Returns the number of heartbeats per second.
fn round(server: &Node, duration: Duration) -> f64 {
    let (cpu_time, written) = (server.cpu_time(), server.written());
    let (started_at, sent) = (Instant::now(), AtomicU64::new(0));
    thread::scope(|scope| {
        for sender in 0..SENDERS {
            let (sent, mut connection) = (&sent, Connection::new(server.connect()));
            scope.spawn(move || {
                let (viewers, mut first) = (share(sender), 0);
                while started_at.elapsed() < duration {
                    let from = viewers.start + first % (viewers.end - viewers.start - BATCH);
                    connection
                        .send(&heartbeats(from..from + BATCH, 60_000 + started_at.elapsed().as_millis()));
                    sent.fetch_add(BATCH, Ordering::Relaxed);
                    first += BATCH;
                }
            });
        }
    });
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let sent = sent.into_inner() as f64;
    let rate = sent / started_at.elapsed().as_secs_f64();
    let cpu_time = server.cpu_time().saturating_sub(cpu_time).as_secs_f64() * 1e6 / sent;
    #[expect(clippy::cast_precision_loss, reason = "a size for people")]
    let written = (server.written() - written) as f64 / sent;
    println!("{rate:>10.0} {cpu_time:>6.2} µs {written:>6.0} B");
    rate
}

fn heartbeats(viewers: Range<u64>, position_ms: u128) -> String {
    let mut body = String::new();
    for viewer in viewers {
        writeln!(
            body,
            "{{\"profile\":\"viewer-{viewer}\",\"content\":\"film\",\"event\":\"playing\",\"position_ms\":{position_ms},\"played_ms\":9000}}"
        )
        .expect("there is memory");
    }
    post_request("/v1/heartbeats", "application/x-ndjson", &body)
}

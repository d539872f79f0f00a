//! Costs of a node by the size of its store.
//!
//! `tests/bench/run sizes [PROFILES…]`: starts nodes on stores with 100,000, a million and
//! ten million registers (500, 5,000 and 50,000 profiles). 32 viewers send heartbeats to each node
//! in turn, over persistent connections. At the end each node is killed and restarted.
//!
//! Needs about 2 GB in the temporary directory (`TMPDIR`) while it runs.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]

use std::{
    thread,
    time::{Duration, Instant},
};

use bench::{
    dataset,
    http_client::{Connection, ResponseTimes, get_request, median_and_range, post_request},
    process::Node,
};
use tempfile::TempDir;

const PROFILES: [u64; 3] = [500, 5_000, 50_000];
const VIEWERS: usize = 32;

const ROUND: Duration = Duration::from_secs(2);
const ROUNDS: usize = 7;

/// A node on a filled store.
struct FilledNode {
    registers: u64,
    bytes: u64,
    started: Duration,
    resident: usize,
    node: Node,
    /// Heartbeats per second and their p99, for each round.
    rates: Vec<f64>,
    p99: Vec<f64>,
}

fn main() {
    let args: Vec<u64> = std::env::args().filter_map(|arg| arg.parse().ok()).collect();
    let sizes = if args.is_empty() { PROFILES.to_vec() } else { args };
    let mut nodes: Vec<_> = sizes.into_iter().map(start).collect();
    for number in 0..=ROUNDS {
        for filled in &mut nodes {
            let (rate, p99) = round(&filled.node);
            // Caches are cold in the first round.
            if number > 0 {
                filled.rates.push(rate);
                filled.p99.push(p99);
            }
        }
    }
    let smallest = (nodes[0].rates.clone(), nodes[0].p99.clone());
    println!(
        "| registers | B per register on disk | start | start after a crash | memory | heartbeats/s relative to the first | p99 relative to the first |"
    );
    println!("|---|---|---|---|---|---|---|");
    for filled in nodes {
        let rates = ratio(&filled.rates, &smallest.0);
        let p99 = ratio(&filled.p99, &smallest.1);
        let (_node, restarted) = started(filled.node.crash());
        println!(
            "| {} | {} | {:.2} s | {:.2} s | {} MiB | {rates} | {p99} |",
            filled.registers,
            filled.bytes / filled.registers,
            filled.started.as_secs_f64(),
            restarted.as_secs_f64(),
            filled.resident / 1024,
        );
    }
}

fn start(profiles: u64) -> FilledNode {
    let home = TempDir::new().expect("a directory can be made");
    let store = home.path().join("data").join("store");
    let registers = dataset::fill(&store, profiles);
    eprintln!("{registers} registers written");
    let bytes = dataset::bytes(&store);
    let (node, started) = started(home);
    let resident = node.resident();
    let rates = Vec::new();
    let p99 = Vec::new();
    FilledNode { registers, bytes, started, resident, node, rates, p99 }
}

/// Starts a node. Returns it with the time until its first response.
fn started(home: TempDir) -> (Node, Duration) {
    let started_at = Instant::now();
    let node = Node::start_in(home);
    Connection::new(node.connect()).expect_ok(&get_request("/readyz"));
    (node, started_at.elapsed())
}

/// Sends heartbeats for a round. Returns the number per second, and their p99 in seconds.
fn round(node: &Node) -> (f64, f64) {
    let started_at = Instant::now();
    let times: Vec<Duration> = thread::scope(|scope| {
        let mut viewers = Vec::new();
        for viewer in 0..VIEWERS {
            let mut connection = Connection::new(node.connect());
            viewers.push(scope.spawn(move || {
                let mut times = Vec::new();
                while started_at.elapsed() < ROUND {
                    times.push(connection.expect_no_content(&heartbeat(viewer, started_at)));
                }
                times
            }));
        }
        viewers.into_iter().flat_map(|viewer| viewer.join().expect("it is answered")).collect()
    });
    let times = ResponseTimes::new(times);
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = times.count() as f64 / started_at.elapsed().as_secs_f64();
    (rate, times.quantile(990).as_secs_f64())
}

fn heartbeat(viewer: usize, started_at: Instant) -> String {
    let body = format!(
        r#"{{"profile":"household-{viewer}","content":"film","event":"playing","position_ms":{},"played_ms":9000}}"#,
        60_000 + started_at.elapsed().as_millis()
    );
    post_request("/v1/heartbeats", "application/json", &body)
}

fn ratio(own: &[f64], smallest: &[f64]) -> String {
    median_and_range(own.iter().zip(smallest).map(|(own, smallest)| own / smallest).collect())
}

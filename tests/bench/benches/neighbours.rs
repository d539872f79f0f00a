//! Latency of a viewer's heartbeats while other clients misbehave.
//!
//! `tests/bench/run neighbours`: for each kind of bad client, rounds with
//! and without them alternate. A round measures heartbeats of one viewer, sent one after the other.
//! The p99 with bad clients should be at most twice the p99 without them. Health checks run during
//! each round and must all succeed. Further words choose the kinds whose names contain them.
//!
//! With `--against BINARY`, all rounds have bad clients, and this build alternates with the other one.
//! That shows whether a change makes viewers wait longer.
//!
//! The node may open 1,024 files, which is a common limit. It trusts the proxy on loopback, so that
//! bad clients can have different addresses and the limits for addresses apply.
//!
//! Real clients do not use the node's cores. So the node runs on one half of the cores, and all
//! clients on the other. The bad clients have a process with idle priority, so that they do not delay
//! the viewer. That alone is not enough: on shared cores, Linux lets them run for up to 2 ms while the
//! node has work.

#![expect(clippy::disallowed_methods, reason = "it measures latency; no run of it sees the time")]

use std::{
    env,
    future::pending,
    io,
    net::SocketAddr,
    num::NonZero,
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use bench::{
    http_client::{Connection, HEALTH_CHECK, ResponseTimes, median_and_range},
    process::{Node, node_binary},
};
use clap::{Parser, value_parser};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    runtime,
    task::JoinSet,
};

#[derive(Parser)]
struct Flags {
    /// Measures only the kinds of bad clients whose names contain one of these words.
    words: Vec<String>,
    /// Another build of the node to compare with, as an absolute path.
    #[arg(long)]
    against: Option<PathBuf>,
    /// Pairs of rounds for each kind of bad client.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    pairs: u32,
    /// Makes this process the bad clients of the node with this address.
    #[arg(long, hide = true)]
    misbehave: Option<SocketAddr>,
    /// `cargo bench` adds it.
    #[arg(long, hide = true)]
    bench: bool,
}

/// Duration of a round.
const ROUND: Duration = Duration::from_secs(4);

/// Time for the bad clients to begin before a round.
const WARM_UP: Duration = Duration::from_millis(500);

/// Titles of the profile that bad clients export and list.
const TITLES: usize = 10_000;

/// A kind of bad client.
struct Kind {
    name: &'static str,
    /// Number of connections.
    connections: usize,
    /// Whether the clients read responses, and then send the next request immediately.
    reads_responses: bool,
    request: fn() -> String,
}

const KINDS: [Kind; 8] = [
    Kind { name: "idle connections", connections: 500, reads_responses: false, request: String::new },
    Kind {
        name: "heads that never end",
        connections: 500,
        reads_responses: false,
        request: || "GET / HTTP/1.1\r\nX: ".into(),
    },
    Kind {
        name: "responses that are never read",
        connections: 500,
        reads_responses: false,
        request: || get("/openapi.json").repeat(40),
    },
    Kind {
        name: "exports",
        connections: 24,
        reads_responses: true,
        request: || get("/v1/profiles/greedy/export"),
    },
    Kind {
        name: "rows",
        connections: 24,
        reads_responses: true,
        request: || get("/v1/profiles/greedy/continue-watching"),
    },
    Kind {
        name: "batches of 400 heartbeats",
        connections: 24,
        reads_responses: true,
        request: || heartbeats(0..400),
    },
    Kind {
        name: "bodies that are not JSON",
        connections: 24,
        reads_responses: true,
        request: || post(&"[".repeat(60_000)),
    },
    Kind {
        name: "single heartbeats without a pause",
        connections: 96,
        reads_responses: true,
        request: || heartbeats(0..1),
    },
];

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n")
}

fn post(body: &str) -> String {
    let length = body.len();
    format!(
        "POST /v1/heartbeats HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 192.0.2.1\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

fn heartbeats(titles: Range<usize>) -> String {
    post(&titles.map(heartbeat_line).collect::<Vec<_>>().join("\n"))
}

/// Opens the connections of a kind of bad client, and opens each again when the node closes it.
async fn misbehave(kind: &'static Kind, address: SocketAddr) {
    let request: Arc<str> = (kind.request)().into();
    let mut clients = JoinSet::new();
    for _ in 0..kind.connections {
        let request = Arc::clone(&request);
        clients.spawn(async move {
            loop {
                let _ = send(address, &request, kind.reads_responses).await;
            }
        });
    }
    clients.join_all().await;
}

/// Sends a request. Then sends it again after each response, or neither sends nor reads.
async fn send(address: SocketAddr, request: &str, reads_responses: bool) -> io::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    let mut buffer = vec![0; 64 * 1024];
    loop {
        stream.write_all(request.as_bytes()).await?;
        if !reads_responses {
            return pending().await;
        }
        let mut end = Vec::new();
        while !is_complete(&end) {
            // A chunked response is whole when its last few bytes say so.
            if !end.starts_with(b"HTTP") || end.len() > buffer.len() {
                end.drain(..end.len().saturating_sub(8));
            }
            let count = stream.read(&mut buffer).await?;
            if count == 0 {
                return Ok(());
            }
            end.extend_from_slice(&buffer[..count]);
        }
    }
}

fn is_complete(received: &[u8]) -> bool {
    if received.ends_with(b"\r\n0\r\n\r\n") || received.starts_with(b"HTTP/1.1 204") {
        return true;
    }
    let Some(end) = received.windows(4).position(|window| window == b"\r\n\r\n") else { return false };
    let text = String::from_utf8_lossy(&received[..end]).to_ascii_lowercase();
    let length = text.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    length.is_some_and(|length| received.len() >= end + 4 + length)
}

/// Heartbeats of one viewer for a round. After every hundredth, a new connection checks the health.
fn round(node: &Node) -> Duration {
    let heartbeat = "{\"profile\":\"ada\",\"content\":\"film\",\"event\":\"playing\",\"position_ms\":9000,\"played_ms\":9000}";
    let length = heartbeat.len();
    let heartbeat = format!(
        "POST /v1/heartbeats HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 192.0.2.2\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{heartbeat}"
    );
    let mut viewer = Connection::new(node.connect());
    let mut times = Vec::new();
    let started_at = Instant::now();
    while started_at.elapsed() < ROUND {
        times.push(viewer.expect_no_content(&heartbeat));
        if times.len().is_multiple_of(100) {
            Connection::new(node.connect()).expect_ok(HEALTH_CHECK);
        }
        thread::park_timeout(Duration::from_millis(1));
    }
    ResponseTimes::new(times).quantile(990)
}

/// A round with bad clients.
fn round_with_bad_clients(node: &Node, kind: &Kind) -> Duration {
    let this = env::current_exe().expect("it runs");
    let mut clients = Command::new("chrt");
    clients.args(["--idle", "0"]).arg(this).args([kind.name, "--misbehave", &node.address.to_string()]);
    let mut clients = clients.spawn().expect("chrt, of util-linux, starts them");
    thread::park_timeout(WARM_UP);
    let p99 = round(node);
    clients.kill().expect("they run");
    clients.wait().expect("they have ended");
    p99
}

/// Moves this process to some cores. Processes that it starts later also use only these.
fn use_cores(cores: Range<usize>) {
    let cores = format!("{}-{}", cores.start, cores.end - 1);
    let process = std::process::id().to_string();
    let mut taskset = Command::new("taskset");
    taskset.args(["--all-tasks", "--cpu-list", "--pid", &cores, &process]).stdout(Stdio::null());
    assert!(taskset.status().expect("taskset, of util-linux, runs").success(), "cannot use cores {cores}");
}

/// Starts a node on the first half of the cores, fills it, and leaves this process on the second half.
fn start_node(binary: &Path, cores: usize) -> Node {
    use_cores(0..cores / 2);
    let node = Node::start_behind_proxy(binary);
    use_cores(cores / 2..cores);
    let mut setup = Connection::new(node.connect());
    for first in (0..TITLES).step_by(400) {
        setup.expect_ok(&heartbeats(first..(first + 400).min(TITLES)));
    }
    round(&node);
    node
}

fn main() {
    let Flags { words, against, pairs, misbehave: victim, .. } = Flags::parse();
    if let Some(address) = victim {
        let kind = KINDS.iter().find(|kind| words == [kind.name]).expect("a kind");
        let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("it starts");
        return runtime.block_on(misbehave(kind, address));
    }
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    assert!(cores > 1, "the node and its clients need a core each");
    let node = start_node(&node_binary(), cores);
    let other = against.map(|binary| start_node(&binary, cores));
    let columns = if other.is_some() { "the other build, this one" } else { "alone, with bad clients" };
    println!("p99 of a viewer's heartbeats: {columns}; median of the ratios (minimum to maximum)");
    for kind in &KINDS {
        if !words.is_empty() && !words.iter().any(|word| kind.name.contains(word)) {
            continue;
        }
        let mut references = Vec::new();
        let mut measured = Vec::new();
        let mut ratios = Vec::new();
        for _ in 0..pairs {
            let reference = match &other {
                Some(other) => round_with_bad_clients(other, kind),
                None => round(&node),
            };
            let p99 = round_with_bad_clients(&node, kind);
            references.push(reference);
            measured.push(p99);
            ratios.push(p99.as_secs_f64() / reference.as_secs_f64());
        }
        println!(
            "{}: {:?}, {:?}; {}",
            kind.name,
            median(references),
            median(measured),
            median_and_range(ratios)
        );
    }
}

fn heartbeat_line(title: usize) -> String {
    format!(
        "{{\"profile\":\"greedy\",\"content\":\"film/{title}\",\"event\":\"playing\",\"position_ms\":9000,\"played_ms\":9000}}"
    )
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

//! Latency of a viewer's heartbeats while other clients misbehave.
//!
//! `tests/bench/run neighbours`: for each kind of bad client, rounds with
//! and without them alternate. A round measures the heartbeats of one viewer, who sends 500 a second.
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
//!
//! Two longer cases follow those kinds: [`busy machine`](busy_machine) and [`worst viewer`](worst_viewer).

mod busy_machine;
mod worst_viewer;

use std::{
    env,
    future::pending,
    net::SocketAddr,
    num::NonZero,
    ops::Range,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
    thread,
    time::Duration,
};

use anyhow::Result;
use bench::ratios::median_and_range;
use clap::{Parser, value_parser};
use harness::{Node, ServeCommand, binary};
use load::{Audience, Balancer, Connection, Endpoint, Habits, Latencies, Meter, Player, Request};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{io::AsyncWriteExt, net::TcpStream, task::JoinSet, time::sleep};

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
    /// Number of the worst viewer's titles that have all the ends that a title keeps.
    #[arg(long, default_value_t = 9_000)]
    full_titles: usize,
    /// The access token with which the bad clients are the worst viewer.
    #[arg(long, hide = true)]
    token: Option<String>,
    /// `cargo bench` adds it.
    #[arg(long, hide = true)]
    bench: bool,
}

/// Duration of a round.
const ROUND: Duration = Duration::from_secs(4);

/// Heartbeats per second of the viewer.
const RATE: u32 = 500;

/// Number of health checks in a round.
const HEALTH_CHECKS: u32 = 25;

/// Time for the bad clients to begin before a round.
const WARM_UP: Duration = Duration::from_millis(500);

/// Titles of the profile that bad clients export and list.
const TITLES: usize = 10_000;

/// A day in 2014, for imported rows.
const PAST_MS: u64 = 1_400_000_000_000;

/// A kind of bad client.
struct Kind {
    name: &'static str,
    /// Number of connections.
    connections: usize,
    behaviour: Behaviour,
}

/// What a bad client does on its connection.
#[derive(Clone, Copy)]
enum Behaviour {
    /// Sends this text, and then neither sends nor reads.
    Hang(fn(&Endpoint) -> String),
    /// Sends this request again after each response.
    Repeat(fn() -> Request),
}

const KINDS: [Kind; 8] = [
    Kind { name: "idle connections", connections: 500, behaviour: Behaviour::Hang(|_| String::new()) },
    Kind {
        name: "heads that never end",
        connections: 500,
        behaviour: Behaviour::Hang(|_| "GET / HTTP/1.1\r\nX: ".into()),
    },
    Kind {
        name: "responses that are never read",
        connections: 500,
        behaviour: Behaviour::Hang(pipelined_requests),
    },
    Kind {
        name: "exports",
        connections: 24,
        behaviour: Behaviour::Repeat(|| Request::get("/v1/profiles/greedy/export")),
    },
    Kind {
        name: "rows",
        connections: 24,
        behaviour: Behaviour::Repeat(|| Request::get("/v1/profiles/greedy/continue-watching")),
    },
    Kind {
        name: "batches of 400 heartbeats",
        connections: 24,
        behaviour: Behaviour::Repeat(|| heartbeats(0..400)),
    },
    Kind {
        name: "bodies that are not JSON",
        connections: 24,
        behaviour: Behaviour::Repeat(|| post("[".repeat(60_000))),
    },
    Kind {
        name: "single heartbeats without a pause",
        connections: 96,
        behaviour: Behaviour::Repeat(|| heartbeats(0..1)),
    },
];

fn pipelined_requests(endpoint: &Endpoint) -> String {
    let mut text = String::new();
    Request::get("/openapi.json").write(&mut text, endpoint);
    text.repeat(40)
}

fn post(body: String) -> Request {
    Request::post("/v1/heartbeats", "text/plain", body)
}

fn heartbeats(titles: Range<usize>) -> Request {
    post(titles.map(heartbeat_line).collect::<Vec<_>>().join("\n"))
}

fn import(rows: impl Iterator<Item = Value>) -> Request {
    let lines: Vec<_> = rows.map(|row| row.to_string()).collect();
    Request::post("/v1/import", "application/x-ndjson", lines.join("\n"))
}

/// Gives a profile so many begun films.
async fn import_films(connection: &mut Connection, profile: &str, count: usize) -> Result<()> {
    let film = |number| json!({"profile": profile, "content": format!("film/{number}"), "position_ms": 99_000, "time_ms": PAST_MS});
    for first in (0..count).step_by(400) {
        connection.send(&import((first..count.min(first + 400)).map(film))).await?;
    }
    Ok(())
}

/// A process that is killed when this is dropped.
struct Neighbour(Child);

impl Neighbour {
    /// Starts this program as the bad clients of a node.
    fn bad_clients(node: &Node, arguments: &[&str]) -> Result<Self> {
        let mut clients = Command::new("chrt");
        clients.args(["--idle", "0"]).arg(env::current_exe()?).args(arguments);
        Ok(Self(clients.args(["--misbehave", &node.address.to_string()]).spawn()?))
    }
}

impl Drop for Neighbour {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs the bad clients of a kind, until the process is killed.
async fn misbehave(kind: &'static Kind, address: SocketAddr) {
    let mut clients = JoinSet::new();
    for _ in 0..kind.connections {
        clients.spawn(run_bad_client(kind.behaviour, address));
    }
    clients.join_all().await;
}

async fn run_bad_client(behaviour: Behaviour, address: SocketAddr) {
    let endpoint = Endpoint::http(address).with_header("X-Forwarded-For", "192.0.2.1");
    match behaviour {
        Behaviour::Hang(text) => loop {
            if let Ok(mut stream) = TcpStream::connect(address).await
                && stream.write_all(text(&endpoint).as_bytes()).await.is_ok()
            {
                return pending().await;
            }
        },
        Behaviour::Repeat(request) => {
            let request = request();
            let mut connection = Connection::new(endpoint);
            loop {
                // The node may reject it or close the connection. That stops no bad client.
                let _ = connection.send(&request).await;
            }
        }
    }
}

/// Returns the p99 of one viewer's heartbeats. Meanwhile, new connections check the health.
async fn round(node: &Node) -> Result<Duration> {
    let endpoint = Endpoint::http(node.address).with_header("X-Forwarded-For", "192.0.2.2");
    let mut viewer = Audience::of_films([0], Player::WITHOUT_TOKENS, Balancer::single(endpoint, 1));
    viewer.open(&Meter::default()).await?;
    let meter = Arc::new(Meter::default());
    let check_health = async {
        for _ in 0..HEALTH_CHECKS {
            sleep(ROUND / HEALTH_CHECKS).await;
            Connection::new(Endpoint::http(node.address)).send(&Request::get("/healthz")).await?;
        }
        anyhow::Ok(())
    };
    let ((), health) = tokio::join!(viewer.play(Habits::at_rate(RATE, 1), ROUND, &meter), check_health);
    health?;
    Ok(meter.take().without_failures()?.latencies(load::Kind::Report).quantile(990))
}

/// A round with bad clients.
async fn round_with_bad_clients(node: &Node, kind: &Kind) -> Result<Duration> {
    let _clients = Neighbour::bad_clients(node, &[kind.name])?;
    sleep(WARM_UP).await;
    round(node).await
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
async fn start_node(binary: &Path, cores: usize) -> Result<(TempDir, Node)> {
    use_cores(0..cores / 2);
    let home = TempDir::new()?;
    let serve = ServeCommand::with_config(home.path(), "[http]\ntrusted_proxies = [\"127.0.0.1\"]\n")
        .with_binary(binary.to_owned())
        .run_under(&["sh", "-c", r#"ulimit -n 1024; exec "$0" "$@""#]);
    let node = serve.start_for_players().await;
    use_cores(cores / 2..cores);
    import_films(&mut Connection::new(Endpoint::http(node.address)), "greedy", TITLES).await?;
    round(&node).await?;
    Ok((home, node))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Flags { words, against, pairs, misbehave: victim, full_titles, token, .. } = Flags::parse();
    if let Some(address) = victim {
        if let Some(token) = token {
            worst_viewer::attack(&words[0], address, &token).await;
            return Ok(());
        }
        let kind = KINDS.iter().find(|kind| words == [kind.name]).expect("a kind");
        misbehave(kind, address).await;
        return Ok(());
    }
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    assert!(cores > 1, "the node and its clients need a core each");
    let is_chosen = |name: &str| words.is_empty() || words.iter().any(|word| name.contains(word));
    let kinds: Vec<_> = KINDS.iter().filter(|kind| is_chosen(kind.name)).collect();
    if !kinds.is_empty() {
        compare_kinds(&kinds, against.as_deref(), pairs, cores).await?;
    }
    if is_chosen("busy machine") {
        busy_machine::run(against.as_deref(), pairs, cores).await?;
    }
    if is_chosen("worst viewer") {
        worst_viewer::run(full_titles, cores).await?;
    }
    Ok(())
}

async fn compare_kinds(kinds: &[&Kind], against: Option<&Path>, pairs: u32, cores: usize) -> Result<()> {
    let (_home, node) = start_node(Path::new(binary()), cores).await?;
    let other = match against {
        Some(binary) => Some(start_node(binary, cores).await?),
        None => None,
    };
    let columns = if other.is_some() { "the other build, this one" } else { "alone, with bad clients" };
    println!("p99 of a viewer's heartbeats: {columns}; median of the ratios (minimum to maximum)");
    for kind in kinds {
        let mut references = Vec::new();
        let mut measured = Vec::new();
        let mut ratios = Vec::new();
        for _ in 0..pairs {
            let reference = match &other {
                Some((_, other)) => round_with_bad_clients(other, kind).await?,
                None => round(&node).await?,
            };
            let p99 = round_with_bad_clients(&node, kind).await?;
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
    Ok(())
}

fn heartbeat_line(title: usize) -> String {
    format!(
        "{{\"profile\":\"greedy\",\"content\":\"film/{title}\",\"event\":\"playing\",\"position_ms\":9000,\"played_ms\":9000}}"
    )
}

fn median(times: Vec<Duration>) -> Duration {
    Latencies::from_iter(times).quantile(500)
}

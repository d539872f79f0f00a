//! What a heartbeat costs if viewers play in real time.
//!
//! `tests/bench/run viewers`: each viewer sends what the SDK sends, with a browser's headers, to a random node of
//! the viewer's region. Four in five play an episode. About once in two minutes, each pauses, seeks or changes
//! the title. The regions have no delay between them. A run fails if a request fails, or an acknowledged
//! position is missing.
//!
//! Nodes with a full window of deferral alternate with a reference, which by default defers nothing. A single node
//! is killed at the end of its run, and must return the positions after its next start.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use bench::{
    cpu_time::{cpu_time, thread_cpu_time},
    ratios::median_and_range,
};
use clap::{Parser, value_parser};
use futures_util::future::{join_all, try_join_all};
use harness::{Authority, Haproxy, Node, ServeCommand, wait_until};
use load::{
    Audience, Balancer, Choice, Endpoint, Habits, Interval, Kind, Meter, Player, Viewer, uuid_profile,
    wait_until_readable,
};
use serde_json::json;
use tokio::time::sleep;

#[derive(Parser)]
#[command(bin_name = "tests/bench/run viewers")]
struct Flags {
    /// Measures only the cases whose names contain one of these words.
    words: Vec<String>,
    /// Makes another build the reference, with a full window too. An absolute path.
    #[arg(long, value_name = "BINARY")]
    against: Option<PathBuf>,
    /// Pairs of runs for each case.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pairs: u32,
    /// Duration of a run, after its warm-up.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// `cargo bench` adds it.
    #[arg(long, hide = true)]
    bench: bool,
}

/// Longer than a window, so that promotions have begun.
const WARM_UP: Duration = Duration::from_secs(12);

/// Time after a run within which the nodes must return all positions.
const LAG_MAX: Duration = Duration::from_secs(30);

/// The configuration of each node. It has the memory of docs/operations/planning.md.
const CONFIGURATION: &str =
    "memory_mb = 2048\nhttp.unauthenticated = true\nhttp.cors_origins = ['https://tv.example']\n";

/// Maximum number of connections to an address.
const CONNECTIONS_MAX: usize = 256;

/// A workload, and the nodes that get it.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    layout: Layout,
    viewers: usize,
    interval_s: u64,
    player: Player,
    /// Maximum number of heartbeats in a request of a gateway.
    batch: Option<usize>,
    /// How often each viewer has finished the first title before.
    earlier_viewings: u64,
    /// Further lines of the configuration.
    settings: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    OneNode,
    BehindHaproxy,
    /// Two nodes in each of three regions.
    SixNodes,
}

const ONE_NODE: Case = Case {
    name: "one node, 1 s",
    layout: Layout::OneNode,
    viewers: 10_000,
    interval_s: 1,
    player: Player::SDK,
    batch: None,
    earlier_viewings: 0,
    settings: "",
};

const SIX_NODES: Case = Case { name: "six nodes, 1 s", layout: Layout::SixNodes, viewers: 3_000, ..ONE_NODE };

/// Each leaves some time of two cores unused.
const CASES: [Case; 12] = [
    ONE_NODE,
    Case { name: "one node, 10 s, light", viewers: 20_000, interval_s: 10, ..ONE_NODE },
    Case { name: "one node, 10 s", viewers: 50_000, interval_s: 10, ..ONE_NODE },
    Case { name: "one node, batches", viewers: 25_000, batch: Some(128), ..ONE_NODE },
    Case { name: "one node, no tokens", viewers: 5_000, player: Player::WITHOUT_TOKENS, ..ONE_NODE },
    Case { name: "one node, HAProxy", layout: Layout::BehindHaproxy, ..ONE_NODE },
    SIX_NODES,
    Case { name: "six nodes, 10 s", viewers: 30_000, interval_s: 10, ..SIX_NODES },
    Case { name: "six nodes, batches", viewers: 10_000, batch: Some(128), ..SIX_NODES },
    Case { name: "six nodes, rewatched", earlier_viewings: 30, ..SIX_NODES },
    Case { name: "six nodes, small cache", settings: "title_cache_mb = 1\n", ..SIX_NODES },
    // With batches and 10 s, two cores suffice for the writes of this many viewers.
    Case { name: "six nodes, high rate", viewers: 60_000, interval_s: 10, batch: Some(128), ..SIX_NODES },
];

/// What a run has measured: the name of each figure with its unit, and its value.
type Figures = Vec<(&'static str, f64)>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let flags = Flags::parse();
    let with_full_window = |serve: ServeCommand| serve.with_deferral_window_s(10);
    let as_reference = |serve: ServeCommand| match &flags.against {
        Some(binary) => with_full_window(serve).with_binary(binary.clone()),
        None => serve.with_deferral_window_s(0),
    };
    println!("| case | viewers | figure | reference | full window | ratio |\n|---|---|---|---|---|---|");
    for case in CASES {
        if !flags.words.is_empty() && !flags.words.iter().any(|word| case.name.contains(word)) {
            continue;
        }
        let mut pairs = Vec::new();
        for pair in 1..=flags.pairs {
            eprintln!("{}: pair {pair} of {}", case.name, flags.pairs);
            let reference = run(case, &flags, &as_reference).await?;
            pairs.push([reference, run(case, &flags, &with_full_window).await?]);
        }
        print_rows(case, &pairs);
    }
    Ok(())
}

/// Prints the medians of each figure, and its ratio.
fn print_rows(Case { name, viewers, .. }: Case, pairs: &[[Figures; 2]]) {
    for (index, (figure, _)) in pairs[0][0].iter().enumerate() {
        let [reference, own] = [0, 1].map(|side| {
            let mut values: Vec<_> = pairs.iter().map(|pair| pair[side][index].1).collect();
            values.sort_by(f64::total_cmp);
            values[values.len() / 2]
        });
        let ratios = pairs.iter().map(|[reference, own]| own[index].1 / reference[index].1).collect();
        println!(
            "| {name} | {viewers} | {figure} | {reference:.1} | {own:.1} | {} |",
            median_and_range(ratios)
        );
    }
}

/// Starts new nodes, plays the viewers, and checks their positions.
async fn run(case: Case, flags: &Flags, configure: &dyn Fn(ServeCommand) -> ServeCommand) -> Result<Figures> {
    let mut servers = Servers::start(case, configure).await?;
    let mut audiences = create_audiences(case, &servers);
    import_viewings(case, &servers, &audiences).await?;
    let opened = Meter::default();
    try_join_all(audiences.iter_mut().map(|audience| audience.open(&opened))).await?;

    let mut figures = play(case, Duration::from_secs(flags.seconds), &servers, &mut audiences).await?;
    if case.layout == Layout::OneNode {
        figures.push(("from `kill -9` until ready, s", servers.kill_and_restart().await.as_secs_f64()));
    }
    // Each node returns a share, and most of it was written at other nodes.
    let positions: Vec<_> = audiences.iter().flat_map(Audience::positions).collect();
    let shares = positions.chunks(positions.len().div_ceil(servers.nodes.len()));
    for (node, share) in servers.nodes.iter().rev().zip(shares) {
        wait_until_readable(&Endpoint::http(node.address), share, LAG_MAX).await?;
    }
    Ok(figures)
}

/// Divides the viewers among the regions.
fn create_audiences(case: Case, servers: &Servers) -> Vec<Audience> {
    let mut audiences = Vec::new();
    for addresses in servers.regions() {
        let endpoints = addresses.iter().map(|address| {
            Endpoint::http(address).with_browser_headers().with_header("Origin", "https://tv.example")
        });
        let balancer = Balancer::new(endpoints, Choice::Random, CONNECTIONS_MAX).into();
        audiences.push(Audience { viewers: Vec::new(), player: case.player, balancer });
    }
    let regions = audiences.len();
    for number in 0..case.viewers {
        audiences[number % regions].viewers.push(Viewer::new(&uuid_profile(number), 80));
    }
    audiences
}

/// Stores earlier viewings of each viewer's title, at all nodes in turn.
async fn import_viewings(case: Case, servers: &Servers, audiences: &[Audience]) -> Result<()> {
    for (day, node) in (0..case.earlier_viewings).zip(servers.nodes.iter().cycle()) {
        let mut rows = Vec::new();
        for viewer in audiences.iter().flat_map(|audience| &audience.viewers) {
            let (profile, title) = viewer.profile_and_title();
            let row = json!({
                "profile": profile, "content": title.content, "time_ms": 1_700_000_000_000 + day * 86_400_000,
                "position_ms": title.duration_ms(), "duration_ms": title.duration_ms(),
            });
            rows.push(row.to_string());
        }
        for rows in rows.chunks(250) {
            node.post("/v1/import", "application/x-ndjson", rows.join("\n")).await.error_for_status()?;
        }
    }
    for node in &servers.nodes {
        wait_until(async || node.status().await["digest"] == servers.nodes[0].status().await["digest"]).await;
    }
    Ok(())
}

/// Plays without a break, and divides what the servers use after the warm-up by the heartbeats of that time.
#[expect(clippy::cast_precision_loss, reason = "figures for people")]
async fn play(
    case: Case,
    duration: Duration,
    servers: &Servers,
    audiences: &mut [Audience],
) -> Result<Figures> {
    let habits = Habits {
        interval: Interval::Fixed(Duration::from_secs(case.interval_s)),
        action_interval: Some(Duration::from_mins(2)),
        batch: case.batch,
    };
    let meter = Arc::new(Meter::default());
    let plays =
        join_all(audiences.iter_mut().map(|audience| audience.play(habits, WARM_UP + duration, &meter)));
    let measure = async {
        sleep(WARM_UP).await;
        let before = servers.read_usage().await?;
        meter.take().without_failures()?;
        sleep(duration).await;
        anyhow::Ok((before, servers.read_usage().await?, meter.take().without_failures()?))
    };
    let (before, after, tally) = tokio::join!(plays, measure).1?;
    meter.take().without_failures()?;

    let heartbeats = (tally.latencies(Kind::Report).count() + tally.latencies(Kind::Action).count()) as f64;
    let micros = |seconds: f64| seconds * 1e6 / heartbeats;
    let busiest = |after: &[f64], before: &[f64]| {
        micros(after.iter().zip(before).map(|(after, before)| after - before).fold(0.0, f64::max))
    };
    let mut figures = vec![
        ("CPU time of all nodes, µs", micros(after.nodes_s - before.nodes_s)),
        ("time of the busiest driver, µs", busiest(&after.drivers_s, &before.drivers_s)),
        ("… CPU time of its thread, µs", busiest(&after.driver_threads_s, &before.driver_threads_s)),
    ];
    let per_heartbeat = |after: f64, before: f64| (after - before) / heartbeats;
    match case.layout {
        Layout::OneNode => {
            figures.push(("memory, MB", servers.nodes[0].resident_memory_kb() as f64 / 1_024.0));
        }
        Layout::BehindHaproxy => {
            figures.push(("CPU time of HAProxy, µs", micros(after.haproxy_s - before.haproxy_s)));
        }
        Layout::SixNodes => figures.extend([
            ("bytes between nodes", per_heartbeat(after.bytes, before.bytes)),
            ("… between regions", per_heartbeat(after.cross_region_bytes, before.cross_region_bytes)),
        ]),
    }
    Ok(figures)
}

/// The processes of a run. Dropping it kills them.
struct Servers {
    /// Those of a region follow each other.
    nodes: Vec<Node>,
    haproxy: Option<Haproxy>,
    /// The command of the first node.
    first: ServeCommand,
    /// Dropped last, because the nodes write into its directory.
    authority: Authority,
}

/// What the servers have used since their start.
#[derive(Default)]
struct Usage {
    nodes_s: f64,
    haproxy_s: f64,
    /// The time for which the driver of each node was busy.
    drivers_s: Vec<f64>,
    /// The CPU time of their threads. Unlike the busy time, it excludes waits for a core.
    driver_threads_s: Vec<f64>,
    bytes: f64,
    cross_region_bytes: f64,
}

impl Servers {
    async fn start(
        Case { layout, settings, .. }: Case,
        configure: &dyn Fn(ServeCommand) -> ServeCommand,
    ) -> Result<Self> {
        let authority = Authority::create().await;
        let mut commands = Vec::new();
        if layout == Layout::SixNodes {
            for name in ["eu-1", "eu-2", "us-1", "us-2", "ap-1", "ap-2"] {
                commands.push(authority.prepare_member(name, &name[..2], "demo").await);
            }
        } else {
            commands.push(ServeCommand::new(authority.dir()));
        }
        let mut commands = commands
            .into_iter()
            .map(|serve| configure(serve.with_lines(&format!("{CONFIGURATION}{settings}"))));
        let first = commands.next().expect("each layout has a node");
        let mut nodes = vec![first.start_for_players().await];
        for serve in commands {
            let serve = serve.with_setting("replication.join", first.replication_address().to_string());
            nodes.push(serve.start_for_players().await);
        }
        join_all(nodes.iter().map(|node| node.wait_until_ready())).await;
        let mut servers = Self { nodes, haproxy: None, first, authority };
        if layout == Layout::BehindHaproxy {
            servers.haproxy = Some(Haproxy::start(servers.authority.dir(), servers.nodes[0].address).await?);
        }
        Ok(servers)
    }

    /// The addresses for the viewers of each region.
    fn regions(&self) -> Vec<Vec<SocketAddr>> {
        if let Some(Haproxy { address, .. }) = &self.haproxy {
            return vec![vec![*address]];
        }
        self.nodes.chunks(2).map(|nodes| nodes.iter().map(|node| node.address).collect()).collect()
    }

    async fn read_usage(&self) -> Result<Usage> {
        let mut usage = Usage::default();
        if let Some(haproxy) = &self.haproxy {
            usage.haproxy_s = cpu_time(haproxy.pid()).as_secs_f64();
        }
        for node in &self.nodes {
            usage.nodes_s += cpu_time(node.pid()).as_secs_f64();
            usage.driver_threads_s.push(thread_cpu_time(node.pid(), "driver").as_secs_f64());
            let metrics = node.get_text("/metrics").await;
            let line = metrics.lines().find(|line| line.starts_with("playmark_driver_busy_seconds_total"));
            let busy_s =
                line.and_then(|line| line.rsplit(' ').next()).context("the node has no such metric")?;
            usage.drivers_s.push(busy_s.parse()?);
            let status = node.status().await;
            for peer in status["peers"].as_array().context("the status has no peers")? {
                let bytes = peer["bytes_sent"].as_f64().context("a peer has no traffic")?;
                usage.bytes += bytes;
                if peer["region"] != status["region"] {
                    usage.cross_region_bytes += bytes;
                }
            }
        }
        Ok(usage)
    }

    /// Returns the time until the only node is ready again.
    async fn kill_and_restart(&mut self) -> Duration {
        self.nodes.pop().expect("there is one").kill().await;
        let killed_at = Instant::now();
        let node = self.first.start_for_players().await;
        node.wait_until_ready().await;
        self.nodes.push(node);
        killed_at.elapsed()
    }
}

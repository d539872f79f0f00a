//! The slowest acknowledgements, while a node has other work.
//!
//! `tests/bench/run tails`: players send 5,000 heartbeats per second to a node with
//! each kind of other work, and to one without. Rounds alternate between the two. Further words choose
//! the kinds whose names contain them.

use std::{env, sync::Arc, time::Duration};

use anyhow::Result;
use bench::{dataset, ratios::median_and_range};
use harness::{Node, ServeCommand};
use load::{Audience, Balancer, Endpoint, Event, Habits, Latencies, Meter, Player};
use tempfile::TempDir;

/// Heartbeats per second, and the maximum number of their connections.
const RATE: u32 = 5_000;
const CONNECTIONS: usize = 10;

/// Viewers whose heartbeats replace each other in memory, because each reports every 4 s.
const VIEWERS: usize = 20_000;

/// As long as the interval of the store's background work.
const ROUND: Duration = Duration::from_secs(15);
const PAIRS: u32 = 5;

/// A kind of other work.
struct Kind {
    name: &'static str,
    /// Heartbeats per second that have to be synced.
    synced_rate: Option<u32>,
    viewers: usize,
    /// Profiles of 200 registers each that the store has at the start.
    stored_profiles: u64,
}

/// The same node again shows how much two runs differ on this machine.
const NONE: Kind = Kind { name: "none", synced_rate: None, viewers: VIEWERS, stored_profiles: 0 };

const KINDS: [Kind; 4] = [
    NONE,
    Kind { name: "a seek every 10 ms", synced_rate: Some(100), ..NONE },
    // Each reports once a minute. So every heartbeat moves to the tables, which are flushed and compacted.
    Kind { name: "background work", viewers: 300_000, ..NONE },
    Kind { name: "ten million registers", stored_profiles: 50_000, ..NONE },
];

/// A node and its viewers.
struct Subject {
    /// Before its home, so that it ends first.
    _node: Node,
    _home: TempDir,
    playing: Audience,
    /// One viewer, whose heartbeats have to be synced.
    seeking: Audience,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let words: Vec<_> = env::args().skip(1).filter(|word| !word.starts_with("--")).collect();
    println!("| other work | p99.9 without | with it | ratio | ratio of p99 |\n|---|---|---|---|---|");
    for kind in &KINDS {
        if words.is_empty() || words.iter().any(|word| kind.name.contains(word)) {
            compare(kind).await?;
        }
    }
    Ok(())
}

async fn compare(kind: &Kind) -> Result<()> {
    let mut quiet = start(&NONE).await?;
    let mut busy = start(kind).await?;
    let mut without = Vec::new();
    let mut with = Vec::new();
    let mut ratios = Vec::new();
    let mut p99_ratios = Vec::new();
    for _ in 0..PAIRS {
        let alone = round(&mut quiet, &NONE).await?;
        let beside = round(&mut busy, kind).await?;
        without.push(alone.quantile(999));
        with.push(beside.quantile(999));
        ratios.push(beside.quantile(999).div_duration_f64(alone.quantile(999)));
        p99_ratios.push(beside.quantile(990).div_duration_f64(alone.quantile(990)));
    }
    let [without, with] = [without, with].map(|times| Latencies::from_iter(times).quantile(500));
    let [ratio, p99_ratio] = [ratios, p99_ratios].map(median_and_range);
    println!("| {} | {without:.2?} | {with:.2?} | {ratio} | {p99_ratio} |", kind.name);
    Ok(())
}

/// Starts a node at which all viewers have reported once.
async fn start(kind: &Kind) -> Result<Subject> {
    let home = TempDir::new().expect("a directory can be made");
    if kind.stored_profiles > 0 {
        dataset::fill(&home.path().join("data/store"), kind.stored_profiles);
    }
    let node = ServeCommand::new(home.path()).start_for_players().await;
    let balancer = || Balancer::single(Endpoint::http(node.address), CONNECTIONS);
    let mut playing = Audience::of_films(0..kind.viewers, Player::WITHOUT_TOKENS, balancer());
    playing.open(&Meter::default()).await?;
    let seeker = Player { event: Event::Seeked, ..Player::WITHOUT_TOKENS };
    let mut seeking = Audience::of_films([kind.viewers], seeker, balancer());
    seeking.open(&Meter::default()).await?;
    Ok(Subject { _node: node, _home: home, playing, seeking })
}

/// Returns the latencies of the heartbeats that need no sync.
async fn round(Subject { playing, seeking, .. }: &mut Subject, kind: &Kind) -> Result<Latencies> {
    let meter = Arc::new(Meter::default());
    let seeks = Arc::new(Meter::default());
    let lead = playing.lead();
    let seek = async {
        if let Some(rate) = kind.synced_rate {
            seeking.play(Habits::at_rate(rate, 1), lead + ROUND, &seeks).await;
        }
    };
    tokio::join!(playing.play(Habits::at_rate(RATE, playing.size()), ROUND, &meter), seek);
    seeks.take().without_failures()?;
    Ok(meter.take().without_failures()?.latencies(load::Kind::Report))
}

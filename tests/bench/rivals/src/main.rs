//! Compares Playmark with common alternatives, on one machine in one run.
//!
//! `tests/bench/rivals/run` installs the dependencies and runs this. The results are in
//! docs/evidence/comparison.md and docs/evidence/performance.md. All designs have the same HTTP server, and get the same
//! [`traffic`]. They take turns, so changes on a shared machine affect all.
//!
//! The main figure is the CPU time of all servers for a heartbeat. A rate would also measure the load
//! generator, which shares the cores.
#![expect(clippy::disallowed_methods, reason = "it tells how fast others are; no run of it sees the time")]

mod costs;
mod designs;
mod failures;
mod frontends;
mod logins;
mod page;
mod process;
mod servers;
mod traffic;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;

use costs::Pace;
use designs::{Kind, Programs};
use failures::{Fault, Victim};
use page::{Failure, Figures};
use traffic::Traffic;

/// Playmark's allocator: this program is a server too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compares Playmark with common alternatives.
#[derive(Parser)]
#[command(bin_name = "tests/bench/rivals/run")]
struct Flags {
    /// Measures only these designs.
    #[arg(long, value_delimiter = ',')]
    designs: Vec<Kind>,
    /// Sends only these kinds of traffic, and injects no failures.
    #[arg(long, value_delimiter = ',')]
    traffic: Vec<Traffic>,
    /// Number of rounds of each design. The figures are medians.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seconds for each kind of traffic. Less than 15 may miss the background work of a store.
    #[arg(long, default_value_t = 15)]
    seconds: u64,
    /// Number of sessions.
    #[arg(long, default_value_t = traffic::SESSIONS)]
    sessions: usize,
    /// Writes the tables into the pages in `docs`.
    #[arg(long, conflicts_with_all = ["designs", "traffic", "rounds", "seconds", "sessions"])]
    write: bool,
}

const ALL_TRAFFIC: &[Traffic] =
    &[Traffic::Single, Traffic::Ten, Traffic::Batch, Traffic::Steady, Traffic::Resume];

/// The designs whose costs are measured, with their traffic.
const COSTS: [(Kind, &[Traffic]); 17] = [
    (Kind::Bare, &[Traffic::Single]),
    (Kind::NoStore, ALL_TRAFFIC),
    (Kind::Playmark, ALL_TRAFFIC),
    (Kind::Redis, ALL_TRAFFIC),
    (Kind::RedisOneCall, &[Traffic::Batch]),
    (Kind::Postgres, ALL_TRAFFIC),
    (Kind::Queue, ALL_TRAFFIC),
    (Kind::PlaymarkThree, ALL_TRAFFIC),
    (Kind::RedisReplicas, ALL_TRAFFIC),
    (Kind::PostgresStandbys, ALL_TRAFFIC),
    (Kind::PlaymarkSix, &[Traffic::Single, Traffic::Ten, Traffic::Batch, Traffic::Steady]),
    (Kind::PlaymarkSynced, &[Traffic::Single]),
    (Kind::RedisSynced, &[Traffic::Single]),
    (Kind::PostgresSynced, &[Traffic::Single]),
    (Kind::PlaymarkKey, &[Traffic::Resume]),
    (Kind::PlaymarkRs256, &[Traffic::Resume]),
    (Kind::PlaymarkEs256, &[Traffic::Resume]),
];

/// The designs that fail, with the server that does.
const FAILURES: [(Kind, Victim); 8] = [
    (Kind::PlaymarkThree, Victim::First),
    (Kind::RedisSentinels, Victim::First),
    (Kind::Playmark, Victim::First),
    (Kind::Redis, Victim::First),
    (Kind::Postgres, Victim::First),
    (Kind::PostgresSynced, Victim::First),
    (Kind::Queue, Victim::First),
    (Kind::Queue, Victim::Last),
];

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [frontends::FRONTEND, backend, store, listen] => frontends::open(backend, store, listen),
        [frontends::WORKER, addresses] => {
            tokio::runtime::Runtime::new()?.block_on(frontends::work(addresses))
        }
        _ => compare(&Flags::parse()),
    }
}

fn compare(flags: &Flags) -> Result<()> {
    let programs = Programs { own: std::env::current_exe()?, issuer: logins::Issuer::new()? };
    // One thread for all players, so that they take little from the servers.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut figures = Figures::default();
    runtime.block_on(measure_costs(flags, &programs, &mut figures))?;
    if flags.traffic.is_empty() {
        runtime.block_on(inject_failures(flags, &programs, &mut figures))?;
    }
    println!("{}\n{}", figures.comparison(), figures.playmark());
    if flags.write {
        figures.write_pages()?;
    }
    Ok(())
}

async fn measure_costs(flags: &Flags, programs: &Programs, figures: &mut Figures) -> Result<()> {
    let pace = Pace { sessions: flags.sessions, duration: Duration::from_secs(flags.seconds) };
    for number in 1..=flags.rounds {
        for (kind, traffic) in COSTS {
            let mut traffic = traffic.to_vec();
            traffic.retain(|traffic| is_chosen(traffic, &flags.traffic));
            if traffic.is_empty() || !is_chosen(&kind, &flags.designs) {
                continue;
            }
            eprintln!("round {number} of {}: {}", flags.rounds, kind.name());
            let round = costs::measure(kind, &traffic, programs, pace).await.context(kind.name())?;
            figures.rounds.entry(kind).or_default().push(round);
        }
    }
    Ok(())
}

async fn inject_failures(flags: &Flags, programs: &Programs, figures: &mut Figures) -> Result<()> {
    for (kind, victim) in FAILURES.into_iter().filter(|(kind, _)| is_chosen(kind, &flags.designs)) {
        eprintln!("failures: {}", kind.name());
        let frozen = failures::inject(kind, victim, Fault::Freeze, programs).await.context(kind.name())?;
        let killed = failures::inject(kind, victim, Fault::Kill, programs).await.context(kind.name())?;
        figures.failures.push(Failure { kind, victim, frozen, killed });
    }
    Ok(())
}

/// Whether a flag names this value. Without the flag, all are chosen.
fn is_chosen<T: PartialEq>(value: &T, chosen: &[T]) -> bool {
    chosen.is_empty() || chosen.contains(value)
}

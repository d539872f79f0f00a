//! Compares Playmark with common alternatives, on one machine in one run.
//!
//! `tests/bench/rivals/run` installs the dependencies and runs this. The results are in
//! docs/COMPARISON.md. All designs have the same HTTP server, and get the same heartbeats from the
//! same players. They take turns, and the results are ratios, so changes on a shared machine affect
//! all.
//!
//! An external load generator would not support Playmark's sessions, and would use other cores than
//! these players. Figures from benchmarks of other projects could not be reproduced beside ours.
#![expect(clippy::disallowed_methods, reason = "it tells how fast others are; no run of it sees the time")]

mod batches;
mod designs;
mod failures;
mod frontends;
#[path = "../../http_client.rs"]
mod http_client;
mod lags;
mod pace;
mod page;
mod player;
mod plot;
mod process;
mod rates;
mod servers;

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
};

use anyhow::{Context, Result};
use clap::Parser;

use designs::{Design, Programs, Start};
use pace::Pace;
use page::Figures;

/// Playmark's allocator: this program is a server too.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Compares Playmark with common alternatives.
#[derive(Parser)]
struct Flags {
    /// The `playmark` binary to start: a release build.
    #[arg(long)]
    playmark: PathBuf,
    /// Takes less than a minute, with rough figures.
    #[arg(long)]
    quick: bool,
    /// Measures only single heartbeats, with Playmark, Redis and no store.
    #[arg(long, conflicts_with = "write")]
    heartbeats: bool,
    /// Writes the tables into this page, and the chart beside it.
    #[arg(long, value_name = "PAGE")]
    write: Option<PathBuf>,
}

/// In the order of the page.
const DESIGNS: [Start; 9] = [
    designs::no_store,
    designs::playmark_with_peers,
    designs::playmark,
    designs::redis,
    designs::postgres,
    designs::queue,
    designs::playmark_synced,
    designs::redis_synced,
    designs::postgres_synced,
];

/// Number of designs to compare with `--heartbeats`. They start quickly.
const QUICK_DESIGNS: usize = 4;

/// Designs that are tested with failures. Left out are the one that stores nothing, and synced
/// variants that fail in the same way.
const FAILING: [Start; 7] = [
    designs::playmark_with_peers,
    designs::playmark,
    designs::redis,
    designs::postgres,
    designs::postgres_synced,
    designs::queue,
    designs::reconcile,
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
    let programs = Programs { own: std::env::current_exe()?, playmark: flags.playmark.clone() };
    let pace = if flags.quick { Pace::QUICK } else { Pace::FULL };
    let home = tempfile::tempdir()?;

    let chosen = if flags.heartbeats { &DESIGNS[..QUICK_DESIGNS] } else { &DESIGNS };
    eprintln!("starting {} designs in {} …", chosen.len(), home.path().display());
    let designs = start_all(chosen, &programs, &home.path().join("rates"))?;
    let rates = rates::measure(&designs, pace)?;
    let names: Vec<_> = designs.iter().map(|design| (design.name, design.durability)).collect();
    if flags.heartbeats {
        println!("{}", page::singles(&names, &rates));
        return Ok(());
    }
    let batches = batches::measure(&designs[2], &servers::create_dir(home.path(), "batches")?, pace)?;
    drop(designs);

    eprintln!("measuring the replication lag …");
    let mut lags = Vec::new();
    for design in
        start_all(&[designs::playmark_with_peers, designs::reconcile], &programs, &home.path().join("lags"))?
    {
        lags.push((design.name, lags::measure(&design, pace.lag_samples)?));
    }

    eprintln!("injecting failures into {} designs in parallel …", FAILING.len());
    let failing = start_all(&FAILING, &programs, &home.path().join("failures"))?;
    let outcomes = inject_failures(failing)?;

    let figures = Figures { designs: names, rates, batches, lags, outcomes };
    println!("{}", figures.text());
    if let Some(page) = &flags.write {
        figures.write(page, flags.quick).with_context(|| page.display().to_string())?;
    }
    Ok(())
}

/// Starts designs in a new directory.
fn start_all(starts: &[Start], programs: &Programs, home: &Path) -> Result<Vec<Design>> {
    fs::create_dir(home).with_context(|| home.display().to_string())?;
    let mut designs = Vec::new();
    for (number, start) in starts.iter().enumerate() {
        designs.push(designs::start(*start, programs, home, number)?);
    }
    Ok(designs)
}

/// Tests all designs in parallel. They are mostly idle, and do not affect each other.
fn inject_failures(designs: Vec<Design>) -> Result<Vec<(&'static str, failures::Outcome)>> {
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for design in designs {
            threads.push((design.name, scope.spawn(|| failures::inject_all(design))));
        }
        let mut outcomes = Vec::new();
        for (name, thread) in threads {
            outcomes.push((name, thread.join().expect("it fails, if so, with an error").context(name)?));
        }
        Ok(outcomes)
    })
}

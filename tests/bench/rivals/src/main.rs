//! Compares Playmark with common alternatives, on one machine in one run.
//!
//! `tests/bench/rivals/run` installs the dependencies and runs this. The results are in
//! docs/evidence/comparison.md. All designs have the same HTTP server, and get the same requests. They take
//! turns, so changes on a shared machine affect all.
//!
//! [`regions`] is the comparison: three distant regions, viewers in real time, and a crash. [`history`] compares
//! the stores at rest. This program also runs the [`frontends`] of the other designs, each as a process.
#![expect(clippy::disallowed_methods, reason = "it tells how fast others are; no run of it sees the time")]

mod frontends;
mod history;
mod process;
mod regions;
mod servers;
mod table;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Playmark's allocator: this program is a server too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compares Playmark with common alternatives in three regions.
#[derive(Parser)]
#[command(bin_name = "tests/bench/rivals/run", args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    other: Option<Other>,
    #[command(flatten)]
    regions: regions::Options,
}

#[derive(Subcommand)]
enum Other {
    /// Compares what years of history cost in Playmark, Redis and PostgreSQL.
    History {
        /// The size of the history. The default is ten million entries.
        #[arg(default_value_t = 69_000)]
        profiles: u32,
    },
    #[command(hide = true)]
    Serve { role: Vec<String> },
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    // One thread for all players, so that they take little from the servers.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match arguments.other {
        None => runtime.block_on(regions::compare(&arguments.regions)),
        Some(Other::History { profiles }) => runtime.block_on(history::compare(profiles)),
        Some(Other::Serve { role }) => runtime.block_on(frontends::serve_as(&role)),
    }
}

//! A node whose store is full: with up to ten million registers, or with the largest profile.
//!
//! `tests/bench/run full_store CASE`. The head of each file here says what its case measures. `sizes` and `rows`
//! need about 2 GB in the temporary directory (`TMPDIR`) while they run.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]

mod rows;
mod screens;
mod sizes;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Parser, Subcommand, value_parser};

#[derive(Parser)]
#[command(bin_name = "tests/bench/run full_store")]
struct Flags {
    #[command(subcommand)]
    case: Case,
    /// `cargo bench` adds it.
    #[arg(long, hide = true, global = true)]
    bench: bool,
}

#[derive(Subcommand)]
enum Case {
    /// Writes and starts, by the size of the store.
    Sizes {
        /// The size of each store, in profiles of 200 registers.
        #[arg(default_values_t = [500, 5_000, 50_000], value_parser = value_parser!(u64).range(1..))]
        profiles: Vec<u64>,
    },
    /// "Continue watching" from disk.
    Rows {
        /// The size of the store, in profiles of 200 registers.
        #[arg(default_value_t = 50_000, value_parser = value_parser!(u64).range(rows::PROFILES_MIN..))]
        profiles: u64,
    },
    /// The request of each screen, for a profile with 10,000 titles.
    Screens {
        /// Another build of the node to compare with, as an absolute path.
        binary: Option<PathBuf>,
    },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    match Flags::parse().case {
        Case::Sizes { profiles } => sizes::measure(&profiles).await,
        Case::Rows { profiles } => rows::measure(profiles).await,
        Case::Screens { binary } => screens::measure(binary.as_deref()).await,
    }
}

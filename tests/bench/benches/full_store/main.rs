//! Years of history on a small machine: a node with little memory, and a store that does not fit into it.
//!
//! `tests/bench/run full_store CASE [--profiles NUMBER]`. `--help` lists the cases and their options.
//! The head of each file here says what its case measures. A limit of memory needs root, and so does `--volume`,
//! which puts the files of any case on an emulated network volume.
//!
//! | `--profiles` | titles | registers | store |
//! |---|---|---|---|
//! | 2,000, the default | 290,000 | 1.1 million | 0.05 GB |
//! | 37,000 | 5.4 million | 20 million | 1 GB |
//! | 69,000 | 10 million | 37 million | 1.8 GB |
//! | 220,000 | 32 million | 118 million | 5.8 GB |
//! | 504,000 | 73 million | 270 million | 13 GB |
//!
//! The store stays in `~/.cache/playmark/full-store`. A run needs three times as much in `TMPDIR`.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]
#![expect(clippy::cast_precision_loss, reason = "figures for people")]

mod capacity;
mod jobs;
mod overload;
mod replace;
mod rows;
mod small_node;
mod split;
mod store;
mod usage;
mod viewers;
mod volume;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Parser, Subcommand, value_parser};

use store::FilledStore;
use volume::Disk;

/// The viewers share the cores with the nodes, and spend a fifth of their time in the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(bin_name = "tests/bench/run full_store")]
struct Flags {
    #[command(subcommand)]
    case: Case,
    /// The size of the store. A profile has 20 to 5,000 titles, and 145 on average.
    #[arg(long, global = true, default_value_t = 2_000, value_parser = value_parser!(u32).range(1_000..))]
    profiles: u32,
    #[command(flatten)]
    disk: Disk,
    /// `cargo bench` adds it.
    #[arg(long, hide = true, global = true)]
    bench: bool,
}

#[derive(Subcommand)]
enum Case {
    /// Only fills the store, and prints its directory.
    Fill,
    /// Bytes per history entry, with regular and irregular viewing, behind two and three nodes.
    Sizes,
    /// Latency and CPU time of up to three nodes with TLS and access tokens.
    Capacity(capacity::Options),
    /// A crash, a backup, purges and the erasure of old history, while viewers play.
    Jobs(jobs::Options),
    /// A new node from a backup, and one from a bootstrap.
    Replace(replace::Options),
    /// One cell becomes two.
    Split,
    /// CPU time, disk reads and disk space of the lists, by the size of the profile.
    Rows {
        /// Another build of the node to compare with, as an absolute path.
        binary: Option<PathBuf>,
    },
    /// More viewers than a node can take, behind HAProxy.
    Overload(overload::Options),
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Flags { case, profiles, disk, .. } = Flags::parse();
    // The nodes of a case share this volume, except the peers of `capacity`.
    let volume = disk.attach(profiles)?;
    if let Some(volume) = &volume {
        tempfile::env::override_temp_dir(volume.directory()).expect("this is the only call");
    }
    match case {
        Case::Fill => println!("{}", FilledStore::find_or_fill(profiles)?.directory.display()),
        Case::Sizes => store::measure_sizes(profiles)?,
        Case::Capacity(options) => {
            capacity::measure(&FilledStore::find_or_fill(profiles)?, &disk, &options).await?;
        }
        Case::Jobs(options) => jobs::measure(&FilledStore::find_or_fill(profiles)?, &options).await?,
        Case::Replace(options) => replace::measure(&FilledStore::find_or_fill(profiles)?, &options).await?,
        Case::Split => split::measure(&FilledStore::find_or_fill(profiles)?).await?,
        Case::Rows { binary } => {
            rows::measure(&FilledStore::find_or_fill(profiles)?, binary.as_deref()).await?;
        }
        Case::Overload(options) => overload::measure(&options).await?,
    }
    Ok(())
}

//! Years of history on a small machine: a node with 512 MB, and a store that does not fit into them.
//!
//! `tests/bench/run full_store [CASE] [--profiles NUMBER]`. Without a case, it measures `episodes`, `costs` and `jobs`.
//! The head of each file here says what its case measures. A limit of memory needs root.
//!
//! | `--profiles` | titles | registers | store |
//! |---|---|---|---|
//! | 2,000, the default | 290,000 | 1.1 million | 0.05 GB |
//! | 37,000 | 5.4 million | 20 million | 1 GB |
//! | 69,000 | 10 million | 37 million | 1.8 GB |
//! | 187,000 | 27 million | 100 million | 5 GB |
//!
//! The store stays in `~/.cache/playmark/full-store`. A run needs three times as much in `TMPDIR`.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]
#![expect(clippy::cast_precision_loss, reason = "figures for people")]

mod capacity;
mod costs;
mod episodes;
mod jobs;
mod overload;
mod replace;
mod rows;
mod small_node;
mod split;
mod store;
mod viewers;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Parser, Subcommand, value_parser};

use store::FilledStore;

#[derive(Parser)]
#[command(bin_name = "tests/bench/run full_store")]
struct Flags {
    #[command(subcommand)]
    case: Option<Case>,
    /// The size of the store. A profile has 20 to 5,000 titles, and 145 on average.
    #[arg(long, global = true, default_value_t = 2_000, value_parser = value_parser!(u32).range(1_000..))]
    profiles: u32,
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
    /// Bytes on disk for an episode behind two nodes.
    Episodes,
    /// Latency and CPU time of three nodes with TLS and access tokens.
    Capacity(capacity::Options),
    /// CPU time of viewers with a long history, and with none.
    Costs,
    /// A crash, a backup, purges and the erasure of old history, while viewers play.
    Jobs,
    /// A new node from a backup, and one from a bootstrap.
    Replace,
    /// One cell becomes two.
    Split,
    /// CPU time of "continue watching", by the size of the profile.
    Rows {
        /// Another build of the node to compare with, as an absolute path.
        binary: Option<PathBuf>,
    },
    /// Twice the viewers that a node can take.
    Overload,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Flags { case, profiles, .. } = Flags::parse();
    match case {
        Some(Case::Fill) => println!("{}", FilledStore::find_or_fill(profiles)?.directory.display()),
        Some(Case::Sizes) => store::measure_sizes(profiles)?,
        Some(Case::Episodes) => episodes::measure().await?,
        Some(Case::Capacity(options)) => {
            capacity::measure(&FilledStore::find_or_fill(profiles)?, &options).await?;
        }
        Some(Case::Costs) => costs::measure(&FilledStore::find_or_fill(profiles)?).await?,
        Some(Case::Jobs) => jobs::measure(&FilledStore::find_or_fill(profiles)?).await?,
        Some(Case::Replace) => replace::measure(&FilledStore::find_or_fill(profiles)?).await?,
        Some(Case::Split) => split::measure(&FilledStore::find_or_fill(profiles)?).await?,
        Some(Case::Rows { binary }) => {
            rows::measure(&FilledStore::find_or_fill(profiles)?, binary.as_deref()).await?;
        }
        Some(Case::Overload) => overload::measure().await?,
        None => {
            let store = FilledStore::find_or_fill(profiles)?;
            episodes::measure().await?;
            costs::measure(&store).await?;
            jobs::measure(&store).await?;
        }
    }
    Ok(())
}

//! CPU time of "continue watching" for the profiles of a filled store, by their number of titles.
//!
//! The files are in the kernel's cache. Each profile is read twice: the first read decompresses its blocks, and the
//! second finds them in RocksDB's cache. Requests alternate between this build and the node `BINARY`, and the run fails
//! if their responses differ.

use std::{
    fs::{self, File},
    io,
    path::Path,
    time::Duration,
};

use anyhow::{Result, ensure};
use bench::cpu_time::thread_cpu_time;
use harness::{Node, ServeCommand, copy_cold_store};
use load::{Connection, Endpoint, History, Request};
use tempfile::TempDir;

use crate::store::FilledStore;

/// Number of titles that the profiles of one size have together, if the store is large enough.
const TITLES: u32 = 500_000;

/// The block cache then fills within the first requests. A growing one would add page faults to all first reads.
const MEMORY: &str = "memory_mb = 1024";

/// The starts of the names of the threads that serve requests. Other threads scrub the store meanwhile.
const THREADS: [&str; 3] = ["http_worker", "title_reader", "scan_reader"];

pub(crate) async fn measure(store: &FilledStore, binary: Option<&Path>) -> Result<()> {
    let mut nodes = [Reader::start(store, None).await?, Reader::start(store, binary).await?];
    for entry in fs::read_dir(&store.directory)? {
        io::copy(&mut File::open(entry?.path())?, &mut io::sink())?;
    }
    println!("| titles | read | CPU time | reference | ratio |\n|---|---|---|---|---|");
    for titles in [History::TITLES_MIN, 100, 500, History::TITLES_MAX] {
        let histories = (0..store.profiles).map(History).filter(|history| history.titles() == titles);
        let mut totals = [[Duration::ZERO; 2]; 2];
        let mut profiles = 0;
        for history in histories.take((TITLES / titles) as usize) {
            for [total, reference_total] in &mut totals {
                // The nodes share their files, so the one that reads first warms the caches for the other.
                let first = (profiles % 2) as usize;
                let mut results = <[_; 2]>::default();
                for index in [first, 1 - first] {
                    results[index] = nodes[index].read_row(history).await?;
                }
                let [(time, row), (reference_time, reference_row)] = results;
                ensure!(row == reference_row && row.contains("\"content\":"), "{row}\n{reference_row}");
                *total += time;
                *reference_total += reference_time;
            }
            profiles += 1;
        }
        for (read, totals) in ["first", "second"].into_iter().zip(totals) {
            let [time, reference] = totals.map(|total| total / profiles);
            let ratio = time.div_duration_f64(reference);
            println!("| {titles} | {read} | {time:.2?} | {reference:.2?} | {ratio:.2} |");
        }
    }
    Ok(())
}

/// A node with a copy of the store.
struct Reader {
    connection: Connection,
    node: Node,
    _home: TempDir,
}

impl Reader {
    async fn start(store: &FilledStore, binary: Option<&Path>) -> Result<Self> {
        let home = TempDir::new()?;
        let mut serve = ServeCommand::with_config(home.path(), MEMORY);
        if let Some(binary) = binary {
            serve = serve.with_binary(binary.to_owned());
        }
        copy_cold_store(&store.directory, &serve.store())?;
        let node = serve.start_for_players().await;
        node.wait_until_ready().await;
        Ok(Self { connection: Connection::new(Endpoint::http(node.address)), node, _home: home })
    }

    fn cpu_time(&self) -> Duration {
        THREADS.iter().map(|name| thread_cpu_time(self.node.pid(), name)).sum()
    }

    /// Returns the CPU time of the request, and the response.
    async fn read_row(&mut self, history: History) -> Result<(Duration, String)> {
        let before = self.cpu_time();
        let request = Request::get(format!("/v1/profiles/{}/continue-watching", history.profile()));
        let row = self.connection.send(&request).await?.text().into_owned();
        Ok((self.cpu_time().saturating_sub(before), row))
    }
}

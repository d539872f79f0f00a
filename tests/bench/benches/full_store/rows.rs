//! Latency of a row of 50 titles, with ten million registers on disk.
//!
//! Fills a store with weeks of watching, and starts a node on it. Then
//! requests rows of different profiles, one at a time. *Cold* rows are not in the page cache and
//! *warm* rows are. *Again* repeats rows that the node has read before. Each row follows a
//! `GET /healthz`, which does nothing, for comparison.

use std::{fs, ops::Range, path::Path, process::Command, time::Instant};

use anyhow::{Result, ensure};
use bench::dataset::{self, TITLES, files, spread, wait_until_idle};
use harness::{Node, ServeCommand};
use load::{Connection, Endpoint, Latencies, Request};
use tempfile::TempDir;

/// One in this many profiles is requested in each state: 2,000 of a full store.
const REQUESTED_ONE_IN: u64 = 25;

/// One in this many of those is requested again.
const REPEATED_ONE_IN: u64 = 10;

/// The smallest store of which each state has a row.
pub(crate) const PROFILES_MIN: u64 = REQUESTED_ONE_IN * REPEATED_ONE_IN;

/// Drops the store's files from the page cache.
fn drop_from_page_cache(store: &Path) {
    for file in files(store) {
        let file = format!("if={}", file.display());
        let result = Command::new("dd").args([&file, "iflag=nocache", "count=0", "status=none"]).status();
        assert!(result.is_ok_and(|status| status.success()), "dd cannot drop {file}");
    }
}

/// Reads the files into the page cache.
fn load_into_page_cache(store: &Path) {
    for file in files(store) {
        fs::read(file).expect("it can be read");
    }
}

/// Requests rows, each after a request that does nothing.
async fn request_rows(node: &Node, state: &str, numbers: Range<u64>, profiles: u64) -> Result<()> {
    let mut connection = Connection::new(Endpoint::http(node.address));
    let mut rows = Latencies::default();
    let mut health_checks = Latencies::default();
    for profile in numbers.map(|number| spread(number, profiles)) {
        let (time, _) = connection.time(&Request::get("/healthz")).await?;
        health_checks.extend([time]);
        let path = format!("/v1/profiles/household-{profile}/continue-watching?limit={TITLES}");
        let (time, row) = connection.time(&Request::get(path)).await?;
        rows.extend([time]);
        ensure!(row.text().matches("\"content\":").count() as u64 == TITLES, "{}", row.text());
    }
    println!(
        "{} rows, {state}: p50 {:?} p99 {:?} max {:?}; health check: p50 {:?} p99 {:?}; ratio of p50 {:.1}",
        rows.count(),
        rows.quantile(500),
        rows.quantile(990),
        rows.quantile(1_000),
        health_checks.quantile(500),
        health_checks.quantile(990),
        rows.quantile(500).as_secs_f64() / health_checks.quantile(500).as_secs_f64()
    );
    Ok(())
}

pub(crate) async fn measure(profiles: u64) -> Result<()> {
    let home = TempDir::new().expect("a directory can be made");
    let store = home.path().join("data").join("store");
    let started_at = Instant::now();
    let registers = dataset::fill(&store, profiles);
    println!(
        "{registers} registers written in {:?}: {} MB on disk",
        started_at.elapsed(),
        dataset::bytes(&store) / 1_000_000
    );

    let node = ServeCommand::new(home.path()).start_for_players().await;
    wait_until_idle(&store);
    let rows = profiles / REQUESTED_ONE_IN;
    drop_from_page_cache(&store);
    request_rows(&node, "cold", 0..rows, profiles).await?;
    load_into_page_cache(&store);
    request_rows(&node, "warm", rows..2 * rows, profiles).await?;
    let repeated = 2 * rows..2 * rows + rows / REPEATED_ONE_IN;
    request_rows(&node, "before", repeated.clone(), profiles).await?;
    request_rows(&node, "again", repeated, profiles).await?;
    println!("node: at most {} KiB", node.peak_memory_kb());
    Ok(())
}

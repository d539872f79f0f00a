//! Latency of a row of 50 titles, with ten million registers on disk.
//!
//! `tests/bench/run rows`: fills a store with weeks of watching, and starts a node on it. Then
//! requests rows of different profiles, one at a time. *Cold* rows are not in the page cache and
//! *warm* rows are. *Again* repeats rows that the node has read before. Each row follows a
//! `GET /healthz`, which does nothing, for comparison.
//!
//! Needs about 2 GB in the temporary directory (`TMPDIR`) while it runs.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]

use std::{fs, path::Path, process::Command, time::Instant};

use bench::{
    dataset,
    dataset::{TITLES, files, spread, wait_until_idle},
    http_client::{Connection, HEALTH_CHECK, ResponseTimes, get_request},
    process::Node,
};
use tempfile::TempDir;

const PROFILES: u64 = 50_000;

/// Number of rows requested in each state.
const ROWS: u64 = 2_000;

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
fn measure(node: &Node, state: &str, profiles: std::ops::Range<u64>) {
    let mut connection = Connection::new(node.connect());
    let mut rows = Vec::new();
    let mut health_checks = Vec::new();
    for profile in profiles.map(|number| spread(number, PROFILES)) {
        health_checks.push(connection.expect_ok(HEALTH_CHECK));
        let path = format!("/v1/profiles/household-{profile}/continue-watching?limit={TITLES}");
        rows.push(connection.expect_ok(&get_request(&path)));
        let titles = connection.response().matches("\"content\":").count();
        assert_eq!(titles, usize::try_from(TITLES).expect("it is small"), "{}", connection.response());
    }
    let rows = ResponseTimes::new(rows);
    let health_checks = ResponseTimes::new(health_checks);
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
}

fn main() {
    let home = TempDir::new().expect("a directory can be made");
    let store = home.path().join("data").join("store");
    let started_at = Instant::now();
    let registers = dataset::fill(&store, PROFILES);
    println!(
        "{registers} registers written in {:?}: {} MB on disk",
        started_at.elapsed(),
        dataset::bytes(&store) / 1_000_000
    );

    let node = Node::start_in(home);
    wait_until_idle(&store);
    drop_from_page_cache(&store);
    measure(&node, "cold", 0..ROWS);
    load_into_page_cache(&store);
    measure(&node, "warm", ROWS..2 * ROWS);
    let repeated = 2 * ROWS..2 * ROWS + ROWS / 10;
    measure(&node, "before", repeated.clone());
    measure(&node, "again", repeated);
    println!("node: at most {} KiB", node.peak());
}

//! `cluster soak`: injects faults, checks all positions, and continues with the same data.

use std::{fs, path::Path};

use cluster::local::{self, StateDir};
use tokio::{process::Command, time::timeout};

use crate::harness::{LOW_LATENCY, TIMEOUT};

/// Runs a soak with one phase of faults in this directory, and returns its report.
async fn soak(dir: &Path) -> String {
    let mut soak = Command::new(env!("CARGO_BIN_EXE_cluster"));
    soak.current_dir(dir).args(["soak", "data", "--topology", "topology.toml"]);
    soak.arg("--binary").arg(local::binary().expect("the binary is built"));
    soak.args(["--old-titles", "50"]);
    soak.args(["--viewers", "12", "--crowd", "600", "--phase-s", "5", "--checks", "1"]).kill_on_drop(true);
    let output = timeout(TIMEOUT * 3, soak.output()).await.expect("it stops").expect("it starts");
    let report = fs::read_to_string(dir.join("data/report.md")).unwrap_or_default();
    assert!(output.status.success(), "{report}\n{}", String::from_utf8_lossy(&output.stderr));
    report
}

/// The number in a row of the report. 0 if there is no such row.
fn count(report: &str, row: &str) -> u64 {
    let row = format!("| {row} | ");
    let Some(row) = report.lines().find_map(|line| line.strip_prefix(&row)) else { return 0 };
    row.trim_end_matches([' ', '|']).parse().expect("it is a number")
}

#[tokio::test]
async fn soak_continues_with_the_same_data_and_finds_no_difference() {
    let state_dir = StateDir::temporary().expect("the temporary directory is writable");
    let dir = state_dir.path();
    let topology = LOW_LATENCY.replace("{ name = 'eu' }", "{ name = 'eu', nodes = 2 }");
    fs::write(dir.join("topology.toml"), topology).expect("the test owns the directory");
    let report = soak(dir).await;
    assert!(count(&report, "heartbeats acknowledged") > 0, "{report}");
    let report = soak(dir).await;
    assert!(report.contains("| runs | 2 |"), "{report}");
    // Each run reads all old titles at 4 nodes.
    assert!(count(&report, "witnesses, closed accounts and old titles compared") > 2 * 50 * 4, "{report}");
    // Each run also checks at its start.
    assert_eq!(count(&report, "checks of all positions"), 4);
    // 12 viewers with 4 films each, at 4 nodes.
    assert_eq!(count(&report, "positions compared"), 4 * 12 * 4 * 4);
    assert_eq!(count(&report, "checks for growth"), 2);
}

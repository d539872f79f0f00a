//! `cluster soak`: injects faults, checks all positions, and continues with the same data.

use std::{fs, path::Path, process::Stdio};

use cluster::local::{self, StateDir};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
    time::timeout,
};

use crate::harness::{LOW_LATENCY, TIMEOUT};

#[tokio::test]
async fn soak_continues_with_the_same_data_and_finds_only_a_crash() {
    let state_dir = StateDir::temporary().unwrap();
    let dir = state_dir.path();
    let topology = LOW_LATENCY.replace("{ name = 'eu' }", "{ name = 'eu', nodes = 2 }");
    fs::write(dir.join("topology.toml"), topology).unwrap();
    let output = timeout(TIMEOUT * 3, soak(dir).output()).await.unwrap().unwrap();
    let report = read_report(dir);
    assert!(output.status.success(), "{report}\n{}", String::from_utf8_lossy(&output.stderr));
    assert!(count(&report, "heartbeats acknowledged") > 0, "{report}");

    timeout(TIMEOUT * 3, soak_and_kill_first_node(dir)).await.unwrap();
    let report = read_report(dir);
    assert!(report.contains("| runs | 2 |"), "{report}");
    assert!(report.contains("| **wrong positions, leaks and crashes** | **1** |"), "{report}");
    assert!(report.contains("the first node exited"), "{report}");
    // Each run reads all old titles at 4 nodes.
    assert!(count(&report, "witnesses, closed accounts and old titles compared") > 2 * 50 * 4, "{report}");
    // Each run also checks at its start.
    assert_eq!(count(&report, "checks of all positions"), 4);
    // 12 viewers with 4 films each, at 4 nodes.
    assert_eq!(count(&report, "positions compared"), 4 * 12 * 4 * 4);
    assert_eq!(count(&report, "checks for growth"), 2);
}

/// A soak with one phase of faults in this directory.
fn soak(dir: &Path) -> Command {
    let mut soak = Command::new(env!("CARGO_BIN_EXE_cluster"));
    soak.current_dir(dir).args(["soak", "data", "--topology", "topology.toml"]);
    soak.arg("--binary").arg(local::binary().unwrap());
    soak.args(["--viewers", "12", "--crowd", "600", "--old-titles", "50"]);
    soak.args(["--phase-s", "5", "--checks", "1"]).kill_on_drop(true);
    soak
}

/// Kills the node that no fault restarts, as the kernel does when it runs out of memory.
async fn soak_and_kill_first_node(dir: &Path) {
    // A real cgroup needs root. A plain file still receives the node's process id.
    let procs = dir.join("cgroup.procs");
    fs::write(&procs, "").unwrap();
    let mut soak = soak(dir).arg("--cgroup").arg(dir).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(soak.stdout.take().unwrap()).lines();
    while !lines.next_line().await.unwrap().unwrap().contains("positions compared") {}
    let pid = fs::read_to_string(procs).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
    assert!(!soak.wait().await.unwrap().success());
}

fn read_report(dir: &Path) -> String {
    fs::read_to_string(dir.join("data/report.md")).unwrap_or_default()
}

/// The number in a row of the report. 0 if there is no such row.
fn count(report: &str, row: &str) -> u64 {
    let row = format!("| {row} | ");
    let Some(row) = report.lines().find_map(|line| line.strip_prefix(&row)) else { return 0 };
    row.trim_end_matches([' ', '|']).parse().unwrap()
}

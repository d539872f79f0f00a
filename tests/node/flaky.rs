//! What `tests/harness/real-time` makes of a test that fails. Each test here also plays that test, in a child process.
#![expect(clippy::disallowed_methods, reason = "the environment tells a child what to do")]

use std::{env, fs, path::Path, process::Command, thread};

use tempfile::TempDir;

/// Tells a child which file has the number of its remaining failures.
const FAILURES_FILE: &str = "FLAKY_FAILURES_FILE";

#[test]
fn test_that_passes_alone_is_flaky_and_fails_only_ci() {
    if play_child("too early") {
        return;
    }
    assert_eq!(run_child(0, &[]), (true, None));
    assert_eq!(run_child(1, &[]), (true, Some("flaky".into())));
    assert_eq!(run_child(2, &[]), (false, Some("failed".into())));
    assert_eq!(run_child(1, &[("CI", "true")]), (false, Some("flaky".into())));
    assert_eq!(run_child(1, &[("JITTER_LIBRARY", "jitter.so")]), (false, Some("failed".into())));
}

#[test]
fn test_for_lost_positions_is_not_repeated() {
    if !play_child("a position is gone") {
        assert_eq!(run_child(1, &[]), (false, Some("failed".into())));
    }
}

#[test]
fn property_test_is_not_repeated() {
    if !play_child("Test failed. minimal failing input: 3") {
        assert_eq!(run_child(1, &[]), (false, Some("failed".into())));
    }
}

/// In a child, panics with this message while failures remain. Returns whether this process is a child.
fn play_child(message: &str) -> bool {
    let Some(file) = env::var_os(FAILURES_FILE) else { return false };
    let remaining: u32 = fs::read_to_string(&file).unwrap().parse().unwrap();
    fs::write(&file, remaining.saturating_sub(1).to_string()).unwrap();
    assert_eq!(remaining, 0, "{message}");
    true
}

/// Runs the current test under the script. Returns whether that succeeds, and its verdict.
fn run_child(failures: u32, variables: &[(&str, &str)]) -> (bool, Option<String>) {
    let report = TempDir::new().unwrap();
    let file = report.path().join("failures");
    fs::write(&file, failures.to_string()).unwrap();
    let test = thread::current().name().unwrap().to_owned();
    let output = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/harness/real-time"))
        .arg(env::current_exe().unwrap())
        .args(["--exact", &test])
        .env_clear()
        .env("PATH", env::var_os("PATH").unwrap_or_default())
        .env("PLAYMARK_TEST_REPORT", report.path())
        .env(FAILURES_FILE, file)
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let verdict = fs::read_to_string(report.path().join("results")).ok().map(|line| {
        let [verdict, name, log] = line.trim_end().splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        assert_eq!(name, test);
        assert!(fs::read_to_string(log).unwrap().contains("panicked"));
        verdict.to_owned()
    });
    (output.status.success(), verdict)
}

//! Runs seeds in child processes, one per processor at a time.
#![expect(clippy::disallowed_methods, reason = "the environment passes the seed to a child process")]

use std::{
    env,
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread,
};

use parking_lot::Mutex;
use tempfile::TempDir;

use crate::simulation;

/// Seeds that run unless `PLAYMARK_SEEDS` is set, such as `1000..2000`.
const SEEDS: Range<u64> = 0..2;

/// Seeds of the slow test.
const MORE_SEEDS: Range<u64> = SEEDS.end..20;

/// One seed in this many runs twice.
const REPEATED_ONE_IN: u64 = 10;

/// The seed of a child process. `random.c` reads it too.
const CHILD_SEED: &str = "RANDOM_SEED";

/// Set if a child process prints its events.
const TRACE: &str = "PLAYMARK_TRACE";

#[test]
fn nodes_recover_from_all_faults_of_the_network() {
    let directory = tempfile::tempdir().unwrap();
    if let Ok(seed) = env::var(CHILD_SEED) {
        return simulation::run(parse(&seed), directory.path(), env::var_os(TRACE).is_some());
    }
    let library = compile_library(&directory);
    if let Ok(seed) = env::var("PLAYMARK_SEED") {
        let status = child(&library, parse(&seed)).env(TRACE, "1").status();
        assert!(status.unwrap().success(), "seed {seed} fails");
        return;
    }
    check_seeds(&library, seeds());
}

#[test]
#[ignore = "slow"]
fn nodes_recover_with_more_seeds() {
    let directory = tempfile::tempdir().unwrap();
    check_seeds(&compile_library(&directory), MORE_SEEDS);
}

fn check_seeds(library: &Path, seeds: Range<u64>) {
    let next = AtomicU64::new(seeds.start);
    let failures = Mutex::default();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| run_seeds(library, &next, seeds.end, &failures));
        }
    });
    let failures: Vec<String> = failures.into_inner();
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures.join("\n"));
}

fn seeds() -> Range<u64> {
    let Ok(seeds) = env::var("PLAYMARK_SEEDS") else { return SEEDS };
    let (start, end) = seeds.split_once("..").expect("a range, such as 1000..2000");
    parse(start)..parse(end)
}

fn parse(seed: &str) -> u64 {
    seed.parse().unwrap()
}

/// Compiles the library that replaces the randomness of the system.
fn compile_library(directory: &TempDir) -> PathBuf {
    let library = directory.path().join("random.so");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O1", "simulations/network/random.c", "-ldl", "-o"]).arg(&library);
    assert!(compiler.status().expect("there is a C compiler").success(), "random.c does not compile");
    library
}

/// Runs the next seeds until `end`.
fn run_seeds(library: &Path, next: &AtomicU64, end: u64, failures: &Mutex<Vec<String>>) {
    loop {
        let seed = next.fetch_add(1, Relaxed);
        if seed >= end {
            return;
        }
        let mut result = run(library, seed);
        if seed.is_multiple_of(REPEATED_ONE_IN) && result.is_ok() && result != run(library, seed) {
            result = Err(format!("two runs of seed {seed} differ"));
        }
        if let Err(failure) = result {
            failures.lock().push(failure);
        }
    }
}

/// Runs a seed. Returns its digest.
fn run(library: &Path, seed: u64) -> Result<String, String> {
    let output = child(library, seed).output().unwrap();
    let Output { status, stdout, stderr } = output;
    let stdout = String::from_utf8_lossy(&stdout);
    let stderr = String::from_utf8_lossy(&stderr);
    let digest = stdout.lines().find(|line| line.contains("digest"));
    if let Some(digest) = digest
        && status.success()
    {
        return Ok(digest.to_owned());
    }
    Err(format!(
        "seed {seed} fails:\n{stdout}{stderr}\n\
         repeat it with: PLAYMARK_SEED={seed} cargo test --test network"
    ))
}

fn child(library: &Path, seed: u64) -> Command {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", "seeds::nodes_recover_from_all_faults_of_the_network"]);
    command.args(["--nocapture", "--test-threads=1"]);
    command.env("LD_PRELOAD", library).env(CHILD_SEED, seed.to_string());
    command
}

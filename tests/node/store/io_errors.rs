//! Errors of every kind of file operation, also while the store opens, flushes, compacts or copies itself.
//!
//! A child uses a store while one kind of operation fails, once or from then on. The parent then checks the
//! store. `PLAYMARK_ERRORS=5000 cargo test --test node io_errors -- --include-ignored` makes more rounds.
#![expect(
    clippy::disallowed_methods,
    reason = "the rounds are bounded by time, and a longer run by the environment"
)]

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use playmark_core::store::{CommitMode, Store, StoreError};
use playmark_rocks::{RocksOptions, RocksStore};
use rand::{RngExt, rngs::SmallRng};

use crate::store::{
    child::{self, acknowledge},
    crash::{SYNCED_ONE_IN, compare_after_crash},
    disk::Disk,
    workload::{self, Model},
};

/// Number of rounds, unless the environment asks for more.
const ROUNDS_MAX: usize = 60;
/// Time after which slow machines may stop, once each kind has failed.
const ROUNDS_TIME: Duration = Duration::from_secs(12);

/// Batches of a round: enough for a flush.
const BATCHES: u64 = 60;

/// Size at which a new store replaces the old one, because each child computes all batches again.
const BATCHES_MAX: u64 = 300;

/// Operations that can fail, as `disk.c` names them, and whether a full disk can be the reason.
const OPERATIONS: [(&str, bool); 13] = [
    ("open", false),
    ("create", true),
    ("read", false),
    ("write", true),
    ("sync", true),
    ("resize", true),
    ("rename", true),
    ("link", true),
    ("remove", false),
    ("create directory", true),
    ("sync directory", false),
    ("list", false),
    ("status", false),
];

const EIO: u8 = 5;
const ENOSPC: u8 = 28;

#[test]
#[ignore = "slow"]
fn failed_file_operation_of_any_kind_loses_and_changes_nothing() {
    if let Some(directory) = child::directory() {
        return use_store(&directory);
    }
    let requested =
        env::var("PLAYMARK_ERRORS").ok().map(|rounds| rounds.parse().expect("PLAYMARK_ERRORS is a number"));
    // A seed would not reproduce an error, because RocksDB's threads run concurrently.
    let disk = Disk::new();
    let mut model = Model::default();
    let mut rng = rand::make_rng::<SmallRng>();
    let store = disk.store();
    let log = disk.store().with_file_name("errors");
    let mut errors = BTreeMap::<_, u64>::new();
    let started_at = Instant::now();
    for round in 0..requested.unwrap_or(ROUNDS_MAX) {
        if requested.is_none() && round > OPERATIONS.len() && started_at.elapsed() > ROUNDS_TIME {
            break;
        }
        let (operation, needs_space) = OPERATIONS[round % OPERATIONS.len()];
        // Opening a store takes few operations of each kind, and the rest many. At first, each kind fails
        // immediately, so that every run has errors of all kinds.
        let after_max = if round < OPERATIONS.len() { 1 } else { 1 << rng.random_range(0..8) };
        let faults = [
            format!("FAIL_OPERATION={operation}"),
            format!("FAIL_AFTER={}", rng.random_range(0..after_max)),
            format!("FAIL_TIMES={}", if rng.random() { 1 } else { u32::MAX }),
            format!("FAIL_ERROR={}", if needs_space && rng.random() { ENOSPC } else { EIO }),
            format!("FAIL_LOG={}", log.display()),
        ];
        let test = "store::io_errors::failed_file_operation_of_any_kind_loses_and_changes_nothing";
        let acknowledged = disk.run(test, &faults);
        *errors.entry(operation).or_default() += fs::metadata(&log).map_or(0, |log| log.len());
        let _ = fs::remove_file(&log);
        println!("{faults:?}: acknowledged up to {acknowledged:?}");
        compare_after_crash(&store, &mut model, acknowledged);
        check_copy(&store);
        if model.last() > BATCHES_MAX {
            fs::remove_dir_all(&store).unwrap();
            model = Model::default();
        }
    }
    println!("failed file operations: {errors:?}");
    for (operation, _) in OPERATIONS {
        assert!(errors.get(operation) > Some(&0), "no operation of the kind {operation:?} has failed");
    }
}

/// Writes to a store, reads from it and copies it. Each result must be right or an I/O error.
fn use_store(directory: &Path) {
    // Hardly a cache, so that reads reach the disk.
    let options = RocksOptions { block_cache_bytes: 16 * 1024, ..workload::small_buffers() };
    let Some(mut store) = none_if_io_error(workload::open(directory, options)) else { return };
    let Some(first) = none_if_io_error(workload::try_last(store.reader())) else { return };
    let mut model = Model::default();
    model.advance_to(first);
    for number in first + 1..=first + BATCHES {
        let mode = if number % SYNCED_ONE_IN == 0 { CommitMode::Synced } else { CommitMode::Buffered };
        if none_if_io_error(store.commit(&model.next_batch(), mode)).is_none() {
            return;
        }
        acknowledge(number);
        model.advance_to(number);
        for title in workload::titles().step_by(5) {
            if let Some(registers) = none_if_io_error(store.reader().title(&title)) {
                assert_eq!(registers, model.title(&title));
            }
        }
        if number == first + BATCHES / 2
            && none_if_io_error(store.tables().share_reader().checkpoint(&copy_path(directory))).is_some()
        {
            fs::write(complete_path(directory), number.to_string()).unwrap();
        }
    }
}

/// Panics if the error is not an I/O error. The node would replace a corrupt store, and end for others.
fn none_if_io_error<T>(result: Result<T, StoreError>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(StoreError::Io(_)) => None,
        Err(error) => panic!("an I/O error was taken for another one: {error:?}"),
    }
}

/// A copy of the store, which may be incomplete.
fn copy_path(store: &Path) -> PathBuf {
    store.with_extension("copy")
}

/// A file with the last batch of a complete copy.
fn complete_path(store: &Path) -> PathBuf {
    store.with_file_name("complete")
}

/// Compares a complete copy with the batches that it must have, and removes it.
fn check_copy(store: &Path) {
    let copy = copy_path(store);
    if let Ok(number) = fs::read_to_string(complete_path(store)) {
        let mut model = Model::default();
        model.advance_to(number.parse().unwrap());
        model.assert_matches(&RocksStore::open(&copy, workload::small_buffers()).unwrap());
        fs::remove_file(complete_path(store)).unwrap();
    }
    if copy.exists() {
        fs::remove_dir_all(copy).unwrap();
    }
}

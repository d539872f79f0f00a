//! Crash tests: processes that are killed, or whose disk fails, while they write.
//!
//! A child commits batches and prints the acknowledged ones. The parent then checks the store.
//! `PLAYMARK_KILLS=1000 cargo test --test node killed_process -- --include-ignored` makes more kills.
#![expect(
    clippy::disallowed_methods,
    reason = "the rounds are bounded by time, and a longer run by the environment"
)]

use std::{
    env,
    path::Path,
    time::{Duration, Instant},
};

use playmark_core::store::{CachedStore, CommitMode, Store, StoreError};
use playmark_rocks::{DamageMarker, RocksOptions, RocksStore};
use rand::{RngExt, rngs::SmallRng};

use crate::store::{
    child::{self, RunningChild, acknowledge},
    workload::{self, Model},
};

/// Number of times that the store's process is killed.
const ROUNDS: usize = 48;
/// Minimum number of rounds, for slow machines.
const ROUNDS_MIN: usize = 12;
/// Time after which slow machines may stop.
const ROUNDS_TIME: Duration = Duration::from_secs(30);
/// Maximum number of acknowledgements before a kill.
const ACKNOWLEDGED_MAX: u64 = 300;
/// One in this many commits is synced, and one in this many is followed by a sync.
pub(super) const SYNCED_ONE_IN: u64 = 16;

/// Maximum number of batches until the log must have reached its limit of 1 MB.
const BATCHES_MAX: u64 = 2_000;

#[test]
#[ignore = "slow"]
fn acked_batches_survive_a_killed_process() {
    if let Some(directory) = child::directory() {
        return commit_until_killed(&directory);
    }
    let directory = tempfile::tempdir().unwrap();
    // A seed would not reproduce the test, because the time of each kill depends on the scheduler.
    let mut rng = rand::make_rng::<SmallRng>();
    let mut model = Model::default();
    let started_at = Instant::now();
    let requested =
        env::var("PLAYMARK_KILLS").ok().map(|kills| kills.parse().expect("PLAYMARK_KILLS is a number"));
    for round in 0..requested.unwrap_or(ROUNDS) {
        if requested.is_none() && round >= ROUNDS_MIN && started_at.elapsed() > ROUNDS_TIME {
            break;
        }
        let mut child =
            RunningChild::start("store::crash::acked_batches_survive_a_killed_process", directory.path());
        let target = model.last() + rng.random_range(0..=ACKNOWLEDGED_MAX);
        let acknowledged = child.kill_after_acks(|acknowledged| acknowledged >= target);
        compare_after_crash(directory.path(), &mut model, acknowledged);
    }
    let tables = workload::files(directory.path(), "sst");
    assert!(!tables.is_empty(), "the rounds were to meet files being written, and there is none");
}

#[test]
fn store_opens_after_a_process_was_killed_while_creating_it() {
    if let Some(directory) = child::directory() {
        return commit_until_killed(&directory);
    }
    for file in ["", "FORMAT.new", "FORMAT", "LOCK", "IDENTITY", "MANIFEST-000001", "CURRENT", "000008.log"] {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("store");
        let mut child = RunningChild::start(
            "store::crash::store_opens_after_a_process_was_killed_while_creating_it",
            &directory,
        );
        // Temporary files may go unnoticed. In that case the first batch in a log ends the wait.
        let acknowledged = child.kill_when(|| directory.join(file).exists() || is_written_to(&directory));
        compare_after_crash(&directory, &mut Model::default(), acknowledged);
    }
}

/// Whether a log contains data.
fn is_written_to(store: &Path) -> bool {
    workload::files(store, "log").iter().any(|(_, bytes)| *bytes > 0)
}

#[test]
fn failed_log_write_stops_all_writes_and_loses_no_acked_batch() {
    if let Some(directory) = child::directory() {
        return commit_until_error(&directory);
    }
    let directory = tempfile::tempdir().unwrap();
    // Limits files to 1 MB. The signal is ignored, so that writes fail with an error.
    let limited = ["sh", "-c", "trap '' XFSZ; ulimit -f 2048; exec \"$@\"", "sh"];
    let test = "store::crash::failed_log_write_stops_all_writes_and_loses_no_acked_batch";
    let mut child = RunningChild::start_under(&limited, test, directory.path());
    let acknowledged = child.read_until(|_| false);
    assert!(child.wait().success(), "the child has printed its error");
    let mut model = Model::default();
    compare_after_crash(directory.path(), &mut model, acknowledged);
    assert!(model.last() > 10, "the bound was to leave room for some batches");
}

pub(super) fn commit_until_killed(directory: &Path) {
    let mut store =
        workload::open(directory, workload::small_buffers()).expect("a crash leaves a store that opens");
    for number in workload::last(store.reader()) + 1..=u64::MAX {
        commit(&mut store, number).unwrap();
        acknowledge(number);
        if number % SYNCED_ONE_IN == SYNCED_ONE_IN / 2 {
            store.sync().unwrap();
        }
    }
}

fn commit_until_error(directory: &Path) {
    // Large write buffers, so that only the log grows.
    let mut store = workload::open(directory, RocksOptions::default()).unwrap();
    let mut number = 1;
    let error = loop {
        match commit(&mut store, number) {
            Ok(()) => acknowledge(number),
            Err(error) => break error,
        }
        number += 1;
        assert!(number < BATCHES_MAX, "the log has a bound, and nothing met it");
    };
    assert!(matches!(error, StoreError::Io(_)), "{error:?}");
    for result in [commit(&mut store, number), commit(&mut store, number + 1), store.sync()] {
        let error = result.expect_err("nothing is written after a failure").to_string();
        assert!(error.contains("an earlier write failed"), "{error}");
    }
    let mut model = Model::default();
    model.advance_to(workload::last(store.reader()));
    model.assert_matches(store.reader());
}

fn commit(store: &mut CachedStore<RocksStore>, number: u64) -> Result<(), StoreError> {
    let mode = if number.is_multiple_of(SYNCED_ONE_IN) { CommitMode::Synced } else { CommitMode::Buffered };
    let batch = workload::batch(store.reader(), number);
    store.commit(&batch, mode)
}

/// Opens the store after a crash, and compares it with the acknowledged batches.
pub(super) fn compare_after_crash(directory: &Path, model: &mut Model, acknowledged: Option<u64>) {
    let store =
        RocksStore::open(directory, workload::small_buffers()).expect("a crash leaves a store that opens");
    let acknowledged = acknowledged.unwrap_or(model.last());
    let last_batch = workload::last(&store);
    let last_attempt = acknowledged + 1;
    assert!(
        last_batch >= acknowledged,
        "batch {acknowledged} was acknowledged, but {last_batch} is the last one in the store"
    );
    assert!(
        last_batch <= last_attempt,
        "batch {last_batch} is in the store, but {last_attempt} was the last attempt"
    );
    model.advance_to(last_batch);
    model.assert_matches(&store);
    assert_eq!(store.share_reader().corrupt_registers(), 0);
    assert_eq!(DamageMarker::of(directory).read().unwrap(), None, "a standalone node would refuse to start");
}

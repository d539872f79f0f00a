//! Power cuts: a process ends at any operation on its files, and the disk loses what no sync has made
//! durable.
//!
//! The parent checks the store of a child that commits batches.
//! `PLAYMARK_CUTS=10000 cargo test --test node power_cut -- --include-ignored` makes more cuts.
#![expect(
    clippy::disallowed_methods,
    reason = "the cuts are bounded by time, and a longer run by the environment"
)]

use std::{
    env, fs,
    time::{Duration, Instant},
};

use playmark_core::store::{Batch, CommitMode, Store, StoreError};
use playmark_rocks::{RocksReader, RocksStore};
use playmark_util::durable;
use rand::{RngExt, rngs::SmallRng};

use crate::store::{
    child,
    crash::{SYNCED_ONE_IN, commit_until_killed},
    disk::Disk,
    workload::{self, Model},
};

/// Number of cuts, unless the environment asks for more.
const CUTS: usize = 300;
/// Minimum number of cuts, for slow machines.
const CUTS_MIN: usize = 20;
/// Time after which slow machines may stop.
const CUTS_TIME: Duration = Duration::from_secs(20);

/// Maximum number of operations before a cut: enough for flushes and compactions.
const OPERATIONS_MAX: u64 = 400;

/// Maximum number of cuts until a device that lies must have lost something.
const LIES_MAX: usize = 50;

/// Commits batches until the power fails. Returns the last acknowledged one.
fn run_until_power_cut(disk: &Disk, rng: &mut SmallRng, test: &str, has_honest_disk: bool) -> Option<u64> {
    let mut faults = vec![
        format!("CUT_AFTER={}", rng.random_range(0..OPERATIONS_MAX)),
        format!("CUT_SEED={}", rng.random::<u16>()),
    ];
    if !has_honest_disk {
        faults.push("CUT_LIES=1".to_owned());
    }
    disk.run(test, &faults)
}

/// The last batch that must have survived, if this one was acknowledged: a later one may not be synced.
fn last_synced(acknowledged: Option<u64>) -> u64 {
    acknowledged.unwrap_or_default() / SYNCED_ONE_IN * SYNCED_ONE_IN
}

#[test]
#[ignore = "slow"]
fn synced_batches_survive_a_power_cut_at_any_operation() {
    if let Some(directory) = child::directory() {
        return commit_until_killed(&directory);
    }
    let requested =
        env::var("PLAYMARK_CUTS").ok().map(|cuts| cuts.parse().expect("PLAYMARK_CUTS is a number"));
    let disk = Disk::new();
    let mut model = Model::default();
    let started_at = Instant::now();
    // A seed would not reproduce a cut, because RocksDB's threads run concurrently.
    let mut rng = rand::make_rng::<SmallRng>();
    let mut cuts = 0;
    let mut repaired = 0;
    let mut holes = 0;
    while cuts < requested.unwrap_or(CUTS) {
        if requested.is_none() && cuts >= CUTS_MIN && started_at.elapsed() > CUTS_TIME {
            break;
        }
        let test = "store::power_cut::synced_batches_survive_a_power_cut_at_any_operation";
        let acknowledged = run_until_power_cut(&disk, &mut rng, test, true);
        let store = match RocksStore::open(&disk.store(), workload::small_buffers()) {
            Err(StoreError::Corrupt(_)) => {
                // One in some thousand cuts tears RocksDB's list of files. The node repairs that when it
                // starts.
                repaired += 1;
                drop(RocksReader::open_corrupt(&disk.store(), workload::small_buffers()));
                RocksStore::open(&disk.store(), workload::small_buffers()).expect("it was repaired")
            }
            opened => opened.expect("a power cut leaves a store that opens"),
        };
        let last = workload::last(&store);
        let expected = model.last().max(last_synced(acknowledged));
        assert!(last >= expected, "batch {expected} was synced, but {last} is the last one in the store");
        let synced = model.last().max(last_synced(acknowledged));
        model.advance_to(last);
        cuts += 1;
        if !model.matches(&store) {
            workload::assert_has_synced_batches(&store, synced, last);
            // Peers would repair it. Here, the next cut gets a new store.
            holes += 1;
            drop(store);
            fs::remove_dir_all(disk.store()).expect("it is closed");
            model = Model::default();
            continue;
        }
        model.assert_matches(&store);
    }
    println!("{cuts} power cuts, {repaired} repaired stores, {holes} without some unsynced batches");
}

/// Otherwise the other test would prove nothing.
#[test]
fn a_disk_that_lies_about_syncs_loses_batches() {
    if let Some(directory) = child::directory() {
        return commit_until_killed(&directory);
    }
    let disk = Disk::new();
    let mut rng = rand::make_rng::<SmallRng>();
    for _ in 0..LIES_MAX {
        let test = "store::power_cut::a_disk_that_lies_about_syncs_loses_batches";
        let acknowledged = run_until_power_cut(&disk, &mut rng, test, false);
        let Ok(store) = RocksStore::open(&disk.store(), workload::small_buffers()) else { return };
        if workload::last(&store) < last_synced(acknowledged) {
            return;
        }
    }
    panic!("{LIES_MAX} power cuts have lost nothing, although no sync was done");
}

#[test]
fn synced_commit_survives_a_power_cut() {
    check_first_batch("synced_commit_survives_a_power_cut", |store, batch| {
        store.commit(batch, CommitMode::Synced)
    });
}

#[test]
fn commit_survives_a_power_cut_after_a_sync() {
    check_first_batch("commit_survives_a_power_cut_after_a_sync", |store, batch| {
        store.commit(batch, CommitMode::Buffered)?;
        store.sync()
    });
}

#[test]
fn commit_survives_a_power_cut_after_an_empty_synced_commit() {
    check_first_batch("commit_survives_a_power_cut_after_an_empty_synced_commit", |store, batch| {
        store.commit(batch, CommitMode::Buffered)?;
        store.commit(&Batch::default(), CommitMode::Synced)
    });
}

/// Lets a child `write` one batch, cuts the power when it exits, and checks that the batch is there.
fn check_first_batch(test: &str, write: fn(&mut RocksStore, &Batch) -> Result<(), StoreError>) {
    if let Some(directory) = child::directory() {
        let mut store = RocksStore::open(&directory, workload::small_buffers()).unwrap();
        return write(&mut store, &Model::default().next_batch()).unwrap();
    }
    let disk = Disk::new();
    disk.run(&format!("store::power_cut::{test}"), &["CUT_AT_EXIT=1".to_owned()]);
    assert_eq!(workload::last(&RocksStore::open(&disk.store(), workload::small_buffers()).unwrap()), 1);
}

#[test]
fn replaced_file_survives_a_power_cut() {
    if let Some(path) = child::directory() {
        return durable::replace(&path, b"new").unwrap();
    }
    let disk = Disk::new();
    fs::write(disk.store(), "old").unwrap();
    disk.run("store::power_cut::replaced_file_survives_a_power_cut", &["CUT_AT_EXIT=1".to_owned()]);
    assert_eq!(fs::read_to_string(disk.store()).unwrap(), "new");
}

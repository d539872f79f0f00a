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
    env,
    fs::{self, File},
    os::unix::process::CommandExt,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use playmark_core::store::{
    Batch, CommitMode, JournalEdit, Record, RecordNumber, Store, StoreError, TableBatch, Tables,
    encode_record,
};
use playmark_rocks::{DamageMarker, RocksReader, RocksStore};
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
    let mut false_alarms = 0;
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
                RocksStore::open(&disk.store(), workload::small_buffers()).unwrap()
            }
            opened => opened.expect("a power cut leaves a store that opens"),
        };
        let last = workload::last(&store);
        let expected = model.last().max(last_synced(acknowledged));
        assert!(last >= expected, "batch {expected} was synced, but {last} is the last one in the store");
        model.advance_to(last);
        model.assert_matches(&store);
        cuts += 1;
        let marker = DamageMarker::of(&disk.store());
        if let Some(damage) = marker.read().unwrap() {
            // A record that is torn in its last few bytes cannot be told from a flipped bit.
            assert!(damage.contains("checksum mismatch"), "{damage}");
            fs::remove_file(marker.path()).unwrap();
            false_alarms += 1;
        }
    }
    println!("{cuts} power cuts, {repaired} repaired stores, {false_alarms} logs that looked damaged");
}

/// A synced batch is only in the journal. While syncs hang, one log gets its move to the tables, and the next log
/// its removal from the journal. The disk then keeps the later log, but only the synced part of the earlier one.
#[test]
fn synced_batch_survives_hanging_syncs_and_a_power_cut() {
    if let Some(directory) = child::directory() {
        return move_to_tables_while_syncs_hang(&directory);
    }
    // The earlier log ends after a record, or within one.
    for unsynced_bytes in [0, 10] {
        let disk = Disk::new();
        let test = "store::power_cut::synced_batch_survives_hanging_syncs_and_a_power_cut";
        let synced_bytes = disk.run(test, &[]).unwrap();
        let (earlier_log, _) = workload::files(&disk.store(), "log").into_iter().min().unwrap();
        File::options()
            .write(true)
            .open(earlier_log)
            .unwrap()
            .set_len(synced_bytes + unsynced_bytes)
            .unwrap();

        let store = RocksStore::open(&disk.store(), workload::small_buffers()).unwrap();
        let mut model = Model::default();
        model.advance_to(1);
        model.assert_matches(&store);
        assert_eq!(
            DamageMarker::of(&disk.store()).read().unwrap(),
            None,
            "a standalone node would not start"
        );
    }
}

/// Acknowledges the synced length of the first log.
fn move_to_tables_while_syncs_hang(directory: &Path) {
    let mut store = RocksStore::open(directory, workload::small_buffers()).unwrap();
    let batch = Model::default().next_batch();
    let untitled =
        Batch { vector: batch.vector.clone(), metadata: batch.metadata.clone(), ..Batch::default() };
    let record = Record { number: RecordNumber::FIRST, bytes: encode_record(&batch) };
    let append = JournalEdit { append: Some(record), remove_before: None };
    let untitled = TableBatch::complete(&untitled, &store).unwrap();
    store.commit_with_journal(&untitled, &append, CommitMode::Synced).unwrap();
    let [(_, synced_bytes)] = workload::files(directory, "log")[..] else {
        panic!("a new store has one log")
    };

    fs::write(directory.with_file_name("hang"), []).unwrap();
    store.commit(&batch, CommitMode::Buffered).unwrap();
    let filler = Batch { metadata: [("filler".into(), vec![1; 4_096])].into(), ..Batch::default() };
    while workload::files(directory, "log").len() == 1 {
        store.commit(&filler, CommitMode::Buffered).unwrap();
    }
    let trim = JournalEdit { append: None, remove_before: Some(RecordNumber::FIRST.next()) };
    store.commit_with_journal(&TableBatch::default(), &trim, CommitMode::Buffered).unwrap();
    child::acknowledge(synced_bytes);
    // Closing the store, or running the C library's exit handlers, would wait for the hanging flush.
    let _ = Command::new("true").exec();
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

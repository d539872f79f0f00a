//! Checkpoints, from which backups are made.

use std::{fs, path::Path, thread};

use harness::wait_until;
use playmark_core::store::{Batch, CommitMode, Store};
use playmark_rocks::{DamageMarker, RocksOptions, RocksStore};

use crate::store::workload::{self, Model};

/// Limits the writes during checkpoints on a slow disk, because the model repeats them.
const BATCHES_MAX: u64 = 300;

/// A flush that had begun took the checkpoint's request for its own. The last write buffer then waited for
/// a second one, which a quiet node never fills.
#[tokio::test]
async fn checkpoint_that_begins_during_a_flush_ends_without_further_writes() {
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().join("store");
    let options = RocksOptions { wal_bytes: 64 * 1024, ..RocksOptions::default() };
    let mut store = RocksStore::open(&directory, options).unwrap();
    let mut number = 0;
    for round in 0..20 {
        // RocksDB starts a flush together with a new log.
        let log = last_log(&directory);
        while last_log(&directory) == log {
            number += 1;
            let registers = workload::batch(&store, number).registers;
            let batch = Batch { registers, ..Batch::default() };
            store.commit(&batch, CommitMode::Buffered).unwrap();
        }
        let reader = store.share_reader();
        let copy = home.path().join(round.to_string());
        let checkpoint = thread::spawn(move || reader.checkpoint(&copy));
        wait_until(async || checkpoint.is_finished()).await;
        checkpoint.join().unwrap().unwrap();
    }
}

/// RocksDB verifies that a store has all its logs, so a checkpoint must not lack one while they rotate.
#[test]
fn checkpoint_of_a_busy_store_is_complete_and_not_taken_for_damage() {
    let home = tempfile::tempdir().unwrap();
    let mut store = RocksStore::open(&home.path().join("store"), workload::small_buffers()).unwrap();
    let reader = store.share_reader();
    let copies: Vec<_> = (0..8).map(|number| home.path().join(number.to_string())).collect();
    thread::scope(|scope| {
        let copying = scope.spawn(|| copies.iter().for_each(|copy| reader.checkpoint(copy).unwrap()));
        for number in (1..=BATCHES_MAX).take_while(|_| !copying.is_finished()) {
            store.commit(&workload::batch(&store, number), CommitMode::Buffered).unwrap();
        }
    });
    let mut model = Model::default();
    for copy in &copies {
        let store = RocksStore::open(copy, workload::small_buffers()).unwrap();
        assert_eq!(DamageMarker::of(copy).read().unwrap(), None);
        model.advance_to(workload::last(&store));
        model.assert_matches(&store);
    }
}

/// The name of the latest write-ahead log.
fn last_log(store: &Path) -> String {
    let mut last = String::new();
    for entry in fs::read_dir(store).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "log") {
            last = last.max(path.display().to_string());
        }
    }
    last
}

//! Checkpoints, from which backups are made.

use std::{fs, path::Path, thread};

use harness::wait_until;
use playmark_core::store::{Batch, CommitMode, Store};
use playmark_rocks::{RocksOptions, RocksStore};

use crate::store::workload;

/// A flush that had begun took the checkpoint's request for its own. The last write buffer then waited for
/// a second one, which a quiet node never fills.
#[tokio::test]
async fn checkpoint_that_begins_during_a_flush_ends_without_further_writes() {
    let home = tempfile::tempdir().expect("a temporary directory can be made");
    let directory = home.path().join("store");
    let options = RocksOptions { wal_bytes: 64 * 1024, ..RocksOptions::default() };
    let mut store = RocksStore::open(&directory, options).expect("it is new");
    let mut number = 0;
    for round in 0..20 {
        // RocksDB starts a flush together with a new log.
        let log = last_log(&directory);
        while last_log(&directory) == log {
            number += 1;
            let registers = workload::batch(&store, number).registers;
            let batch = Batch { registers, ..Batch::default() };
            store.commit(&batch, CommitMode::Buffered).expect("the disk is sound");
        }
        let reader = store.share_reader();
        let copy = home.path().join(round.to_string());
        let checkpoint = thread::spawn(move || reader.checkpoint(&copy));
        wait_until(async || checkpoint.is_finished()).await;
        checkpoint.join().expect("it does not panic").expect("the disk is sound");
    }
}

/// The name of the latest write-ahead log.
fn last_log(store: &Path) -> String {
    let mut last = String::new();
    for entry in fs::read_dir(store).expect("it is there") {
        let path = entry.expect("it can be listed").path();
        if path.extension().is_some_and(|extension| extension == "log") {
            last = last.max(path.display().to_string());
        }
    }
    last
}

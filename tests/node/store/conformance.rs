//! Runs the conformance suite for stores on RocksDB.

use std::path::Path;

use playmark_core::store::{Batch, CommitMode, Store, conformance};
use playmark_rocks::{RocksOptions, RocksStore};

use crate::store::workload;

#[test]
#[ignore = "slow"]
fn rocks_store_passes_the_conformance_suite() {
    for (seed, options) in [(1, RocksOptions::default()), (2, workload::small_buffers())] {
        let directory = tempfile::tempdir().unwrap();
        conformance::check(open(directory.path(), options), seed, |store, _| {
            drop(store);
            open(directory.path(), options)
        });
    }
}

#[test]
fn log_is_synced_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path(), RocksOptions::default());
    let reader = store.share_reader();
    let mut batch = Batch::default();
    batch.metadata.insert("note".into(), vec![1]);

    let before = reader.wal_syncs();
    for _ in 0..10 {
        store.commit(&batch, CommitMode::Buffered).unwrap();
    }
    assert_eq!(reader.wal_syncs(), before);
    store.commit(&batch, CommitMode::Synced).unwrap();
    assert_eq!(reader.wal_syncs(), before + 1);
    store.commit(&batch, CommitMode::Buffered).unwrap();
    store.sync().unwrap();
    assert_eq!(reader.wal_syncs(), before + 2);
    store.commit(&batch, CommitMode::Buffered).unwrap();
    store.commit(&Batch::default(), CommitMode::Synced).unwrap();
    assert_eq!(reader.wal_syncs(), before + 3, "an empty batch syncs what came before it");
}

fn open(directory: &Path, options: RocksOptions) -> RocksStore {
    RocksStore::open(directory, options).unwrap()
}

//! Runs the conformance suite for stores on RocksDB.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use playmark_core::store::{Batch, CachedStore, CommitMode, Store, TITLE_CACHE_BYTES, conformance};
use playmark_rocks::{RocksOptions, RocksStore};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tempfile::TempDir;

use crate::store::workload;

#[test]
fn store_with_a_large_cache_matches_the_model_through_flushes_and_crashes() {
    check_with_interruptions(1, RocksOptions::default(), TITLE_CACHE_BYTES);
}

#[test]
fn store_with_little_memory_matches_the_model_through_flushes_and_crashes() {
    // Recovery takes several writes, and the cache holds a few titles.
    let options = RocksOptions { recovery_bytes: 32 * 1024, ..workload::small_buffers() };
    check_with_interruptions(2, options, 64 * 1024);
}

/// Checks the store as a node runs it: behind its cache, with its journal.
fn check_with_interruptions(seed: u64, options: RocksOptions, cache_bytes: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let start = |directory: &TempDir| CachedStore::new(open(directory.path(), options), cache_bytes).unwrap();
    let mut directory = TempDir::new().unwrap();
    conformance::check(start(&directory), seed, |mut store, _| {
        // Several in a row, because the second crash finds what the first recovery has left in memory.
        for _ in 0..rng.random_range(1..=3) {
            match rng.random_range(0..6) {
                0 => {
                    drop(store.close().unwrap());
                    store = start(&directory);
                }
                1 => {
                    // Often only a part of a flush, which later commits continue.
                    let before = store.next_record();
                    while !store.trim_journal(before).unwrap() && rng.random_ratio(2, 3) {}
                }
                2 => {
                    // As a backup does. It makes RocksDB write its buffers to tables.
                    let backups = TempDir::new().unwrap();
                    store.tables().share_reader().checkpoint(&backups.path().join("copy")).unwrap();
                }
                _ => {
                    let crashed = copy_as_if_killed(directory.path());
                    drop(store);
                    directory = crashed;
                    store = start(&directory);
                }
            }
        }
        store
    });
}

/// Copies an open store as a killed process would leave it. Closing it instead would save what is only in memory.
fn copy_as_if_killed(store: &Path) -> TempDir {
    let try_copy = || -> io::Result<Option<TempDir>> {
        let copy = TempDir::new()?;
        let before = list_files(store)?;
        for name in before.keys() {
            fs::copy(store.join(name), copy.path().join(name))?;
        }
        // RocksDB only creates, extends and removes files. So the same sizes mean that nothing has changed.
        Ok((list_files(store)? == before).then_some(copy))
    };
    // Flushes and compactions end, because nothing is committed meanwhile.
    loop {
        match try_copy() {
            Ok(Some(copy)) => return copy,
            Ok(None) => {}
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}"),
        }
    }
}

/// The name and the size of each file.
fn list_files(directory: &Path) -> io::Result<BTreeMap<PathBuf, u64>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let entry = entry?;
        files.insert(entry.file_name().into(), entry.metadata()?.len());
    }
    Ok(files)
}

#[test]
#[ignore = "slow"]
fn store_without_a_cache_matches_the_model_through_restarts() {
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

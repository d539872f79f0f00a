//! Disk space is reclaimed after deletions.

use std::path::Path;

use harness::{wait_for, wait_until};
use playmark_core::{
    crdt::{Dot, Key, Slot, TitleId, Version},
    store::{Batch, CommitMode, Store},
};
use playmark_rocks::{RocksOptions, RocksStore};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::store::workload::{files, register};

/// The purge fills only a few write buffers, too few to trigger compaction by the number of files.
const OPTIONS: RocksOptions = RocksOptions {
    recovery_bytes: 1024 * 1024,
    block_cache_bytes: 1024 * 1024,
    write_buffer_bytes: 3 * 1024 * 1024,
    wal_bytes: 64 * 1024 * 1024,
    open_files: 512,
    background_jobs: 2,
};

const REGISTERS: u64 = 80_000;
/// Each batch covers adjacent keys, like a purge that scans shard by shard.
const BATCHES: u64 = 80;
/// Length of the values, which are random and so incompressible.
const VALUE_BYTES: usize = 200;

#[tokio::test]
#[ignore = "slow"]
async fn disk_space_of_deleted_registers_is_reclaimed_without_new_writes() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = RocksStore::open(directory.path(), OPTIONS).unwrap();
    let mut rng = SmallRng::seed_from_u64(1);
    commit_all(&mut store, |batch, key, version| {
        let mut value = vec![0; VALUE_BYTES];
        rng.fill(value.as_mut_slice());
        let register = register(&key, version, value);
        batch.changes.push((Dot { version, ..register.dot }, Some(key.clone().into())));
        batch.registers.insert(key, Some(register));
    });
    // Up to a third is still in write buffers, and a flush runs in the background.
    let full = wait_for(async || {
        Some(bytes(directory.path())).filter(|full| *full > REGISTERS * VALUE_BYTES as u64)
    })
    .await;

    commit_all(&mut store, |batch, key, version| {
        let origin = register(&key, version, vec![]).dot.origin;
        batch.changes.push((Dot { origin, version }, None));
        batch.registers.insert(key, None);
    });
    // The deletions in the last write buffers, up to a third, are not compacted yet.
    wait_until(async || bytes(directory.path()) < full / 2).await;
}

/// Commits a change to every register.
fn commit_all(store: &mut RocksStore, mut change: impl FnMut(&mut Batch, Key, Version)) {
    let each = REGISTERS / BATCHES;
    for first in (0..BATCHES).map(|batch| batch * each) {
        let mut batch = Batch::default();
        for number in first..first + each {
            let title = TitleId::parse("ada", &format!("film/{number:06}")).unwrap();
            let slot = Slot { kind: 1, id: [7; 16] };
            change(&mut batch, title.key(slot), Version::from_u64(number + 1));
        }
        store.commit(&batch, CommitMode::Buffered).unwrap();
    }
}

/// Total size of all tables.
fn bytes(directory: &Path) -> u64 {
    files(directory, "sst").iter().map(|(_, bytes)| bytes).sum()
}

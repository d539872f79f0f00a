//! Reads ahead of the scrub, which runs on the driver and must not make commits wait for the disk.
//!
//! The driver scrubs only what is in RocksDB's block cache, and publishes where it had to stop. This task then loads
//! the next blocks. It is a [job](crate::jobs), and so sets the pace of the scrub in a store that exceeds the cache.

use playmark_core::{replica::ScrubPosition, store::StoreError};
use tokio::sync::watch;

use super::pool::ReadKind;
use crate::{Handle, ReadError, jobs::pacer::Job};

/// Size of the titles that one read loads: several steps of the scrub.
const LOAD_BYTES: usize = 256 * 1024;

/// Number of loads at one position after which the driver reads there itself, from the kernel's cache. A run of erased
/// titles can exceed the block cache.
const LOADS_IN_VAIN_MAX: u32 = 5;

/// Loads what the scrub waits for, until the task is dropped.
pub(crate) async fn load_for_scrub(node: Handle, mut wanted: watch::Receiver<Option<ScrubPosition>>) {
    let mut last = None;
    let mut loads = 0;
    while wanted.changed().await.is_ok() {
        let Some(position) = wanted.borrow_and_update().clone() else { continue };
        if last.replace(position.clone()).as_ref() != Some(&position) {
            loads = 0;
        }
        let ScrubPosition { shard, after } = position;
        let incarnation = node.counters().incarnations.total();
        let mut pace = node.pacer().begin(Job::Scrub);
        let load = node.read_disk(ReadKind::Scan, move |store| {
            store.tables().load_titles(shard, after.as_ref(), LOAD_BYTES)
        });
        match load.await {
            Ok(()) if loads < LOADS_IN_VAIN_MAX => loads += 1,
            Ok(()) => {
                loads = 0;
                let allowed = node.upkeep(|replica| {
                    replica.let_scrub_block();
                    Ok(())
                });
                let _ = allowed.await;
            }
            // The scrub is there to find damage, and a repair begins with the end of the incarnation.
            Err(ReadError::Store(error)) if node.counters().incarnations.total() == incarnation => {
                let _ = node.upkeep(|_| Err::<(), StoreError>(error)).await;
            }
            // The scrub asks again.
            Err(_) => {}
        }
        pace.rest().await;
    }
}

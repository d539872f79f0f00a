//! Concurrent writers with and without fsync. No write may get stuck in the queue.

use harness::{start_in_process, wait_until, with_timeout};
use playmark_core::{
    crdt::{Stamp, TitleId, WallTime},
    playback::{SessionId, Write, slot},
};
use playmark_node::{DurabilityLevel, Handle};
use playmark_rocks::{RocksOptions, RocksStore};
use tempfile::TempDir;
use tokio::task::JoinSet;

const WRITERS: u8 = 48;
const WRITES: u64 = 150;

/// One in this many writes waits for fsync.
const SYNCED_ONE_IN: u64 = 25;

/// Writes sequentially, and reads each write back as soon as it is acknowledged.
async fn write(node: Handle, writer: u8) {
    let title = TitleId::parse(&format!("viewer {writer}"), "film").unwrap();
    let session = SessionId::from_bytes([writer; 16]);
    let key = title.key(slot::session(session));
    let start_ms = node.now().wall.as_ms();
    for number in 1..=WRITES {
        let time = WallTime::from_ms(start_ms + number);
        let stamp = Stamp { time, counter: 0, writer: [writer; 16] };
        let value = number.to_be_bytes().as_slice().into();
        let is_synced = (number + u64::from(writer)).is_multiple_of(SYNCED_ONE_IN);
        let durability = if is_synced { DurabilityLevel::Synced } else { DurabilityLevel::Process };
        let result = node.operator().write(vec![Write { key: key.clone(), stamp, value }], durability).await;
        let written = result.unwrap();
        let state = node.profiles().title(&title).await.unwrap();
        let stored = state.register(key.slot).unwrap();
        assert_eq!((stored.stamp, Some(stored.dot)), (stamp, written.outcomes[0].current));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_write_completes_and_is_readable_with_or_without_a_sync() {
    let home = TempDir::new().unwrap();
    let node = start_in_process(&home);
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(write(node.handle(), writer));
    }
    with_timeout(writers.join_all()).await;
    assert_eq!(node.handle().inbox().len, 0);
    with_timeout(node.shut_down()).await.unwrap();
}

#[tokio::test]
async fn node_shuts_down_when_its_last_handle_is_dropped() {
    let home = TempDir::new().unwrap();
    drop(start_in_process(&home));
    // The store is unlocked as soon as the previous incarnation has ended.
    wait_until(async || RocksStore::open(&home.path().join("store"), RocksOptions::default()).is_ok()).await;
}

//! Consistent reads during writes.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use playmark_core::{
    crdt::{Dot, Span, Version, VersionVector},
    store::{Batch, CachedReader, CachedStore, CommitMode, Read, Store},
};
use playmark_rocks::{RocksReader, RocksStore};

use crate::store::workload::{self, key, register, small_buffers};

const SLOTS: u8 = 8;
const ROUNDS: u64 = 600;

#[test]
#[ignore = "slow"]
fn titles_and_spans_are_read_from_a_consistent_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = workload::open(directory.path(), small_buffers()).unwrap();
    commit_round(&mut store, 1);
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let done = &done;
        let both = [reader(&store), reader(&store)];
        let readers = both.map(|reader| scope.spawn(move || read_rounds(&reader, done)));
        for round in 2..=ROUNDS {
            commit_round(&mut store, round);
        }
        done.store(true, Ordering::Release);
        for reader in readers {
            assert!(reader.join().unwrap() > 0);
        }
    });
}

#[test]
fn reader_sees_all_earlier_commits() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = workload::open(directory.path(), small_buffers()).unwrap();
    let reader = reader(&store);
    for round in 1..100 {
        commit_round(&mut store, round);
        assert_eq!(title(&reader), [round; SLOTS as usize]);
        assert_eq!(vector(&reader), vector(store.reader()));
    }
}

fn reader(store: &CachedStore<RocksStore>) -> CachedReader<RocksReader> {
    store.with_reader(store.tables().share_reader())
}

/// Writes the number of the round to all slots of a title, and to as many index entries.
fn commit_round(store: &mut CachedStore<RocksStore>, round: u64) {
    let mut batch = Batch::default();
    for slot in 0..SLOTS {
        let key = key(0, slot);
        let version = Version::from_u64(round * u64::from(SLOTS) + u64::from(slot));
        let replaced = Version::from_u64(version.as_u64() - u64::from(SLOTS));
        let register = register(&key, version, round.to_be_bytes().into());
        let origin = register.dot.origin;
        batch.changes.push((Dot { origin, version: replaced }, None));
        batch.changes.push((Dot { origin, version }, Some(key.clone().into())));
        batch.vector.advance(origin, version);
        batch.registers.insert(key, Some(register));
    }
    store.commit(&batch, CommitMode::Buffered).unwrap();
}

/// Reads until the writer is done. Returns the number of reads.
fn read_rounds(reader: &CachedReader<RocksReader>, done: &AtomicBool) -> u64 {
    let mut reads = 0;
    let mut newest = 0;
    while !done.load(Ordering::Acquire) {
        let rounds = title(reader);
        assert_eq!(rounds, [rounds[0]; SLOTS as usize], "one state");
        assert!(rounds[0] >= newest, "round {} after {newest}", rounds[0]);
        newest = rounds[0];
        // A commit may have removed some already, and adds the new ones last.
        let entries = entries(reader);
        assert!(entries.iter().all(|round| *round >= newest), "entries {entries:?} after {newest}");
        reads += 1;
    }
    reads
}

fn title(reader: &CachedReader<RocksReader>) -> Vec<u64> {
    let title = reader.title(&key(0, 0).title).unwrap();
    title.iter().map(|(_, register)| decode_round(&register.value)).collect()
}

fn entries(reader: &CachedReader<RocksReader>) -> Vec<u64> {
    let origin = register(&key(0, 0), Version::ZERO, vec![]).dot.origin;
    let span = Span { origin, after: Version::ZERO, up_to: Version::from_u64(u64::MAX) };
    let entries = reader.changes(span, usize::MAX).unwrap();
    entries.iter().map(|(version, _)| version.as_u64() / u64::from(SLOTS)).collect()
}

fn vector(store: &dyn Read) -> VersionVector {
    store.vector().unwrap()
}

fn decode_round(value: &[u8]) -> u64 {
    u64::from_be_bytes(value.try_into().unwrap())
}

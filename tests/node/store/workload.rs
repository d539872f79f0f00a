//! Deterministic batches for crash tests, and a model to compare the store with.

use std::{
    fs,
    path::{Path, PathBuf},
};

use playmark_core::{
    crdt::{Dot, IndexEntry, Key, Origin, Register, Slot, Span, Stamp, TitleId, Version, WallTime},
    store::{Batch, CachedStore, CommitMode, MemoryStore, Read, Store, StoreError},
};
use playmark_rocks::{RocksOptions, RocksStore};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

const ORIGIN: Origin = Origin::from_random(0xa11c);
const TITLES: u64 = 40;
const SLOTS: u8 = 5;
/// Metadata key with the number of the last batch.
const LAST: &str = "last";
/// Maximum number of registers in a batch, as in a large group commit.
const REGISTERS_MAX: u64 = 64;

/// Buffers so small that RocksDB constantly flushes and compacts.
pub(super) fn small_buffers() -> RocksOptions {
    RocksOptions {
        block_cache_bytes: 1024 * 1024,
        write_buffer_bytes: 192 * 1024,
        wal_bytes: 256 * 1024,
        recovery_bytes: 256 * 1024,
        ..RocksOptions::default()
    }
}

/// Size of a cache for fewer titles than there are. So changes move to the tables all the time.
const CACHE_BYTES: u64 = 16 * 1024;

/// Opens a store as a node does.
pub(super) fn open(directory: &Path, options: RocksOptions) -> Result<CachedStore<RocksStore>, StoreError> {
    CachedStore::new(RocksStore::open(directory, options)?, CACHE_BYTES)
}

/// Paths and sizes of a store's files with this extension. A running store may remove some meanwhile.
pub(super) fn files(directory: &Path, extension: &str) -> Vec<(PathBuf, u64)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.path().extension().is_some_and(|actual| actual == extension)
            && let Ok(metadata) = entry.metadata()
        {
            files.push((entry.path(), metadata.len()));
        }
    }
    files
}

/// The number of the last committed batch, or 0.
pub(super) fn last(store: &dyn Read) -> u64 {
    try_last(store).unwrap()
}

/// As [`last`], for a device that can fail.
pub(super) fn try_last(store: &dyn Read) -> Result<u64, StoreError> {
    let Some(value) = store.metadata(LAST)? else { return Ok(0) };
    Ok(u64::from_be_bytes(value.try_into().unwrap()))
}

/// The batch with this number. It depends only on the number and the content of `store`.
///
/// It replaces and removes registers and their index entries, and updates the vector and the
/// metadata. So a partially applied batch is always noticed.
pub(super) fn batch(store: &dyn Read, number: u64) -> Batch {
    let mut rng = SmallRng::seed_from_u64(number);
    let mut batch = Batch::default();
    for n in 0..rng.random_range(1..=REGISTERS_MAX) {
        let key = key(rng.random_range(0..TITLES), rng.random_range(0..SLOTS));
        if batch.registers.get(&key).is_some() {
            continue;
        }
        if let Some(previous) = store.register(&key).unwrap() {
            batch.changes.push((Dot { origin: ORIGIN, version: previous.dot.version }, None));
        }
        let version = Version::from_u64(number * REGISTERS_MAX + n);
        batch.vector.advance(ORIGIN, version);
        let is_deleted = rng.random_ratio(1, 8);
        if !is_deleted {
            batch.changes.push((Dot { origin: ORIGIN, version }, Some(key.clone().into())));
        }
        let mut value = vec![0; rng.random_range(0..200)];
        rng.fill(value.as_mut_slice());
        let register = (!is_deleted).then(|| register(&key, version, value));
        batch.registers.insert(key, register);
    }
    batch.metadata.insert(LAST.into(), number.to_be_bytes().into());
    batch
}

/// The expected state after a number of batches, in memory.
#[derive(Default)]
pub(super) struct Model {
    store: MemoryStore,
}

impl Model {
    /// Applies the batches up to this number.
    pub(super) fn advance_to(&mut self, number: u64) {
        for number in last(&self.store) + 1..=number {
            let batch = batch(&self.store, number);
            self.store.commit(&batch, CommitMode::Synced).unwrap();
        }
    }

    /// The batch after the last one.
    pub(super) fn next_batch(&self) -> Batch {
        batch(&self.store, self.last() + 1)
    }

    /// The number of the last batch.
    pub(super) fn last(&self) -> u64 {
        last(&self.store)
    }

    /// All registers of a title.
    pub(super) fn title(&self, title: &TitleId) -> Vec<(Slot, Register)> {
        read(&self.store, title)
    }

    /// Panics unless registers, index, vector and metadata match the model.
    pub(super) fn assert_matches(&self, store: &dyn Read) {
        for title in titles() {
            assert_eq!(read(store, &title), self.title(&title), "{title} after {}", self.last());
        }
        assert_eq!(entries(store), entries(&self.store), "the index after {}", self.last());
        let expected = self.store.vector().unwrap();
        assert_eq!(store.vector().unwrap(), expected);
        assert_eq!(last(store), self.last());
    }
}

/// Every title that the batches use.
pub(super) fn titles() -> impl Iterator<Item = TitleId> {
    (0..TITLES).map(|n| key(n, 0).title)
}

fn entries(store: &dyn Read) -> Vec<(Version, IndexEntry)> {
    let span = Span { origin: ORIGIN, after: Version::ZERO, up_to: Version::from_u64(u64::MAX) };
    store.changes(span, usize::MAX).unwrap()
}

fn read(store: &dyn Read, title: &TitleId) -> Vec<(Slot, Register)> {
    store.title(title).unwrap()
}

/// One of the keys that the batches use.
pub(super) fn key(title: u64, slot: u8) -> Key {
    let title = TitleId::parse(&format!("viewer {}", title % 7), &format!("film/{title}"));
    title.unwrap().key(Slot { kind: 1, id: [slot; 16] })
}

/// A register with a valid checksum.
pub(super) fn register(key: &Key, version: Version, value: Vec<u8>) -> Register {
    let stamp = Stamp { time: WallTime::from_ms(version.as_u64()), counter: 1, writer: [2; 16] };
    Register::new(key, stamp, Dot { origin: ORIGIN, version }, value.into())
}

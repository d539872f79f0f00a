//! Tests of the write-back cache as a whole.

use std::{
    ops::{ControlFlow, Range},
    sync::Mutex,
};

use super::*;
use crate::{
    crdt::{
        ContentId, Dot, IndexEntry, Key, Now, Origin, ProfileId, Register, SHARDS, Slot, Span, Stamp,
        TitleId, VALUE_BYTES_MAX, Version, VersionVector, WallTime,
    },
    store::{
        Batch, CommitMode, JournalEdit, MemoryStore, Read, Record, RecordNumber, Store, StoreError,
        TableBatch, Tables, TitleRegisters, conformance, recover,
    },
};

const IN_MEMORY: &str = "it is in memory";

/// Memory for so few titles that some changes go to the tables at once.
const FEW_TITLES_BYTES: u64 = 40 * 512;

/// A buffer small enough that recovery takes several writes.
const RECOVERY_BYTES: usize = 16 * 1024;

fn open(mut store: MemoryStore, bytes_max: u64) -> CachedStore<MemoryStore> {
    recover(&mut store, RECOVERY_BYTES, || ()).expect(IN_MEMORY);
    CachedStore::new(store, bytes_max).expect(IN_MEMORY)
}

#[test]
#[ignore = "slow"]
fn passes_the_conformance_suite_despite_power_cuts() {
    for (seed, bytes_max) in [(1, 0), (2, FEW_TITLES_BYTES), (3, FEW_TITLES_BYTES), (4, TITLE_CACHE_BYTES)] {
        let mut is_clean = false;
        conformance::check(open(MemoryStore::default(), bytes_max), seed, |store, model| {
            let mut tables = store.tables().clone();
            is_clean = !is_clean;
            if is_clean {
                model.sync().expect(IN_MEMORY);
                // The tables have everything, so nothing needs the journal.
                return CachedStore::new(store.close().expect(IN_MEMORY), bytes_max).expect(IN_MEMORY);
            }
            // Half of the batches that no sync has made durable.
            let lost = model.lose_unsynced(model.unsynced() / 2);
            tables.lose_unsynced(tables.unsynced() - lost);
            open(tables, bytes_max)
        });
    }
}

/// A reader whose first read is slow: it takes a snapshot, and then runs something that can change the tables.
struct SlowReader<'a> {
    tables: Mutex<MemoryStore>,
    during_read: Mutex<Option<DuringRead<'a>>>,
    may_block: bool,
}

type DuringRead<'a> = Box<dyn FnOnce(&mut MemoryStore) + Send + 'a>;

impl<'a> SlowReader<'a> {
    fn new(tables: &MemoryStore) -> Self {
        Self { tables: Mutex::new(tables.clone()), during_read: Mutex::default(), may_block: true }
    }

    fn during_read(&self, run: impl FnOnce(&mut MemoryStore) + Send + 'a) {
        *self.during_read.lock().unwrap() = Some(Box::new(run));
    }

    fn snapshot(&self) -> MemoryStore {
        let mut tables = self.tables.lock().unwrap();
        let snapshot = tables.clone();
        if let Some(run) = self.during_read.lock().unwrap().take() {
            run(&mut tables);
        }
        snapshot
    }
}

impl Read for SlowReader<'_> {
    fn may_block(&self) -> bool {
        self.may_block
    }

    fn register(&self, key: &Key) -> Result<Option<Register>, StoreError> {
        self.snapshot().register(key)
    }

    fn titles(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        limit: usize,
    ) -> Result<Vec<TitleId>, StoreError> {
        self.snapshot().titles(profile, after, limit)
    }

    fn titles_with_registers(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        limit: usize,
    ) -> Result<Vec<TitleRegisters>, StoreError> {
        self.snapshot().titles_with_registers(profile, after, limit)
    }

    fn changes(&self, span: Span, limit: usize) -> Result<Vec<(Version, IndexEntry)>, StoreError> {
        self.snapshot().changes(span, limit)
    }

    fn vector(&self) -> Result<VersionVector, StoreError> {
        self.snapshot().vector()
    }

    fn metadata(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.snapshot().metadata(name)
    }

    fn title(&self, title: &TitleId) -> Result<Vec<(Slot, Register)>, StoreError> {
        self.snapshot().title(title)
    }

    fn visit_titles(
        &self,
        shards: Range<u16>,
        after: Option<&TitleId>,
        visit: &mut dyn FnMut(TitleRegisters) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.snapshot().visit_titles(shards, after, visit)
    }
}

fn batch(key: &Key, seconds: u64) -> Batch {
    let stamp = Stamp { time: WallTime::from_ms(seconds * 1_000), counter: 0, writer: [1; 16] };
    let dot = Dot { origin: Origin::from_random(1), version: Version::new(stamp.time, 0) };
    let register = Register::new(key, stamp, dot, seconds.to_be_bytes().as_slice().into());
    let mut batch = Batch { registers: [(key.clone(), Some(register))].into(), ..Batch::default() };
    batch.vector.advance(dot.origin, dot.version);
    batch.time = Now::at_ms(seconds * 1_000).mono;
    batch
}

fn seconds(registers: &[(Slot, Register)]) -> Vec<u64> {
    registers.iter().map(|(_, register)| register.stamp.time.as_ms() / 1_000).collect()
}

type Scan = fn(&dyn Read, &ProfileId) -> Vec<TitleRegisters>;

#[test]
fn title_that_is_flushed_during_a_scan_becomes_clean_and_the_scan_returns_its_latest_value() {
    let key = TitleId::parse("ann", "film").unwrap().key(Slot::FIRST);
    let other = TitleId::parse("ann", "other film").unwrap().key(Slot::FIRST);
    let scans: [Scan; 2] = [
        |store, profile| store.titles_with_registers(profile, None, usize::MAX).unwrap(),
        |store, _| {
            let mut visited = Vec::new();
            let visit = &mut |title| {
                visited.push(title);
                ControlFlow::Continue(())
            };
            store.visit_titles(0..SHARDS, None, visit).unwrap();
            visited
        },
    ];
    for scan in scans {
        let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
        for number in [1, 2] {
            owner.commit(&batch(&key, number), CommitMode::Buffered).unwrap();
            assert_eq!(seconds(&owner.reader().title(&key.title).unwrap()), [number]);
        }
        assert_eq!(
            seconds(&owner.tables().title(&key.title).unwrap()),
            [1],
            "the tables lack the latest one"
        );
        let reader = owner.with_reader(SlowReader::new(owner.tables()));
        reader.tables().during_read(|tables| {
            // Two flushes, so that the register is written.
            for number in [100, 200, 300] {
                owner.commit(&batch(&other, number), CommitMode::Buffered).unwrap();
            }
            *tables = owner.tables().clone();
        });
        assert_eq!(seconds(&scan(&reader, &key.title.profile)[0].registers), [2]);
        assert!(!reader.memory.titles.peek(&key.title).is_some_and(|cached| cached.is_dirty()));
    }
}

#[test]
fn title_that_was_read_before_a_commit_is_not_cached_as_it_was() {
    let key = TitleId::parse("ann", "film").unwrap().key(Slot::FIRST);
    for _ in 0..100 {
        let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
        owner.commit(&batch(&key, 1), CommitMode::Buffered).expect(IN_MEMORY);
        let (sender, has_read) = std::sync::mpsc::sync_channel(1);
        let reader = owner.with_reader(SlowReader::new(owner.tables()));
        reader.tables().during_read(move |_| sender.send(()).unwrap());
        std::thread::scope(|scope| {
            scope.spawn(|| reader.shared_title(&key.title).expect(IN_MEMORY));
            has_read.recv().unwrap();
            owner.commit(&batch(&key, 2), CommitMode::Buffered).expect(IN_MEMORY);
        });
        assert_eq!(seconds(&owner.reader().title(&key.title).expect(IN_MEMORY)), [2]);
    }
}

#[test]
fn reader_that_may_not_block_waits_for_no_lock_that_is_held_across_a_disk_read() {
    let key = TitleId::parse("ann", "film").unwrap().key(Slot::FIRST);
    let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
    owner.commit(&batch(&key, 1), CommitMode::Buffered).unwrap();
    let nonblocking = owner.with_reader(SlowReader { may_block: false, ..SlowReader::new(owner.tables()) });
    let loader = owner.with_reader(SlowReader::new(owner.tables()));
    loader.tables().during_read(|_| {
        assert!(matches!(nonblocking.title(&key.title), Err(StoreError::WouldBlock)));
    });
    loader.title(&key.title).unwrap();
    assert_eq!(seconds(&nonblocking.title(&key.title).unwrap()), [1]);

    let span = Span { origin: Origin::from_random(1), after: Version::ZERO, up_to: Version::from_u64(1) };
    let commit = nonblocking.memory.entries.write();
    assert!(matches!(nonblocking.changes(span, 1), Err(StoreError::WouldBlock)));
    drop(commit);
    assert!(nonblocking.changes(span, 1).is_ok());
}

#[test]
fn version_in_the_future_does_not_stop_the_flushes() {
    let key = TitleId::parse("ann", "film").unwrap().key(Slot::FIRST);
    let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
    let mut ahead = batch(&key, 20);
    ahead.vector.advance(Origin::from_random(2), Version::new(WallTime::YEAR_2200, 0));
    owner.commit(&ahead, CommitMode::Buffered).expect(IN_MEMORY);
    for seconds in 21..300 {
        owner.commit(&batch(&key, seconds), CommitMode::Buffered).expect(IN_MEMORY);
    }
    let records = owner.tables().records(RecordNumber::FIRST, usize::MAX).expect(IN_MEMORY).len();
    assert!(records <= 45, "the journal has the commits of {records} seconds");
}

/// A heartbeat with a player's state replaces two registers. The next ones may replace only the position.
#[test]
fn register_that_later_commits_leave_alone_survives_the_removal_of_its_record() {
    let title = TitleId::parse("ann", "film").unwrap();
    let position = title.key(Slot::FIRST);
    let state = title.key(Slot::LAST);
    let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
    for second in [1, 2] {
        let mut both = batch(&position, second);
        for (key, register) in batch(&state, second).registers.iter() {
            both.registers.insert(key, register.clone());
        }
        owner.commit(&both, CommitMode::Buffered).expect(IN_MEMORY);
        assert_eq!(seconds(&owner.reader().title(&title).expect(IN_MEMORY)), [second, second]);
    }
    assert_eq!(seconds(&owner.tables().title(&title).expect(IN_MEMORY)), [1, 1], "both are written back");
    for second in 3..=100 {
        owner.commit(&batch(&position, second), CommitMode::Buffered).expect(IN_MEMORY);
    }
    let restarted = open(owner.tables().clone(), TITLE_CACHE_BYTES);
    assert_eq!(seconds(&restarted.reader().title(&title).expect(IN_MEMORY)), [100, 2]);
}

/// A power cut may keep a later write-ahead log without the end of the one before it.
#[test]
fn trimming_syncs_flushed_changes_before_it_removes_their_records() {
    let key = TitleId::parse("ann", "film").unwrap().key(Slot::FIRST);
    let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
    for second in [1, 2] {
        owner.commit(&batch(&key, second), CommitMode::Buffered).unwrap();
    }
    let before = owner.next_record();
    assert!(!owner.trim_journal(before).unwrap());
    assert_eq!(owner.tables().unsynced(), 0, "the flush that has begun removes earlier records");
    while !owner.trim_journal(before).unwrap() {}
    assert_eq!(owner.tables().unsynced(), 1, "only the removal");
}

#[test]
fn recovery_in_parts_changes_no_table_if_a_later_record_is_damaged() {
    let key = TitleId::parse("ann", "film").unwrap().key(Slot::FIRST);
    let mut tables = MemoryStore::default();
    let first = Record { number: RecordNumber::FIRST, bytes: encode_record(&batch(&key, 1)) };
    let damaged = Record { number: first.number.next(), bytes: vec![3, 0xc1] };
    for (second, record) in [(1, first), (2, damaged)] {
        let journal = JournalEdit { append: Some(record), ..JournalEdit::default() };
        let written = TableBatch::complete(&batch(&key, second), &tables).expect(IN_MEMORY);
        tables.commit_with_journal(&written, &journal, CommitMode::Buffered).expect(IN_MEMORY);
    }
    assert!(matches!(recover(&mut tables, 1, || ()), Err(StoreError::Corrupt(_))));
    assert_eq!(seconds(&tables.title(&key.title).expect(IN_MEMORY)), [2]);
}

#[test]
fn bulk_batches_skip_the_journal_only_while_it_is_empty() {
    let key = TitleId::parse("ann", "film").unwrap().key(Slot::FIRST);
    let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
    for (second, is_bulk, records) in [(1, true, 0), (2, true, 0), (3, false, 1), (4, true, 2)] {
        owner.commit(&Batch { is_bulk, ..batch(&key, second) }, CommitMode::Buffered).expect(IN_MEMORY);
        assert_eq!(owner.tables().records(RecordNumber::FIRST, usize::MAX).expect(IN_MEMORY).len(), records);
        let restarted = open(owner.tables().clone(), TITLE_CACHE_BYTES);
        for store in [&owner, &restarted] {
            assert_eq!(seconds(&store.reader().title(&key.title).expect(IN_MEMORY)), [second]);
        }
    }
}

/// Size of the cache in the tests of its limit.
const LIMIT_BYTES: usize = 512 * 1024;

/// Reads a title and writes one of its sessions, as a heartbeat does. The ids are as long as possible.
fn write_session(owner: &mut CachedStore<MemoryStore>, title: usize, session: u8, value_bytes: usize) {
    let title = TitleId::parse(&"p".repeat(128), &format!("{title:0256}")).unwrap();
    let key = title.key(Slot { kind: 2, id: [session; 16] });
    let dot = Dot { origin: Origin::from_random(1), version: Version::from_u64(owner.next_record().0) };
    let register = Register::new(&key, Stamp::default(), dot, vec![7; value_bytes].into());
    let mut batch = Batch { registers: [(key.clone(), Some(register.clone()))].into(), ..Batch::default() };
    batch.changes.push((dot, Some(key.clone().into())));
    // A full cache keeps a large title only from its second read.
    for _ in 0..2 {
        owner.reader().title(&title).expect(IN_MEMORY);
    }
    owner.commit(&batch, CommitMode::Buffered).expect(IN_MEMORY);
    assert_eq!(owner.reader().register(&key).expect(IN_MEMORY), Some(register));
}

/// Counts the ids and values that memory holds, independently of the cache's own accounts.
fn held_bytes(owner: &CachedStore<MemoryStore>) -> usize {
    let memory = owner.with_reader(()).memory;
    let mut bytes = 0;
    for (_, cached) in memory.titles.iter() {
        bytes += 384 + cached.registers().iter().map(|(_, register)| register.value.len()).sum::<usize>();
    }
    let origin = Origin::from_random(1);
    let all = Span { origin, after: Version::ZERO, up_to: Version::from_u64(u64::MAX) };
    let entries = memory.entries.read().range(all, usize::MAX);
    bytes + 384 * entries.len()
}

#[test]
fn large_titles_with_a_dirty_register_stay_within_the_limit() {
    let limit = 8 * LIMIT_BYTES;
    let mut owner = open(MemoryStore::default(), limit as u64);
    for title in 0..1_000 {
        for session in 0..8 {
            write_session(&mut owner, title, session, VALUE_BYTES_MAX);
        }
    }
    for title in 0..1_000 {
        write_session(&mut owner, title, 0, 1);
    }
    assert!(held_bytes(&owner) <= limit, "{} bytes", held_bytes(&owner));
}

#[test]
fn titles_that_grow_in_memory_stay_within_the_limit() {
    // A session that is written twice leaves its title dirty.
    for writes in [1, 2] {
        let mut owner = open(MemoryStore::default(), LIMIT_BYTES as u64);
        for session in 0..16 {
            for title in 0..60 {
                for _ in 0..writes {
                    write_session(&mut owner, title, session, if session == 0 { 1 } else { VALUE_BYTES_MAX });
                }
                assert!(held_bytes(&owner) <= LIMIT_BYTES, "{} bytes", held_bytes(&owner));
            }
        }
        let tables = owner.close().expect(IN_MEMORY);
        assert_eq!(tables.registers().count(), 16 * 60);
    }
}

#[test]
fn flush_step_writes_about_a_megabyte_of_large_titles() {
    let mut owner = open(MemoryStore::default(), TITLE_CACHE_BYTES);
    for title in 0..300 {
        for session in 0..8 {
            write_session(&mut owner, title, session, VALUE_BYTES_MAX);
        }
        write_session(&mut owner, title, 0, 1);
    }
    let before = owner.next_record();
    // The first call only begins the flush.
    for _ in 0..2 {
        owner.trim_journal(before).expect(IN_MEMORY);
    }
    let flushed = owner.tables().registers().filter(|(_, register)| register.value.len() == 1).count();
    assert!((100..150).contains(&flushed), "{flushed} titles of 8 kB");
}

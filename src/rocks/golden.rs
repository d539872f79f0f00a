//! Tests the bytes that the store writes.
//!
//! `disk.txt` has one line per entry: column family, key and value. After a release, lines never
//! change. A new format gets another file, and both must stay readable.

use std::{fmt::Write, fs};

use data_encoding::HEXLOWER;
use playmark_core::{
    crdt::{Dot, EntryKind, IndexEntry, Key, Origin, Register, Slot, Stamp, TitleId, Version, WallTime},
    store::{Batch, CommitMode, JournalEdit, Read, Record, RecordNumber, TableBatch, Tables, encode_record},
};
use rocksdb::IteratorMode;
use tempfile::TempDir;

use super::{RocksOptions, RocksStore, family::Family};

const FORMAT: &str = "playmark store 7\n";
const DISK: &str = include_str!("disk.txt");

const ORIGIN: Origin = Origin::from_bytes(*b"fedcba9876543210");

fn key(content: &str) -> Key {
    TitleId::parse("ann", content).expect("both are ids").key(Slot { kind: 1, id: *b"a session's id.." })
}

/// One entry of each kind.
fn batch() -> Batch {
    let key = key("film/1");
    let version = Version::from_u64(0x0199_0000_0000_0001);
    let stamp =
        Stamp { time: WallTime::from_ms(1_700_000_000_000), counter: 2, writer: *b"0123456789abcdef" };
    let register = Register::new(&key, stamp, Dot { origin: ORIGIN, version }, b"42 s".as_slice().into());
    // The journal derives the first of these entries, and the last two have a binary id.
    let earlier = |number| Dot { origin: ORIGIN, version: Version::from_u64(number) };
    let uuid = self::key("00112233-4455-6677-8899-aabbccddeeff").title;
    let changes = vec![
        (register.dot, Some(IndexEntry::new(key.title.entry(EntryKind::FilteredTitle), stamp))),
        (earlier(1), Some(key.clone().into())),
        (earlier(2), Some(uuid.entry(EntryKind::WholeTitle).into())),
        (earlier(4), Some(uuid.entry(EntryKind::FilteredTitle).into())),
    ];
    // This register repeats the writer and the origin of the first.
    let own = key.title.key(Slot { kind: 2, id: stamp.writer });
    let second = Register::new(&own, stamp, earlier(3), b"43 s".as_slice().into());
    Batch {
        registers: [(key, Some(register)), (own, Some(second))].into(),
        changes,
        vector: [(ORIGIN, version)].into_iter().collect(),
        metadata: [("name".to_owned(), b"value".to_vec())].into(),
        ..Batch::default()
    }
}

#[test]
fn store_writes_the_recorded_bytes() {
    let directory = TempDir::new().expect("a directory can be made");
    let mut store = RocksStore::open(directory.path(), RocksOptions::default()).expect("a new one");
    let record = Record { number: RecordNumber::FIRST, bytes: encode_record(&batch()) };
    let journal = JournalEdit { append: Some(record), ..JournalEdit::default() };
    let written = TableBatch::complete(&batch(), &store).expect("it is read");
    store.commit_with_journal(&written, &journal, CommitMode::Buffered).expect("the disk can be written");
    let mut lines = String::new();
    for family in Family::ALL {
        for entry in store.reader.db().iterator_cf(store.reader.family(family), IteratorMode::Start) {
            let (key, value) = entry.expect("it was just written");
            writeln!(lines, "{} {} = {}", family.name(), HEXLOWER.encode(&key), HEXLOWER.encode(&value))
                .expect("writing to a string cannot fail");
        }
    }
    assert_eq!(lines, DISK);
    assert_eq!(fs::read_to_string(directory.path().join("FORMAT")).expect("the file exists"), FORMAT);
}

#[test]
fn store_reads_the_recorded_bytes() {
    let directory = TempDir::new().expect("a directory can be made");
    let store = RocksStore::open(directory.path(), RocksOptions::default()).expect("a new one");
    for line in DISK.lines() {
        let (family_and_key, value) = line.split_once(" = ").expect("a key and a value");
        let (family, key) = family_and_key.split_once(' ').expect("a family and a key");
        let family = store.reader.db().cf_handle(family).expect("its name is known");
        let [key, value] = [key, value].map(|hex| HEXLOWER.decode(hex.as_bytes()).expect("digits"));
        store.reader.db().put_cf(family, key, value).expect("the disk can be written");
    }
    drop(store);
    let store = RocksStore::open(directory.path(), RocksOptions::default()).expect("a store");
    let Batch { registers, changes, vector, metadata, .. } = batch();
    for (key, register) in registers.iter() {
        assert_eq!(store.register(&key).expect("it is read"), *register);
    }
    for (dot, entry) in changes {
        assert_eq!(store.change(dot).expect("it is read"), entry);
    }
    assert_eq!(store.vector().expect("it is read"), vector);
    for (name, value) in metadata {
        assert_eq!(store.metadata(&name).expect("it is read"), Some(value));
    }
}

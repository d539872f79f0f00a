//! The record format of the deferral log. Each file is a sequence of records.
//!
//! ```text
//! ┌──────────┬────────┬──────┬────────────┬────────────────────┬──────────────────────┐
//! │ checksum │ length │ time │ key length │ key                │ report               │
//! │ 8        │ 2      │ 8    │ 2          │ MessagePack        │ MessagePack          │
//! └──────────┴────────┴──────┴────────────┴────────────────────┴──────────────────────┘
//! ```
//!
//! Numbers are little-endian. The checksum and the length cover everything after the length field.
//! Nine in ten records are obsolete, and a replay can skip them by event time and raw key, without
//! decoding them.

use std::collections::HashMap;

use quick_cache::DefaultHashBuilder;
use serde::Serialize;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use super::{Entry, Table, entry::Report};
use crate::crdt::{Key, WallTime, decode_unversioned};

/// The format version. It seeds the checksum, so a build rejects records in any other format.
const FORMAT: u64 = 1;

/// Size of the record header: the checksum and length fields.
const HEAD_BYTES: usize = 10;

/// Reads the log of an earlier process into a table.
#[derive(Debug)]
pub struct Replay<'a> {
    table: &'a Table,
    /// The latest event time of each key, by the hash of its bytes.
    latest: HashMap<u128, WallTime, DefaultHashBuilder>,
}

/// An intact record, not yet decoded.
struct Record<'a> {
    time: WallTime,
    key: &'a [u8],
    report: &'a [u8],
}

impl<'a> Replay<'a> {
    /// Starts a replay.
    pub fn new(table: &'a Table) -> Self {
        Self { table, latest: HashMap::default() }
    }

    /// Reads a file up to its first torn or damaged record. Returns the number of bytes ignored.
    ///
    /// Restored entries are due immediately. Files can be read in any order, but newest first is
    /// fastest.
    pub fn read(&mut self, file: &[u8]) -> usize {
        let mut records = Vec::new();
        let mut rest = file;
        while let Some((record, after)) = split_record(rest) {
            records.push(record);
            rest = after;
        }
        for Record { time, key, report } in records.into_iter().rev() {
            let latest = self.latest.entry(xxh3_128(key)).or_default();
            if time < *latest {
                continue;
            }
            if let Ok(key) = decode_unversioned(key)
                && let Ok(report) = decode_unversioned(report)
            {
                *latest = time;
                self.table.restore(Entry { key, report });
            }
        }
        rest.len()
    }
}

/// Appends the record of an entry.
pub(super) fn append_record(log: &mut Vec<u8>, key: &Key, report: &Report) {
    let start = log.len();
    log.extend_from_slice(&[0; HEAD_BYTES]);
    log.extend_from_slice(&report.stamp.time.as_ms().to_le_bytes());
    let key_length_at = log.len();
    log.extend_from_slice(&[0; 2]);
    let key_length = append_value(log, key);
    log[key_length_at..][..2].copy_from_slice(&encode_length(key_length));
    append_value(log, report);
    let (head, body) = log[start..].split_at_mut(HEAD_BYTES);
    head[..8].copy_from_slice(&xxh3_64_with_seed(body, FORMAT).to_le_bytes());
    head[8..].copy_from_slice(&encode_length(body.len()));
}

/// Appends `value` as MessagePack, and returns its encoded length.
fn append_value(log: &mut Vec<u8>, value: &impl Serialize) -> usize {
    let start = log.len();
    rmp_serde::encode::write(log, value).expect("a vector takes every byte it is given");
    log.len() - start
}

fn encode_length(length: usize) -> [u8; 2] {
    u16::try_from(length).expect("a heartbeat has at most four values of about 1 KB").to_le_bytes()
}

/// Splits off the first record. Returns `None` if it is torn or damaged.
fn split_record(bytes: &[u8]) -> Option<(Record<'_>, &[u8])> {
    let (checksum, rest) = bytes.split_first_chunk()?;
    let (body, rest) = split_after_length(rest)?;
    if xxh3_64_with_seed(body, FORMAT) != u64::from_le_bytes(*checksum) {
        return None;
    }
    let (time, body) = body.split_first_chunk()?;
    let (key, report) = split_after_length(body)?;
    Some((Record { time: WallTime::from_ms(u64::from_le_bytes(*time)), key, report }, rest))
}

/// Splits off a length-prefixed field, and returns it with the remaining bytes.
fn split_after_length(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u16::from_le_bytes(*length).into())
}

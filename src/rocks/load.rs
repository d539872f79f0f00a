//! Bulk-loads the changes recovered from the journal at startup.
//!
//! A node cannot serve until recovery ends, and there can be millions of changes. They are
//! therefore sorted first, which makes inserting them into a write buffer cheap, and they bypass
//! the write-ahead log.
//!
//! Rejected: writing external table files for RocksDB to ingest. Such a file does not name its
//! column family, so the repair of a damaged store would drop it.

use playmark_core::store::{Batch, StoreError};
use rocksdb::{WriteBatch, WriteOptions};

use crate::{RocksReader, error::store_error, family::Family, keys, values};

/// Size of one write batch. A write buffer can exceed its limit by this much.
const WRITE_BYTES: usize = 1024 * 1024;

/// A key with its value, or its deletion.
struct Row {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
}

/// Adds the registers and index entries of a batch to the tables. They are in table files when it returns.
pub(super) fn load(reader: &RocksReader, batch: &Batch) -> Result<(), StoreError> {
    let registers = batch.registers.iter().map(|(key, register)| Row {
        key: keys::encode_register_key(&key),
        value: register.as_ref().map(values::encode_register),
    });
    write_sorted(reader, Family::Registers, registers.collect())?;
    let entries = batch.changes.iter().map(|(dot, key)| Row {
        key: keys::encode_change_key(dot.origin, dot.version).into(),
        value: key.as_ref().map(values::encode_change),
    });
    write_sorted(reader, Family::Changes, entries.collect())?;
    // The rows bypassed the write-ahead log, so only a flush makes them durable.
    for family in [Family::Registers, Family::Changes] {
        reader.db().flush_cf(reader.family(family)).map_err(store_error)?;
    }
    Ok(())
}

fn write_sorted(reader: &RocksReader, family: Family, mut rows: Vec<Row>) -> Result<(), StoreError> {
    rows.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    let family = reader.family(family);
    let mut without_log = WriteOptions::default();
    without_log.disable_wal(true);
    let mut written = WriteBatch::default();
    for Row { key, value } in rows {
        match value {
            Some(value) => written.put_cf(family, key, value),
            None => written.delete_cf(family, key),
        }
        if written.size_in_bytes() >= WRITE_BYTES {
            reader.db().write_opt(std::mem::take(&mut written), &without_log).map_err(store_error)?;
        }
    }
    reader.db().write_opt(written, &without_log).map_err(store_error)
}

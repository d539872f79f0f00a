//! Writes the changes that a start recovers from the journal, as finished table files.
//!
//! A write batch would put each of a million registers into the write-ahead log, sort it into a write buffer, and
//! then write it again. A node serves only after that. Sorted first, they are written once.

use std::{fs, io};

use rocksdb::{IngestExternalFileOptions, SstFileWriter};

use crate::{
    rocks::{RocksReader, error::store_error, family::Family, keys, options, values},
    store::{Batch, StoreError},
};

/// The name of a file until RocksDB takes it over.
const TEMPORARY_FILE: &str = "recovered.tmp";

/// A key with its value, or its deletion.
struct Row {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
}

/// Adds the registers and index entries of a batch to the tables.
pub(super) fn load(reader: &RocksReader, batch: &Batch) -> Result<(), StoreError> {
    let registers = batch.registers.iter().map(|(key, register)| Row {
        key: keys::encode_register_key(&key),
        value: register.as_ref().map(values::encode_register),
    });
    ingest(reader, Family::Registers, registers.collect())?;
    let entries = batch.changes.iter().map(|(dot, key)| Row {
        key: keys::encode_change_key(dot.origin, dot.version).into(),
        value: key.as_ref().map(values::encode_change),
    });
    ingest(reader, Family::Changes, entries.collect())
}

fn ingest(reader: &RocksReader, family: Family, mut rows: Vec<Row>) -> Result<(), StoreError> {
    let path = reader.db().path().join(TEMPORARY_FILE);
    // After a crash, the name can still be a link to a table in use. To overwrite it would destroy that table.
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        Ok(()) | Err(_) => {}
    }
    if rows.is_empty() {
        return Ok(());
    }
    rows.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    let options = options::file_options(family);
    let mut file = SstFileWriter::create(&options);
    file.open(&path).map_err(store_error)?;
    for Row { key, value } in rows {
        match value {
            Some(value) => file.put(key, value).map_err(store_error)?,
            None => file.delete(key).map_err(store_error)?,
        }
    }
    file.finish().map_err(store_error)?;
    let mut by_link = IngestExternalFileOptions::default();
    by_link.set_move_files(true);
    reader.db().ingest_external_file_cf_opts(reader.family(family), &by_link, vec![path]).map_err(store_error)
}

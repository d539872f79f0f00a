//! The store's directory: checks its format, and that no other process uses it.
//!
//! The file `FORMAT` next to RocksDB's files has one readable line. It is created first and checked
//! before RocksDB opens. So a directory with other content or an unknown format stays unchanged.
//! RocksDB's lock keeps other processes out.
//!
//! A store of an earlier format needs no conversion, because this build reads its registers as they are. It
//! only gets the current `FORMAT`, which keeps out the builds that would misread later writes.

use std::{collections::BTreeSet, fmt::Display, fs, io, ops::RangeInclusive, path::Path};

use playmark_core::store::StoreError;
use playmark_util::{
    durable,
    limited::{self, SETTINGS_MB_MAX},
};
use rocksdb::{ErrorKind, LiveFile};

use crate::error::store_error;

/// The store formats that this build opens. It writes the last one.
///
/// Each has a store in `tests/node/formats`, recorded by a build that wrote it.
pub const STORE_FORMATS: RangeInclusive<u32> = 7..=10;

const FORMAT_FILE: &str = "FORMAT";
/// The first file that RocksDB creates. A directory with it contains a database.
pub(super) const CURRENT_FILE: &str = "CURRENT";

const MISSING_FORMAT: &str = "the directory contains a database without the file FORMAT, so it is incomplete \
    or not a playmark store: copy it again, or choose another directory";
const MISSING_CURRENT: &str = "the store holds data, but the file CURRENT is missing: copy the store again, or \
    create an empty CURRENT to let the node salvage it. See \"Damaged files\" in docs/operations/runbooks.md";

/// Creates the directory if it does not exist, and checks that it contains a store of a known format.
pub(super) fn create_or_check(directory: &Path) -> Result<(), StoreError> {
    match read_or_write_format(directory) {
        Ok(Some(format)) => {
            check_format(directory, &format)?;
            let names = list_files(directory).map_err(|error| io_error(directory, &error))?;
            // RocksDB would create a new database, and then delete the tables as obsolete.
            if has_data(&names) && !names.contains(CURRENT_FILE) {
                return Err(cannot_open(directory, &MISSING_CURRENT));
            }
            finish_creation(directory, &names).map_err(|error| io_error(directory, &error))
        }
        Ok(None) => Err(cannot_open(directory, &MISSING_FORMAT)),
        Err(error) if is_transient(&error) => Err(io_error(directory, &error)),
        Err(error) => Err(cannot_open(directory, &error)),
    }
}

/// Returns `None` if the directory has a database without a format.
fn read_or_write_format(directory: &Path) -> io::Result<Option<String>> {
    // `Path::exists` and `create_dir_all` take a disk that fails for a missing one.
    if !fs::exists(directory)? {
        fs::create_dir_all(directory)?;
    }
    let path = directory.join(FORMAT_FILE);
    if !fs::exists(&path)? {
        let names = list_files(directory)?;
        if names.contains(CURRENT_FILE) || has_data(&names) {
            return Ok(None);
        }
        write_format(directory)?;
    }
    read_format(directory).map(Some)
}

/// Gives a database an empty write-ahead log if its creation was interrupted before the first one. RocksDB
/// would take the missing log for damage.
fn finish_creation(directory: &Path, names: &BTreeSet<String>) -> io::Result<()> {
    // RocksDB writes its options last, before the store can be used.
    let was_opened = names.iter().any(|name| name.starts_with("OPTIONS-"));
    if names.contains(CURRENT_FILE) && !was_opened && !has_data(names) {
        fs::write(directory.join("000001.log"), [])?;
    }
    Ok(())
}

/// Whether any of these files is a table or a write-ahead log.
fn has_data(names: &BTreeSet<String>) -> bool {
    names.iter().any(|name| Path::new(name).extension().is_some_and(|it| it == "sst") || is_log(name))
}

/// The names of the files in a directory.
pub(super) fn list_files(directory: &Path) -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(directory)? {
        names.insert(entry?.file_name().to_string_lossy().into_owned());
    }
    Ok(names)
}

/// Whether a file is a write-ahead log.
pub(super) fn is_log(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|it| it == "log")
}

/// Returns whether a file system error can be temporary, such as a full disk. The others last
/// until an operator changes a path or a permission.
pub fn is_transient(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    let wrong_path = [Kind::AlreadyExists, Kind::IsADirectory, Kind::NotADirectory, Kind::NotFound];
    let invalid = [Kind::InvalidData, Kind::InvalidFilename, Kind::InvalidInput, Kind::PermissionDenied];
    !wrong_path.contains(&error.kind()) && !invalid.contains(&error.kind())
}

/// Checks that a store still exists. A missing disk leaves an empty directory. A new store there
/// would look like a replica that never had any data.
pub(super) fn check_exists(directory: &Path) -> Result<(), StoreError> {
    fs::metadata(directory.join(CURRENT_FILE)).map_err(|error| io_error(directory, &error))?;
    check_is_store(directory)
}

/// Like [`check_exists`], but checks only `FORMAT`, because a damaged store may lack other files.
pub(super) fn check_is_store(directory: &Path) -> Result<(), StoreError> {
    let format = read_format(directory);
    check_format(directory, &format.map_err(|error| io_error(directory, &error))?)
}

/// Returns the name of a file that the next opening needs, but the directory lacks.
pub(super) fn find_missing_file(directory: &Path, tables: &[LiveFile]) -> io::Result<Option<String>> {
    let present = list_files(directory)?;
    if !present.contains(CURRENT_FILE) {
        return Ok(Some(CURRENT_FILE.to_owned()));
    }
    let manifest = limited::read_text(&directory.join(CURRENT_FILE), SETTINGS_MB_MAX)?;
    let mut needed = vec![FORMAT_FILE, manifest.trim_end()];
    needed.extend(tables.iter().map(|table| table.name.trim_start_matches('/')));
    if let Some(missing) = needed.into_iter().find(|name| !present.contains(*name)) {
        return Ok(Some(missing.to_owned()));
    }
    // The bindings cannot list the write-ahead logs, but an open store has at least one.
    let has_log = present.iter().any(|name| is_log(name));
    Ok((!has_log).then(|| "*.log".to_owned()))
}

/// Checks that this build can open the store in a directory, if there is one. Changes nothing.
///
/// # Errors
/// [`StoreError::CannotOpen`] if the store has an unknown format.
pub fn check_store_format(directory: &Path) -> Result<(), StoreError> {
    // Only the node's own user may be able to read the file.
    read_format(directory).map_or(Ok(()), |format| check_format(directory, &format))
}

fn read_format(directory: &Path) -> io::Result<String> {
    limited::read_text(&directory.join(FORMAT_FILE), SETTINGS_MB_MAX)
}

fn check_format(directory: &Path, format: &str) -> Result<(), StoreError> {
    if STORE_FORMATS.into_iter().any(|known| format == format_line(known)) {
        return Ok(());
    }
    let (first, last) = STORE_FORMATS.into_inner();
    let error = format_args!(
        "its format is \"{}\", but this build reads formats {first} to {last}: run the release that wrote \
         it, or move it aside and let the node copy its peers or restore a backup",
        format.escape_debug()
    );
    Err(cannot_open(directory, &error))
}

/// Gives a store the current format. Call it while RocksDB's lock is held, and before the first write.
pub(super) fn raise_format(directory: &Path) -> io::Result<()> {
    let found = read_format(directory)?;
    if found != format_line(*STORE_FORMATS.end()) {
        write_format(directory)?;
        tracing::info!(from = found.trim_end(), "upgraded the store: earlier releases cannot open it");
    }
    Ok(())
}

fn format_line(format: u32) -> String {
    format!("playmark store {format}\n")
}

/// Writes the `FORMAT` file of a checkpoint.
pub(super) fn finish_checkpoint(directory: &Path) -> Result<(), StoreError> {
    write_format(directory).map_err(|error| io_error(directory, &error))
}

/// Converts RocksDB's error for a directory that it did not open.
pub(super) fn open_error(directory: &Path, error: rocksdb::Error) -> StoreError {
    let text = error.as_ref();
    // RocksDB has no error kind for a lock that another process holds.
    let is_locked = text.contains("lock hold by current process") || text.contains("While lock file: ");
    // RocksDB blames the options if it cannot read its list of files.
    let is_unreadable =
        text.contains("Direct I/O is not supported") || text.contains("options incompatible with filesystem");
    if is_locked {
        io_error(directory, &"another process has it open; stop that process or wait for it to exit")
    } else if is_unreadable {
        io_error(directory, &error)
    } else if matches!(error.kind(), ErrorKind::InvalidArgument | ErrorKind::NotSupported) {
        // The directory has column families that this build does not know.
        cannot_open(directory, &error)
    } else {
        store_error(error)
    }
}

pub(super) fn io_error(directory: &Path, error: &dyn Display) -> StoreError {
    StoreError::Io(format!("{}: {error}", directory.display()))
}

fn cannot_open(directory: &Path, error: &dyn Display) -> StoreError {
    StoreError::CannotOpen(format!("{}: {error}", directory.display()))
}

/// Writes the file atomically, even if the process or the power fails.
fn write_format(directory: &Path) -> io::Result<()> {
    durable::replace(&directory.join(FORMAT_FILE), format_line(*STORE_FORMATS.end()).as_bytes())
}

//! Copies, lists and hashes the files of a store, for backups and restores.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, BufRead as _, BufReader},
    path::{Path, PathBuf},
};

use anyhow::anyhow;
use data_encoding::HEXLOWER;
use playmark_util::{durable, text::escape};
use ring::digest::{Context as Digest, SHA256};

use super::paced_file::{PacedFile, READ_BYTES};
use crate::jobs::pacer::Pacer;

/// Name of the store's folder, in a backup and in a data directory.
pub(super) const STORE: &str = "store";

/// Moves a directory of files durably, or copies it if the target is on another file system.
pub(super) fn move_or_copy(from: &Path, to: &Path, pacer: &Pacer) -> anyhow::Result<()> {
    match durable::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        moved => return moved.map_err(file_error(to)),
    }
    fs::create_dir(to).map_err(file_error(to))?;
    for source in list_directory(from)? {
        let target = to.join(source.file_name().unwrap_or_default());
        let original = PacedFile::open(&source, pacer).map_err(file_error(&source))?;
        copy_synced(BufReader::with_capacity(READ_BYTES, original), &target)?;
    }
    File::open(to).and_then(|directory| directory.sync_all()).map_err(file_error(to))
}

pub(super) fn copy_synced(mut original: impl io::Read, to: &Path) -> anyhow::Result<()> {
    let mut copy = File::create_new(to).map_err(file_error(to))?;
    io::copy(&mut original, &mut copy).and_then(|_| copy.sync_all()).map_err(file_error(to))
}

/// Returns the paths in a directory, sorted by name.
pub(super) fn list_directory(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).map_err(file_error(directory))? {
        paths.push(entry.map_err(file_error(directory))?.path());
    }
    paths.sort();
    Ok(paths)
}

/// The SHA-256 checksum of a file.
pub(super) fn hash_file(file: impl io::Read) -> io::Result<String> {
    let mut hash = Digest::new(&SHA256);
    let mut file = BufReader::with_capacity(READ_BYTES, file);
    loop {
        let bytes = file.fill_buf()?;
        if bytes.is_empty() {
            return Ok(HEXLOWER.encode(hash.finish().as_ref()));
        }
        hash.update(bytes);
        let length = bytes.len();
        file.consume(length);
    }
}

/// Prefixes an error with the path that it concerns.
pub(super) fn file_error<E: Display>(path: &Path) -> impl Fn(E) -> anyhow::Error {
    move |error| anyhow!("{}: {error}", escape(&path.to_string_lossy()))
}

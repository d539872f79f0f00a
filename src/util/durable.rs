//! File operations whose effects survive a power cut once they return.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

/// Atomically replaces a file. Readers see either the old or the new contents, even after a power
/// cut.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let unfinished = path.with_added_extension("new");
    let mut file = File::create(&unfinished)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    rename(&unfinished, path)
}

/// Renames a file or a directory, whose content the caller has synced.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    // A name is part of its directory, which has its own sync (fsync(2)).
    let directory = to.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

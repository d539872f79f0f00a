//! The data directory that a restore fills.
//!
//! ```text
//! restore.partial/     the new store and the downloaded logs, until the store is complete
//! replaced-TIME/       the data that was there before, which only the operator deletes
//! ```
//!
//! Both are inside the directory, which may be a disk of its own.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use playmark_transport::certs;
use playmark_util::{clock::Clock, durable};
use rustix::fs::{FlockOperation, fcntl_lock};

use super::{
    files::{STORE, file_error},
    place::Place,
};

const PARTIAL: &str = "restore.partial";
const REPLACED_PREFIX: &str = "replaced-";

/// What a restore does with a data directory that has data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OldData {
    /// The restore fails.
    Refuse,
    /// The restore moves the data into a folder. The list of members stays, because no backup has one.
    SetAside,
}

/// A data directory during a restore. Dropping it removes all that is unfinished.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    is_new: bool,
    /// RocksDB's lock of the old store, which keeps the node from starting.
    _lock: Option<File>,
}

impl DataDir {
    /// Claims a directory, which need not exist.
    ///
    /// # Errors
    /// It has other files than a node's, or a node or another restore uses it.
    pub fn claim(path: &Path, old_data: OldData) -> anyhow::Result<Self> {
        let is_new = !path.exists();
        fs::create_dir_all(path).map_err(file_error(path))?;
        let mut found = Place::Local(path.to_owned()).list().map_err(file_error(path))?;
        let partial = path.join(PARTIAL);
        if found.folders.contains(PARTIAL) {
            return Err(file_error(&partial)(
                "left by another restore; delete it unless that restore is still running",
            ));
        }
        // New disks have such a directory.
        found.folders.remove("lost+found");
        let is_of_node = [STORE, REPLACED_PREFIX, "backups"]
            .iter()
            .any(|start| found.folders.iter().any(|it| it.starts_with(start)));
        let is_empty = found.files.is_empty() && found.folders.is_empty();
        if !(is_empty || is_of_node && old_data == OldData::SetAside) {
            return Err(file_error(path)("not an empty directory; choose a new or empty one"));
        }
        let lock = File::options().write(true).open(path.join(STORE).join("LOCK")).ok();
        if lock
            .as_ref()
            .is_some_and(|file| fcntl_lock(file, FlockOperation::NonBlockingLockExclusive).is_err())
        {
            return Err(file_error(path)("its node is running: stop it first"));
        }
        // Fails if another restore has just begun.
        fs::create_dir(&partial).map_err(file_error(&partial))?;
        Ok(Self { path: path.to_owned(), is_new, _lock: lock })
    }

    /// A folder for temporary files.
    pub fn work(&self) -> PathBuf {
        self.path.join(PARTIAL)
    }

    /// Where the restore builds the store.
    pub(super) fn new_store(&self) -> PathBuf {
        self.work().join(STORE)
    }

    /// Puts the new store in place. Returns the folder with the old data, if there was any.
    pub(super) fn finish(self) -> anyhow::Result<Option<PathBuf>> {
        let store = self.path.join(STORE);
        let has_secret = self.new_store().join(certs::SECRET).exists();
        let replaced = self.set_aside(has_secret).map_err(file_error(&self.path))?;
        if has_secret {
            let secret = self.path.join(certs::SECRET);
            durable::rename(&self.new_store().join(certs::SECRET), &secret).map_err(file_error(&secret))?;
        }
        durable::rename(&self.new_store(), &store).map_err(file_error(&store))?;
        Ok(replaced)
    }

    /// Moves the store first. After a crash, the node then finds an unfinished restore instead of half its data.
    fn set_aside(&self, with_secret: bool) -> io::Result<Option<PathBuf>> {
        let found = Place::Local(self.path.clone()).list()?;
        let mut names = Vec::from_iter(found.folders.into_iter().chain(found.files.into_keys()));
        names.retain(|name| name.split('.').next() == Some(STORE) || with_secret && name == certs::SECRET);
        if names.is_empty() {
            return Ok(None);
        }
        let folder = self.path.join(format!("{REPLACED_PREFIX}{}", Clock::wall().as_ms()));
        fs::create_dir(&folder)?;
        for name in names {
            durable::rename(&self.path.join(&name), &folder.join(&name))?;
        }
        Ok(Some(folder))
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        // If this fails, the next attempt reports the leftovers.
        let _ = fs::remove_dir_all(self.work());
        if self.is_new {
            // Fails if the restore has succeeded.
            let _ = fs::remove_dir(&self.path);
        }
    }
}

/// Lists the folders with data that restores have set aside.
pub(super) fn list_replaced(data_dir: &Path) -> Vec<PathBuf> {
    let found = Place::Local(data_dir.to_owned()).list().unwrap_or_default();
    found
        .folders
        .iter()
        .filter(|name| name.starts_with(REPLACED_PREFIX))
        .map(|name| data_dir.join(name))
        .collect()
}

//! Lists what a node keeps on its disks besides its store.

use std::path::{Path, PathBuf};

use super::{data_dir::list_replaced, retention::BackupOptions};

/// What a node has on its disks, besides its store.
#[derive(Clone, Default, Debug)]
pub struct BackupInventory {
    /// When the latest complete backup was made, as Unix time in milliseconds.
    pub made_at_ms: Option<u64>,
    /// See [`NodeBackups::foreign`](super::NodeBackups::foreign).
    pub foreign: Vec<String>,
    /// Folders with data that restores have set aside, or with default backups that the node no longer makes.
    pub leftovers: Vec<PathBuf>,
    /// Whether the schedule pauses, because an expendable backup would leave no room for a purge.
    pub lacks_room: bool,
}

/// See [`BackupInventory::leftovers`].
pub(super) fn list_leftovers(store: &Path, options: &BackupOptions) -> Vec<PathBuf> {
    let mut leftovers = store.parent().map_or_default(list_replaced);
    if !options.is_expendable()
        && let Some(unused) = &options.default_dir
        && unused.read_dir().is_ok_and(|mut entries| entries.next().is_some())
    {
        leftovers.push(unused.clone());
    }
    leftovers
}

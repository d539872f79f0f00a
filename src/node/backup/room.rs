//! Deletes expendable backups that take the room for a purge.

use std::{io, os::unix::fs::MetadataExt, path::Path};

use playmark_rocks::Rewrite;

use super::{
    place::Place,
    retention::{BackupOptions, NodeBackups},
};
use crate::{Handle, health::free_bytes};

/// Removes expendable backups that have expired or do not fit on the store's disk. Returns whether a new one fits.
pub(super) fn make_room(
    backups: &mut NodeBackups,
    node: &Handle,
    options: &BackupOptions,
) -> io::Result<bool> {
    if !options.is_expendable() || node.health().clock_offset_ms.is_some() {
        return Ok(true);
    }
    let store = &node.backup_source().store;
    let disk = StoreDisk { store, backup_dir: &options.dir, reserve_bytes: node.reserve_bytes() };
    let store_bytes: u64 = Place::Local(store.clone()).list()?.files.values().sum();
    // For what the store gains until the next check.
    let margin = disk.reserve_bytes / 4 + store_bytes / 10;
    // A purge cannot free the files of a new backup, which must not be deleted at once.
    let backup_bytes = store_bytes + 2 * margin;
    // The last backup goes only for a purge, not for its successor.
    let needed_bytes = |left| if left > 1 { backup_bytes } else { purge_bytes(node) + margin };
    backups.remove_expendable(node.now().wall, |left| disk.is_short_of(needed_bytes(left)))?;
    Ok(!disk.is_short_of(backup_bytes))
}

/// The store's disk, which expendable backups may share.
struct StoreDisk<'a> {
    store: &'a Path,
    backup_dir: &'a Path,
    reserve_bytes: u64,
}

impl StoreDisk<'_> {
    /// Whether the backups share this disk, and it has less room than `bytes` above the reserve.
    fn is_short_of(&self, bytes: u64) -> bool {
        let device = |path: &Path| path.metadata().map(|found| found.dev()).ok();
        let needed = bytes.saturating_add(self.reserve_bytes);
        device(self.backup_dir).is_none_or(|backups| device(self.store) == Some(backups))
            && free_bytes(self.store).is_ok_and(|free| free < needed)
    }
}

/// Free space that a purge would need now.
fn purge_bytes(node: &Handle) -> u64 {
    let store = node.read_memory(|store| store.tables().clone()).ok();
    store.and_then(|store| Rewrite::estimate_bytes(&store).ok()).unwrap_or_default()
}

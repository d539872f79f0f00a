//! Lists what a node keeps on its disks besides its store, and deletes expendable backups that take the room
//! for a purge.

use std::{
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use playmark_core::crdt::WallTime;
use playmark_rocks::Rewrite;

use super::{
    data_dir::list_replaced,
    place::Place,
    retention::{BackupOptions, NodeBackups},
};
use crate::{Handle, health::free_bytes};

/// What a node has on its disks, besides its store.
#[derive(Clone, Default, Debug)]
pub struct BackupInventory {
    /// When the latest complete backup was made, as Unix time in milliseconds.
    pub made_at_ms: Option<u64>,
    /// See [`NodeBackups::foreign`].
    pub foreign: Vec<String>,
    /// Folders with data that restores have set aside, or with default backups that the node no longer makes.
    pub leftovers: Vec<PathBuf>,
    /// Whether the schedule pauses, because an expendable backup would leave no room for a purge.
    pub lacks_room: bool,
}

/// The store's disk, which expendable backups may share.
struct StoreDisk<'a> {
    store: &'a Path,
    backup_dir: &'a Path,
    reserve_bytes: u64,
}

impl BackupInventory {
    /// Lists the backups, and removes expendable ones. Also returns the others with their times, oldest first.
    pub(super) fn take(
        node: &Handle,
        options: &BackupOptions,
        is_serving: bool,
    ) -> io::Result<(Self, Vec<(u64, PathBuf)>)> {
        let name = node.name();
        let now = node.now().wall;
        let store = &node.backup_source().store;
        let mut backups = NodeBackups::list(&options.dir, name.name(), name.cluster(), node.cluster_id())?;
        let mut lacks_room = false;
        // A node that does not serve may need its backups, however old.
        if options.is_expendable() && is_serving && node.health().clock_offset_ms.is_none() {
            let reserve_bytes = node.reserve_bytes();
            let disk = StoreDisk { store, backup_dir: &options.dir, reserve_bytes };
            lacks_room = !disk.make_room(&mut backups, node, now)?;
        }
        // A backup from a clock that was ahead would stop the schedule until its time has come.
        let past =
            Vec::from_iter(backups.own.into_iter().filter(|(made_at_ms, _)| *made_at_ms <= now.as_ms()));
        let made_at_ms = past.last().map(|(made_at_ms, _)| *made_at_ms);
        let leftovers = list_leftovers(store, options);
        Ok((Self { made_at_ms, foreign: backups.foreign, leftovers, lacks_room }, past))
    }
}

impl StoreDisk<'_> {
    /// Removes backups that have expired or do not fit. Returns whether a new one fits.
    fn make_room(&self, backups: &mut NodeBackups, node: &Handle, now: WallTime) -> io::Result<bool> {
        let store_bytes: u64 = Place::Local(self.store.to_owned()).list()?.files.values().sum();
        // For what the store gains until the next check.
        let margin = self.reserve_bytes / 4 + store_bytes / 10;
        // A purge cannot free the files of a new backup, which must not be deleted at once.
        let backup_bytes = store_bytes + 2 * margin;
        // The last backup goes only for a purge, not for its successor.
        let needed_bytes = |left| if left > 1 { backup_bytes } else { purge_bytes(node) + margin };
        backups.remove_expendable(now, |left| self.is_short_of(needed_bytes(left)))?;
        Ok(!self.is_short_of(backup_bytes))
    }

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

/// See [`BackupInventory::leftovers`].
fn list_leftovers(store: &Path, options: &BackupOptions) -> Vec<PathBuf> {
    let mut leftovers = store.parent().map_or_default(list_replaced);
    if !options.is_expendable()
        && let Some(unused) = &options.default_dir
        && unused.read_dir().is_ok_and(|mut entries| entries.next().is_some())
    {
        leftovers.push(unused.clone());
    }
    leftovers
}

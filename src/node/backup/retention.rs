//! Finds the backups of a node, and removes old ones.
//!
//! A node that starts on an empty disk has a new cluster ID. Its earlier backups may then be the only copy
//! of the lost data, so it removes only those whose manifest names its current cluster.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use playmark_core::{crdt::WallTime, membership::ClusterId};

use super::{
    bucket::BucketOptions,
    manifest::{MANIFEST, Manifest},
    place::Place,
};

/// Age at which an expendable backup is deleted. A purge takes up to eight days, so erased data is gone after 15.
const EXPENDABLE_AGE_MAX: Duration = Duration::from_hours(7 * 24);

/// Where a node keeps its backups, when it makes them, and how many it keeps.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct BackupOptions {
    /// The directory.
    pub dir: PathBuf,
    /// Time between two backups. `None` leaves them to the operator.
    pub interval: Option<Duration>,
    /// Number of backups to keep. With an interval, the node removes its older ones after each backup.
    pub keep: usize,
    /// The directory that a new installation uses without being asked. It need not be `dir`, or exist.
    pub default_dir: Option<PathBuf>,
    /// Where the node uploads its backups and its erasure log.
    pub bucket: Option<BucketOptions>,
    /// The token secret, if the node has generated it. Nobody else has a copy, so backups include it.
    pub secret: Option<PathBuf>,
}

/// The backups that a node has made in a directory.
#[derive(Clone, Default, Debug)]
pub struct NodeBackups {
    /// The complete backups of the node's cluster, by the Unix time in milliseconds of each.
    pub own: BTreeMap<u64, PathBuf>,
    /// The names of complete backups with another cluster ID, from before a rename, or with a manifest that this build cannot read.
    pub foreign: Vec<String>,
    /// What interrupted backups have left.
    partial: Vec<PathBuf>,
}

impl BackupOptions {
    /// Whether the backups expire, and go when the store's disk runs short. Nobody has planned room for them.
    pub fn is_expendable(&self) -> bool {
        self.default_dir.as_ref() == Some(&self.dir)
    }
}

impl NodeBackups {
    /// Lists the backups in a directory, which need not exist.
    pub fn list(directory: &Path, node: &str, cluster: &str, cluster_id: ClusterId) -> io::Result<Self> {
        let mut backups = Self::default();
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(backups),
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            let time = name.strip_prefix(node).and_then(|rest| rest.strip_prefix('-'));
            let Some(made_at_ms) = time.and_then(|time| time.parse().ok()) else { continue };
            let manifest = Manifest::read(&Place::Local(path.clone()));
            // A node of another cell can have the same name and directory.
            if manifest.as_ref().is_ok_and(|it| it.cluster != cluster && it.cluster_id != cluster_id) {
                continue;
            }
            match path.extension() {
                Some(extension) if extension == "partial" => backups.partial.push(path),
                None if manifest.is_ok_and(|it| it.cluster == cluster && it.cluster_id == cluster_id) => {
                    backups.own.insert(made_at_ms, path);
                }
                None if path.join(MANIFEST).exists() => backups.foreign.push(name),
                Some(_) | None => {}
            }
        }
        backups.foreign.sort();
        Ok(backups)
    }

    /// Removes what interrupted backups have left.
    pub(super) fn remove_partial(self) -> io::Result<()> {
        self.partial.iter().try_for_each(fs::remove_dir_all)
    }

    /// Removes the backups that have expired, and then the oldest while the disk is too short for the number
    /// that are left.
    pub(super) fn remove_expendable(
        &mut self,
        now: WallTime,
        mut is_disk_short: impl FnMut(usize) -> bool,
    ) -> io::Result<()> {
        while let (left, Some(oldest)) = (self.own.len(), self.own.first_entry()) {
            let age = Duration::from_millis(now.ms_since(WallTime::from_ms(*oldest.key())));
            if age < EXPENDABLE_AGE_MAX {
                if !is_disk_short(left) {
                    break;
                }
                tracing::warn!(backup = %oldest.get().display(), "deleting a backup to leave room for a purge");
            }
            fs::remove_dir_all(oldest.remove())?;
        }
        Ok(())
    }

    /// Removes all but the latest `keep` backups of the node's cluster.
    ///
    /// `latest_ms` is the time of the backup that was just made. Those with a later time are from a clock that
    /// was ahead, so their age is unknown. They go first: otherwise they would displace all new ones.
    pub(super) fn remove_old(mut self, keep: usize, latest_ms: u64) -> io::Result<()> {
        let excess = self.own.len().saturating_sub(keep);
        let from_the_future = self.own.split_off(&(latest_ms + 1));
        from_the_future.values().chain(self.own.values()).take(excess).try_for_each(fs::remove_dir_all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expendable_backups_go_after_a_week_and_oldest_first_while_the_disk_is_short() {
        const DAY_MS: u64 = 86_400_000;
        for (fitting, left) in [(9, &[4, 5, 9][..]), (1, &[9]), (0, &[])] {
            let folder = tempfile::TempDir::new().unwrap();
            let path = |day: u64| folder.path().join(day.to_string());
            let days = [1, 3, 4, 5, 9];
            let mut backups = NodeBackups::default();
            for day in days {
                fs::create_dir(path(day)).unwrap();
                backups.own.insert(day * DAY_MS, path(day));
            }
            backups.remove_expendable(WallTime::from_ms(10 * DAY_MS), |left| left > fitting).unwrap();
            assert_eq!(Vec::from_iter(days.into_iter().filter(|&day| path(day).exists())), left);
            assert_eq!(backups.own.len(), left.len());
        }
    }
}

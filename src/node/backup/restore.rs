//! Creates a data directory from a backup and the erasure logs next to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use playmark_core::{
    crdt::WallTime,
    membership::{ClusterIdentity, Standing},
};
use playmark_rocks::{RocksOptions, RocksStore};
use playmark_util::{clock::Clock, durable};

use super::{
    ERASURES_EXTENSION, Manifest, STORE, copy_synced,
    erasure_log::{LogLine, Watermark, visit_lines},
    file_error, hash_file, list_directory, read_manifest,
    replay::{LogFile, replay},
};
use crate::identity;

/// Age up to which a log counts as current. A running node appends a watermark every minute.
const CURRENT_LOG_AGE_MAX: Duration = Duration::from_mins(5);

/// What the operator has said about a restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions {
    /// Whether the node must catch up with a peer.
    pub mode: RestoreMode,
    /// Which peers the node accepts.
    pub target: TargetCluster,
    /// Whether erased data may return.
    pub missing: MissingErasures,
}

/// The cluster that a restored node may join.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TargetCluster {
    /// Only the one that the backup is from.
    Own,
    /// Any with the same name, such as one that was initialised after a disaster. Their data is merged.
    Any,
}

/// Whether other nodes may have newer data than the backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreMode {
    /// Peers may have newer data, so the node catches up with a peer before it serves requests.
    JoinPeers,
    /// No newer data exists, so the node can serve requests without a peer.
    LastCopy,
}

/// What a restore does if its logs may lack erasures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MissingErasures {
    /// The restore fails with [`ErasuresUnknown`].
    Refuse,
    /// The restore continues, although erased data may return.
    Accept,
}

/// The result of a restore.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The backup.
    pub manifest: Manifest,
    /// Number of erasure logs that were applied.
    pub logs: usize,
    /// Number of their erasures that the backup lacked.
    pub erasures: usize,
    /// The logs of other clusters with the same name, which began before the backup.
    pub ignored_logs: Vec<PathBuf>,
    /// The time up to which the logs are complete; `None` without a log.
    pub complete_up_to: Option<WallTime>,
}

/// A restore could bring erased data back. It has changed nothing.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ErasuresUnknown {
    /// No log of the backup's cluster, or of a cell that has replaced it, is next to the backup.
    #[error("{} contains no erasure log for cluster {}, so data erased there since the backup would reappear", .0.display(), .1)]
    NoLog(PathBuf, String),
    /// The logs were copied before the backup was made.
    #[error("the erasure logs in {} are older than the backup, so data erased since the backup would reappear", .0.display())]
    OlderThanBackup(PathBuf),
    /// No peer can add later erasures, and the logs ended some time ago.
    #[error("the erasure logs in {} ended {} min ago by this machine's clock, so data erased since then would reappear", .0.display(), .1)]
    NotCurrent(PathBuf, i64),
}

/// Creates a data directory from a backup. `on_progress` receives the total and the finished number
/// of bytes.
///
/// # Errors
/// [`ErasuresUnknown`], a file cannot be used, or the store cannot be opened. The data directory is not created then.
pub fn restore(
    from: &Path,
    data: &Path,
    options: RestoreOptions,
    mut on_progress: impl FnMut(u64, u64),
) -> anyhow::Result<Restored> {
    let manifest = read_manifest(from)?;
    let logs = ErasureLogs::find(from, &manifest)?;
    if options.missing == MissingErasures::Refuse {
        logs.check_complete(&manifest, options.mode, Clock::wall())?;
    }
    let is_new = !data.exists();
    fs::create_dir_all(data).map_err(file_error(data))?;
    // Inside the data directory, which may be a disk of its own.
    let partial = data.join("restore.partial");
    if partial.exists() {
        return Err(file_error(&partial)(
            "left by another restore; delete it unless that restore is still running",
        ));
    }
    // New disks have such a directory.
    if list_directory(data)?.iter().any(|path| !path.ends_with("lost+found")) {
        return Err(file_error(data)("not an empty directory; choose a new or empty one"));
    }
    let restored = restore_into(data, from, &partial, &manifest, &logs.files, options, &mut on_progress);
    // If this fails, the next attempt reports the leftovers.
    let _ = fs::remove_dir_all(&partial);
    if restored.is_err() && is_new {
        let _ = fs::remove_dir(data);
    }
    Ok(Restored {
        manifest,
        logs: logs.files.len(),
        erasures: restored?,
        ignored_logs: logs.ignored,
        complete_up_to: logs.complete_up_to.ok(),
    })
}

/// Returns the number of erasures that the backup lacked.
fn restore_into(
    data: &Path,
    from: &Path,
    partial: &Path,
    manifest: &Manifest,
    logs: &[LogFile],
    options: RestoreOptions,
    on_progress: &mut dyn FnMut(u64, u64),
) -> anyhow::Result<usize> {
    let copy = partial.join(STORE);
    // Fails if another restore has just begun.
    fs::create_dir(partial).map_err(file_error(partial))?;
    fs::create_dir(&copy).map_err(file_error(&copy))?;
    let bytes = manifest.files.iter().map(|entry| entry.bytes).sum();
    let mut done = 0;
    for entry in &manifest.files {
        let source = from.join(STORE).join(&entry.name);
        let target = copy.join(&entry.name);
        copy_synced(File::open(&source).map_err(file_error(&source))?, &target)?;
        if File::open(&target).and_then(hash_file).map_err(file_error(&target))? != entry.sha256 {
            return Err(file_error(&source)("checksum mismatch: the backup is damaged"));
        }
        done += entry.bytes;
        on_progress(bytes, done);
    }
    let mut store = RocksStore::open(&copy, RocksOptions::default())?;
    let standing = match options.target {
        TargetCluster::Own => Standing::Copy,
        TargetCluster::Any => Standing::New,
    };
    // The manifest's ID counts, not the store's: a rollback edits it to start a new cluster.
    identity::save_cluster(&mut store, ClusterIdentity { id: manifest.cluster_id, standing })?;
    identity::replace_replica_id(&mut store, options.mode == RestoreMode::LastCopy)?;
    let erasures = replay(store, WallTime::from_ms(manifest.made_at_ms), logs)?;
    let store = data.join(STORE);
    durable::rename(&copy, &store).map_err(file_error(&store))?;
    Ok(erasures)
}

/// The erasure logs next to a backup.
struct ErasureLogs {
    directory: PathBuf,
    files: Vec<LogFile>,
    /// See [`Restored::ignored_logs`].
    ignored: Vec<PathBuf>,
    /// The time of the latest watermark of the backup's own cluster.
    own_end: Option<WallTime>,
    /// The time up to which all cells that now serve the backup's profiles have logs, or a cell that has none.
    complete_up_to: Result<WallTime, String>,
}

/// What the watermarks of all logs in a directory say about their clusters.
#[derive(Default)]
struct Lineage {
    /// The time of each cluster's latest watermark.
    ends: BTreeMap<String, WallTime>,
    /// The successors that this watermark names.
    successors: BTreeMap<String, Vec<String>>,
    /// Pairs of an old cell and a new one, whichever of them says so. The change may not have ended.
    changes: BTreeSet<(String, String)>,
}

impl Lineage {
    fn add(&mut self, Watermark { cluster, complete_ms, predecessors, successors, .. }: Watermark) {
        self.changes.extend(predecessors.into_iter().map(|old| (old, cluster.clone())));
        self.changes.extend(successors.iter().map(|new| (cluster.clone(), new.clone())));
        // A retired cell can be restored, serve again, and get other successors.
        if self.ends.get(&cluster).is_none_or(|&end| complete_ms >= end) {
            self.successors.insert(cluster.clone(), successors);
            self.ends.insert(cluster, complete_ms);
        }
    }

    /// The clusters of the same service as this one.
    fn relatives<'a>(&'a self, cluster: &'a str) -> BTreeSet<&'a str> {
        let mut found = BTreeSet::from([cluster]);
        while let Some((old, new)) = self
            .changes
            .iter()
            .find(|(old, new)| found.contains(old.as_str()) != found.contains(new.as_str()))
        {
            found.extend([old.as_str(), new.as_str()]);
        }
        found
    }

    /// See [`ErasureLogs::complete_up_to`].
    fn complete_up_to(&self, cluster: &str) -> Result<WallTime, String> {
        let mut earliest = None;
        let mut waiting = vec![cluster];
        // A name may have been used again.
        let mut seen = BTreeSet::from([cluster]);
        while let Some(cell) = waiting.pop() {
            if let Some(successors) = self.successors.get(cell).filter(|names| !names.is_empty()) {
                waiting.extend(successors.iter().map(String::as_str).filter(|name| seen.insert(name)));
                continue;
            }
            let end = *self.ends.get(cell).ok_or_else(|| cell.to_owned())?;
            earliest = Some(end.min(earliest.unwrap_or(end)));
        }
        earliest.or_else(|| self.ends.get(cluster).copied()).ok_or_else(|| cluster.to_owned())
    }
}

impl ErasureLogs {
    /// Reads and checks the logs. Leaves out those of other services, whose profiles can have the same ids.
    fn find(backup: &Path, manifest: &Manifest) -> anyhow::Result<Self> {
        let backup = fs::canonicalize(backup).map_err(file_error(backup))?;
        let directory = backup.parent().unwrap_or(&backup).to_owned();
        let mut lineage = Lineage::default();
        let mut found = Vec::new();
        let mut ignored = Vec::new();
        let mut own_end = None;
        for file in list_directory(&directory)? {
            if file.extension().is_none_or(|extension| extension != ERASURES_EXTENSION) {
                continue;
            }
            let watermarks = read_watermarks(&file).map_err(file_error(&file))?;
            let owner = watermarks.last().cloned();
            if let Some(owner) = owner.as_ref().filter(|owner| owner.cluster == manifest.cluster) {
                if owner.cluster_id == manifest.cluster_id {
                    own_end = own_end.max(watermarks.iter().map(|watermark| watermark.complete_ms).max());
                } else if owner.cluster_id.created_at().as_ms() < manifest.made_at_ms {
                    // Only a cluster that began after the backup can be its successor after a disaster.
                    ignored.push(file);
                    continue;
                }
            }
            for watermark in watermarks {
                lineage.add(watermark);
            }
            found.push((file, owner));
        }
        let relatives = lineage.relatives(&manifest.cluster);
        let mut files = Vec::new();
        for (path, owner) in found {
            let applies_from = match owner {
                Some(owner) if owner.cluster == manifest.cluster => WallTime::default(),
                Some(owner) if !relatives.contains(owner.cluster.as_str()) => continue,
                // Old and new cells run side by side, and a log without a watermark may be anybody's.
                Some(_) | None => manifest.cluster_id.created_at(),
            };
            files.push(LogFile { path, applies_from });
        }
        Ok(Self {
            directory,
            files,
            ignored,
            own_end,
            complete_up_to: lineage.complete_up_to(&manifest.cluster),
        })
    }

    fn check_complete(
        &self,
        manifest: &Manifest,
        mode: RestoreMode,
        now: WallTime,
    ) -> Result<(), ErasuresUnknown> {
        let directory = self.directory.clone();
        let end =
            self.complete_up_to.clone().map_err(|cell| ErasuresUnknown::NoLog(directory.clone(), cell))?;
        // The log of a later cluster with the same name lacks the erasures before the disaster.
        let own_end = self
            .own_end
            .ok_or_else(|| ErasuresUnknown::NoLog(directory.clone(), manifest.cluster.clone()))?;
        if end.min(own_end).as_ms() < manifest.made_at_ms {
            return Err(ErasuresUnknown::OlderThanBackup(directory));
        }
        // Negative if the node's clock was ahead. The true age is unknown then.
        let age_ms = now.as_ms().cast_signed().saturating_sub(end.as_ms().cast_signed());
        if mode == RestoreMode::LastCopy && Duration::from_millis(age_ms.unsigned_abs()) > CURRENT_LOG_AGE_MAX
        {
            return Err(ErasuresUnknown::NotCurrent(directory, age_ms / 60_000));
        }
        Ok(())
    }
}

/// Checks all lines of a log, and returns its watermarks.
fn read_watermarks(log: &Path) -> io::Result<Vec<Watermark>> {
    let mut watermarks = Vec::new();
    visit_lines(log, |line, _| {
        if let LogLine::Watermark(watermark) = line {
            watermarks.push(watermark);
        }
        Ok(())
    })?;
    Ok(watermarks)
}

#[cfg(test)]
mod tests {
    use playmark_core::membership::ClusterId;

    use super::*;

    /// `old` was split into `a`, restored from an earlier backup, and then split into `b`.
    #[test]
    fn restore_follows_only_the_latest_watermark_of_a_cell() {
        let mut watermarks = [
            watermark("old", 10, &["a"]),
            watermark("a", 20, &[]),
            watermark("old", 30, &["b"]),
            watermark("b", 40, &[]),
        ];
        // The logs of several nodes are read in any order.
        for _ in 0..watermarks.len() {
            let mut lineage = Lineage::default();
            for watermark in &watermarks {
                lineage.add(watermark.clone());
            }
            assert_eq!(lineage.complete_up_to("old"), Ok(WallTime::from_ms(40)), "{watermarks:?}");
            assert_eq!(lineage.relatives("old"), BTreeSet::from(["old", "a", "b"]), "all logs still apply");

            lineage.add(watermark("old", 50, &[]));
            assert_eq!(lineage.complete_up_to("old"), Ok(WallTime::from_ms(50)), "it serves again");
            watermarks.rotate_left(1);
        }
    }

    #[test]
    fn logs_are_only_as_complete_as_the_one_that_ends_first() {
        let mut lineage = Lineage::default();
        lineage.add(watermark("old", 10, &["a", "b", "c"]));
        for (cell, end_ms) in [("a", 40), ("b", 20), ("c", 30)] {
            lineage.add(watermark(cell, end_ms, &[]));
        }
        assert_eq!(lineage.complete_up_to("old"), Ok(WallTime::from_ms(20)));
    }

    fn watermark(cluster: &str, complete_ms: u64, successors: &[&str]) -> Watermark {
        Watermark {
            cluster: cluster.to_owned(),
            cluster_id: ClusterId::default(),
            complete_ms: WallTime::from_ms(complete_ms),
            predecessors: Vec::new(),
            successors: successors.iter().map(ToString::to_string).collect(),
        }
    }
}

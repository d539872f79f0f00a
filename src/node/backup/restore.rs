//! Creates a data directory from a backup and the erasure logs next to it.

use std::{
    fs::{self, File},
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
    Manifest, STORE, copy_synced, file_error, hash_file, list_directory,
    log_selection::{BackupOrigin, LogSelection, MissingLog, SelectedLog},
    read_manifest,
    replay::replay,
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
    /// The time up to which the logs are complete.
    pub complete_up_to: Result<WallTime, MissingLog>,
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
    let backup = fs::canonicalize(from).map_err(file_error(from))?;
    let directory = backup.parent().unwrap_or(&backup);
    let made_at = WallTime::from_ms(manifest.made_at_ms);
    let origin = BackupOrigin { cluster: &manifest.cluster, cluster_id: manifest.cluster_id, made_at };
    let logs = LogSelection::find(directory, origin)?;
    if options.missing == MissingErasures::Refuse {
        check_complete(&logs, directory, made_at, options.mode)?;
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
    let restored = restore_into(data, from, &partial, &manifest, &logs.selected, options, &mut on_progress);
    // If this fails, the next attempt reports the leftovers.
    let _ = fs::remove_dir_all(&partial);
    if restored.is_err() && is_new {
        let _ = fs::remove_dir(data);
    }
    Ok(Restored {
        manifest,
        logs: logs.selected.len(),
        erasures: restored?,
        ignored_logs: logs.ignored,
        complete_up_to: logs.complete_up_to,
    })
}

/// Checks that the logs in `directory` leave out no erasure since a backup was made.
fn check_complete(
    logs: &LogSelection,
    directory: &Path,
    made_at: WallTime,
    mode: RestoreMode,
) -> Result<(), ErasuresUnknown> {
    let directory = directory.to_owned();
    let end = match &logs.complete_up_to {
        Ok(end) if *end >= made_at => *end,
        Ok(_) => return Err(ErasuresUnknown::OlderThanBackup(directory)),
        Err(missing) => return Err(ErasuresUnknown::NoLog(directory, missing.cluster.clone())),
    };
    // Negative if the node's clock was ahead. The true age is unknown then.
    let age_ms = Clock::wall().as_ms().cast_signed().saturating_sub(end.as_ms().cast_signed());
    if mode == RestoreMode::LastCopy && Duration::from_millis(age_ms.unsigned_abs()) > CURRENT_LOG_AGE_MAX {
        return Err(ErasuresUnknown::NotCurrent(directory, age_ms / 60_000));
    }
    Ok(())
}

/// Returns the number of erasures that the backup lacked.
fn restore_into(
    data: &Path,
    from: &Path,
    partial: &Path,
    manifest: &Manifest,
    logs: &[SelectedLog],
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
    let erasures = replay(store, logs)?;
    let store = data.join(STORE);
    durable::rename(&copy, &store).map_err(file_error(&store))?;
    Ok(erasures)
}

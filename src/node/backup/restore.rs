//! Decides what a restore does with a backup and the erasure logs, and does it.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use playmark_core::{
    crdt::WallTime,
    membership::{ClusterId, ClusterIdentity, Standing},
};
use playmark_util::clock::Clock;

use super::{
    chosen::{AHEAD_MS_MAX, ChosenBackup},
    data_dir::DataDir,
    lineage::MissingLog,
    log_selection::{LogSelection, SelectedLog},
    refusal::RestoreRefusal,
    replay::replay,
};
use crate::{changes::expire_cursors, identity};

/// Age up to which a log counts as current. A running node appends a watermark every minute.
const CURRENT_LOG_AGE_MAX: Duration = Duration::from_mins(5);

/// What the operator has said about a restore that is not a rollback.
#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions {
    /// Whether the node must catch up with a peer.
    pub mode: RestoreMode,
    /// Whether the node may join any cluster with the same name, such as one that was initialised after a
    /// disaster. Their data is merged. Otherwise it joins only the cluster that the backup is from.
    pub may_join_other_cluster: bool,
    /// Which erasures may be undone.
    pub tolerance: LogTolerance,
}

/// Whether other nodes may have newer data than the backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreMode {
    /// Peers may have newer data, so the node catches up with a peer before it serves requests.
    JoinPeers,
    /// No newer data exists, so the node can serve requests without a peer.
    LastCopy,
    /// Like [`Self::LastCopy`], but with a closed [gate](crate::Gate): the operator has yet to repeat erasures.
    Held,
}

/// The worst erasure logs that a restore accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogTolerance {
    /// Logs that lack no erasure.
    Complete,
    /// Logs that cover the backup, but ended some time ago.
    Stale,
    /// Any logs, or none.
    Missing,
}

/// What a restore is about to do.
#[derive(Debug)]
pub struct RestorePlan {
    /// The backup.
    pub backup: ChosenBackup,
    /// The ID of the restored store.
    pub cluster_id: ClusterId,
    /// When the node serves.
    pub mode: RestoreMode,
    /// `None` for a rollback.
    pub logs: Option<PlannedLogs>,
    standing: Standing,
}

/// The erasure logs that a restore applies.
#[derive(Debug)]
pub struct PlannedLogs {
    /// The logs of other clusters that have the same name or the same ID.
    pub ignored: Vec<String>,
    /// The time up to which the logs are complete.
    pub complete_up_to: Result<WallTime, MissingLog>,
    /// When each node of the cluster last added to its log. What only that node received later is missing.
    pub ends: BTreeMap<String, WallTime>,
    selected: Vec<SelectedLog>,
}

/// The result of a restore.
#[derive(Clone, Debug)]
pub struct Restored {
    /// Number of logged erasures that the backup lacked.
    pub erasures: usize,
    /// Where the data is that the directory had before.
    pub replaced: Option<PathBuf>,
}

impl RestorePlan {
    /// Plans to bring a node back, without what the logs say was erased since the backup.
    ///
    /// # Errors
    /// [`RestoreRefusal`], or a log cannot be read.
    pub fn new(backup: ChosenBackup, options: RestoreOptions) -> anyhow::Result<Self> {
        let logs = Some(PlannedLogs::new(&backup, options)?);
        let standing = if options.may_join_other_cluster { Standing::New } else { Standing::Copy };
        Ok(Self { cluster_id: backup.cluster_id, backup, mode: options.mode, logs, standing })
    }

    /// Plans to start a new cluster with everything that is in the backup. `to` is a time after the backup and
    /// before the mistake, and `node` names the restored node. All nodes of a cluster that get the same time
    /// form the new one.
    ///
    /// # Errors
    /// The time is in the future, or the cluster has already been rolled back to it.
    pub fn rollback(backup: ChosenBackup, to: WallTime, node: &str) -> Result<Self, RestoreRefusal> {
        let cluster_id = rollback_id(&backup, to, node)?;
        Ok(Self { backup, cluster_id, mode: RestoreMode::Held, logs: None, standing: Standing::Copy })
    }

    /// The time from which erasures may be missing: when the first node stopped logging, or else the backup's.
    pub fn erasures_missing_since(&self) -> WallTime {
        let made_at = self.backup.manifest.made_at();
        let Some(PlannedLogs { complete_up_to: Ok(end), ends, .. }) = &self.logs else { return made_at };
        // A log that ended before the backup is probably of a node that had left.
        ends.values().copied().filter(|&end| end >= made_at).fold(*end, Ord::min).max(made_at)
    }

    /// Fills the data directory. `on_progress` receives the total and the finished number of bytes.
    ///
    /// # Errors
    /// A file cannot be used, or the store cannot be opened. The directory stays as it was then.
    pub fn run(&self, target: DataDir, on_progress: impl FnMut(u64, u64)) -> anyhow::Result<Restored> {
        let mut store = self.backup.open_copy(&target.new_store(), on_progress)?;
        let is_last = self.mode != RestoreMode::JoinPeers;
        identity::save_cluster(&mut store, ClusterIdentity { id: self.cluster_id, standing: self.standing })?;
        identity::replace_replica_id(&mut store, is_last)?;
        if is_last {
            expire_cursors(&mut store)?;
        }
        let logs = self.logs.as_ref().map_or(&[][..], |logs| &logs.selected);
        let erasures = replay(store, self.backup.manifest.made_at(), logs, self.mode)?;
        Ok(Restored { erasures, replaced: target.finish()? })
    }
}

impl PlannedLogs {
    /// Selects the logs, and checks that they are as complete as the operator requires.
    fn new(backup: &ChosenBackup, options: RestoreOptions) -> anyhow::Result<Self> {
        let LogSelection { selected, ignored, complete_up_to } = backup.select_logs()?;
        if options.tolerance != LogTolerance::Missing {
            let end = complete_up_to.clone().map_err(|missing| RestoreRefusal::NoLog(missing.cluster))?;
            check_end(end, backup.manifest.made_at(), options)?;
        }
        if !options.may_join_other_cluster
            && let Some(log) = selected.iter().find(|log| log.is_of_other_cluster)
        {
            return Err(RestoreRefusal::OtherClustersLog(log.place.to_string()).into());
        }
        let mut ends = BTreeMap::new();
        for log in &backup.catalog.logs {
            if let Some(last) = log.last.as_ref().filter(|last| {
                last.cluster_id == backup.cluster_id && last.cluster == backup.manifest.cluster
            }) {
                let end = ends.entry(log.node.clone()).or_default();
                *end = last.complete_ms.max(*end);
            }
        }
        Ok(Self { ignored, complete_up_to, ends, selected })
    }

    /// Number of logs that apply.
    pub fn count(&self) -> usize {
        self.selected.len()
    }
}

fn check_end(end: WallTime, made_at: WallTime, options: RestoreOptions) -> Result<(), RestoreRefusal> {
    if end < made_at {
        return Err(RestoreRefusal::OlderThanBackup);
    }
    // Negative if the node's clock was ahead. The true age is unknown then.
    let age_ms = Clock::wall().as_ms().cast_signed().saturating_sub(end.as_ms().cast_signed());
    let is_stale = Duration::from_millis(age_ms.unsigned_abs()) > CURRENT_LOG_AGE_MAX;
    if is_stale && options.mode == RestoreMode::LastCopy && options.tolerance == LogTolerance::Complete {
        return Err(RestoreRefusal::NotCurrent(age_ms / 60_000));
    }
    Ok(())
}

/// Returns the cluster ID after a rollback.
///
/// The new cluster writes no log until it is open. So all machines find the same current ID, and one with a mistyped
/// time leaves no trace.
fn rollback_id(backup: &ChosenBackup, to: WallTime, node: &str) -> Result<ClusterId, RestoreRefusal> {
    if to > Clock::wall().plus_ms(AHEAD_MS_MAX) {
        return Err(RestoreRefusal::RollbackToFuture);
    }
    let current = backup.cluster_id;
    let rollbacks = backup.catalog.rollbacks();
    let has_served = || {
        let mut own = backup.catalog.logs.iter().filter(|log| log.node == node);
        own.any(|log| log.last.as_ref().is_some_and(|last| last.cluster_id == current))
    };
    match rollbacks.ancestry(current).find(|id| id.created_at() == to) {
        None => Ok(current.after_rollback(to)),
        // This machine has missed the rollback until now.
        Some(id) if id == current && !has_served() => Ok(current),
        Some(_) => Err(RestoreRefusal::RollbackRepeated),
    }
}

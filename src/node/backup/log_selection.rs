//! Chooses the erasure logs that apply to a backup, and works out how complete they are.
//!
//! A bucket or a folder can hold the logs of any node, cell or cluster. Applying another
//! service's log would erase the wrong viewers, because profiles can have the same ids.
//!
//! A log's last watermark names a cluster and its ID. Compared with the backup's, they give the log's [`Owner`]:
//!
//! | owner | example | erasures that apply |
//! |---|---|---|
//! | the same cluster | any of its nodes | all |
//! | the same, rolled back | the cluster after `--roll-back` | all |
//! | a later namesake | initialised after a disaster | all, with `--join-other-cluster` |
//! | an earlier namesake | a trial before production | none |
//! | abandoned | the cluster that made the mistake | none |
//! | another name, in the [`Lineage`] | a cell that replaced the backup's | those since the backup's cluster began |
//! | another name, unrelated | another service | none |
//! | unknown | a log without a watermark | those since the backup's cluster began |
//!
//! Not even the recent erasures of an earlier namesake apply. A node that its cluster has refused could otherwise leave
//! staging's erasures in production's backup directory, and the next seeding would apply them.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use playmark_core::{crdt::WallTime, membership::ClusterId};

use super::{
    catalog::FoundLog,
    lineage::{Lineage, MissingLog},
    log_format::{LogLine, Watermark, visit_lines},
    place::Place,
    rollbacks::Rollbacks,
};

/// The cluster that a backup is from, and its time.
#[derive(Clone, Copy, Debug)]
pub(super) struct BackupOrigin<'a> {
    pub(super) cluster: &'a str,
    pub(super) cluster_id: ClusterId,
    pub(super) made_at: WallTime,
}

/// The erasure logs that concern a backup.
pub(super) struct LogSelection {
    /// The logs to replay.
    pub(super) selected: Vec<SelectedLog>,
    /// The logs of other clusters that could be taken for the backup's: earlier namesakes, and those with its ID.
    pub(super) ignored: Vec<String>,
    /// The time up to which the selected logs list every erasure of the backup's profiles.
    pub(super) complete_up_to: Result<WallTime, MissingLog>,
}

/// A log that a restore replays.
#[derive(Debug)]
pub(super) struct SelectedLog {
    pub(super) place: Place,
    /// The log itself, or a copy on this machine.
    pub(super) path: PathBuf,
    /// Erasures that were accepted before this time do not concern the backup.
    pub(super) applies_from: WallTime,
    /// Whether only the operator can tell that the log is of the backup's service.
    pub(super) is_of_other_cluster: bool,
}

struct OwnedLog<'a> {
    log: &'a FoundLog,
    owner: Owner,
}

/// Whose log a file is, relative to a backup.
#[derive(PartialEq, Eq, Debug)]
enum Owner {
    /// The cluster that made the backup.
    SameCluster,
    /// The cluster that rollbacks have made of that one.
    RolledBack,
    /// Any other cluster that a rollback has replaced. Its log has the mistake, and the new one's has all that stays.
    Abandoned,
    /// Another cluster with the same name that began after the backup, as one does after a disaster.
    LaterNamesake,
    /// A cluster with the same name that began before the backup, and so cannot be its successor.
    EarlierNamesake,
    /// Another cell of the same service, or another service.
    OtherName(String),
    /// The log has no watermark yet.
    Unknown,
}

impl LogSelection {
    /// Reads and checks all logs.
    pub(super) fn find(
        found: &[FoundLog],
        rollbacks: &Rollbacks,
        backup: BackupOrigin<'_>,
    ) -> anyhow::Result<Self> {
        let logs = find_owners(found, rollbacks, backup);
        let mut lineage = Lineage::default();
        let mut own_end = None;
        for OwnedLog { log, owner } in logs.iter().filter(|log| log.owner != Owner::Abandoned) {
            let watermarks = read_watermarks(&log.path).map_err(|error| log.place.error(error))?;
            if *owner == Owner::SameCluster {
                own_end = own_end.max(watermarks.iter().map(|watermark| watermark.complete_ms).max());
            }
            if *owner != Owner::EarlierNamesake {
                for watermark in watermarks {
                    lineage.add(watermark);
                }
            }
        }

        let relatives = lineage.relatives(backup.cluster);
        let mut selected = Vec::new();
        let mut ignored = Vec::new();
        for OwnedLog { log: FoundLog { place, path, last, .. }, owner } in logs {
            let applies_from = match &owner {
                Owner::SameCluster | Owner::RolledBack | Owner::LaterNamesake => WallTime::default(),
                Owner::EarlierNamesake => {
                    ignored.push(place.to_string());
                    continue;
                }
                Owner::Abandoned => continue,
                Owner::OtherName(name) if !relatives.contains(name.as_str()) => {
                    // The cluster was renamed, or this is a copy of it, such as staging.
                    if last.as_ref().is_some_and(|last| last.cluster_id == backup.cluster_id) {
                        ignored.push(place.to_string());
                    }
                    continue;
                }
                // Old and new cells run side by side, and a log without a watermark may be anybody's.
                Owner::OtherName(_) | Owner::Unknown => backup.cluster_id.created_at(),
            };
            let is_of_other_cluster = owner == Owner::LaterNamesake;
            selected.push(SelectedLog {
                place: place.clone(),
                path: path.clone(),
                applies_from,
                is_of_other_cluster,
            });
        }

        // A later cluster's log cannot stand in for the backup's own: it lacks the erasures before the disaster.
        let complete_up_to = lineage.complete_up_to(backup.cluster).and_then(|end| match own_end {
            None => Err(MissingLog::of(backup.cluster)),
            Some(own_end) if own_end < backup.made_at => Ok(own_end.min(end)),
            Some(_) => Ok(end),
        });
        Ok(Self { selected, ignored, complete_up_to })
    }
}

impl Owner {
    fn classify(last_watermark: Option<&Watermark>, rollbacks: &Rollbacks, backup: BackupOrigin<'_>) -> Self {
        let Some(Watermark { cluster, cluster_id, .. }) = last_watermark else { return Self::Unknown };
        if cluster == backup.cluster && *cluster_id == backup.cluster_id {
            Self::SameCluster
        } else if rollbacks.is_rolled_back(*cluster_id) {
            Self::Abandoned
        } else if cluster != backup.cluster {
            Self::OtherName(cluster.clone())
        } else if cluster_id.created_at() < backup.made_at {
            Self::EarlierNamesake
        } else if rollbacks.ancestry(*cluster_id).any(|id| id == backup.cluster_id) {
            Self::RolledBack
        } else {
            Self::LaterNamesake
        }
    }
}

/// Classifies each log. A cell that was rolled back to before its split has abandoned its successors too.
fn find_owners<'a>(
    found: &'a [FoundLog],
    rollbacks: &Rollbacks,
    backup: BackupOrigin<'_>,
) -> Vec<OwnedLog<'a>> {
    let is_after_rollback = rollbacks.parent(backup.cluster_id).is_some();
    let mut logs = Vec::new();
    let mut abandoned_cells = BTreeSet::new();
    let mut live_successors = BTreeSet::new();
    for log in found {
        let owner = Owner::classify(log.last.as_ref(), rollbacks, backup);
        if let Some(last) = &log.last {
            if owner == Owner::Abandoned {
                abandoned_cells.extend(&last.successors);
            } else {
                live_successors.extend(&last.successors);
            }
            // The old cell may have stopped before its log named its successors.
            if is_after_rollback && last.predecessors.iter().any(|name| name == backup.cluster) {
                abandoned_cells.insert(&last.cluster);
            }
        }
        logs.push(OwnedLog { log, owner });
    }
    for log in &mut logs {
        // A split after the rollback may have used a name again.
        if let Owner::OtherName(name) = &log.owner
            && abandoned_cells.contains(name)
            && !live_successors.contains(name)
        {
            log.owner = Owner::Abandoned;
        }
    }
    logs
}

/// Checks all lines of a log, and returns its watermarks.
fn read_watermarks(log: &Path) -> io::Result<Vec<Watermark>> {
    let mut watermarks = Vec::new();
    visit_lines(log, |line| {
        if let LogLine::Watermark(watermark) = line {
            watermarks.push(watermark);
        }
        Ok(())
    })?;
    Ok(watermarks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::lineage::tests::watermark;

    #[test]
    fn log_belongs_to_the_cluster_that_its_last_watermark_names() {
        let id = |created_ms| ClusterId::new(WallTime::from_ms(created_ms), &[7; 10]);
        let backup = BackupOrigin { cluster: "demo", cluster_id: id(10), made_at: WallTime::from_ms(20) };
        for (cluster, created_ms, owner) in [
            ("demo", 10, Owner::SameCluster),
            ("demo", 20, Owner::LaterNamesake),
            ("demo", 19, Owner::EarlierNamesake),
            ("demo", 5, Owner::EarlierNamesake),
            ("other", 10, Owner::OtherName("other".to_owned())),
        ] {
            let last = Watermark { cluster_id: id(created_ms), ..watermark(cluster, 30, &[]) };
            assert_eq!(Owner::classify(Some(&last), &Rollbacks::default(), backup), owner, "{last:?}");
        }
        let second = id(10).after_rollback(WallTime::from_ms(25));
        let third = second.after_rollback(WallTime::from_ms(28));
        let rollbacks = Rollbacks::from_iter([id(10), second, third]);
        for (cluster_id, owner) in [(second, Owner::Abandoned), (third, Owner::RolledBack)] {
            let last = Watermark { cluster_id, ..watermark("demo", 30, &[]) };
            assert_eq!(Owner::classify(Some(&last), &rollbacks, backup), owner);
        }
        assert_eq!(Owner::classify(None, &rollbacks, backup), Owner::Unknown);
    }

    /// `old` was split into `a`, where the mistake happened, and was rolled back to before that.
    #[test]
    fn logs_of_cells_that_a_rollback_has_abandoned_do_not_apply() {
        // The old cell may have stopped before its log named the new one.
        for successors in [&["a"][..], &[]] {
            let folder = tempfile::TempDir::new().unwrap();
            let id = |created_ms| ClusterId::new(WallTime::from_ms(created_ms), &[7; 10]);
            let rolled_back = id(1).after_rollback(WallTime::from_ms(5));
            let logs = [
                Watermark { cluster_id: id(1), ..watermark("old", 10, successors) },
                Watermark { cluster_id: id(8), predecessors: vec!["old".into()], ..watermark("a", 20, &[]) },
                Watermark { cluster_id: rolled_back, ..watermark("old", 40, &[]) },
            ]
            .map(|last| {
                let path = folder.path().join(last.cluster_id.to_string());
                std::fs::write(&path, last.to_line()).unwrap();
                FoundLog { place: Place::Local(path.clone()), path, node: "eu-1".into(), last: Some(last) }
            });
            let backup =
                BackupOrigin { cluster: "old", cluster_id: rolled_back, made_at: WallTime::from_ms(30) };
            let found = LogSelection::find(&logs, &Rollbacks::from_iter([id(1), id(8), rolled_back]), backup)
                .unwrap();
            assert_eq!(Vec::from_iter(found.selected.iter().map(|log| &log.path)), [&logs[2].path]);
        }
    }
}

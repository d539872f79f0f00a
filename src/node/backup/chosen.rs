//! A backup that is about to be read, with the erasure logs of its sources.

use std::{
    fs::{self, File},
    io::Read as _,
    path::Path,
};

use playmark_core::membership::ClusterId;
use playmark_rocks::{RocksOptions, RocksStore};
use playmark_util::clock::Clock;

use super::{
    catalog::{Catalog, FoundBackup},
    choice::Choice,
    files::{STORE, copy_synced, file_error, hash_file},
    log_format::{LogLine, LoggedErasure, visit_lines},
    log_selection::{BackupOrigin, LogSelection},
    manifest::Manifest,
    place::{Place, Source},
    refusal::RestoreRefusal,
};
use crate::{identity, lifecycle::cluster_name};

/// How far another machine's clock may be ahead of this one's.
pub(super) const AHEAD_MS_MAX: u64 = 60_000;

/// A backup that was named or chosen.
#[derive(Debug)]
pub struct ChosenBackup {
    /// The backup's description.
    pub manifest: Manifest,
    /// The ID that its cluster had last. It differs from the manifest's if a rollback has followed.
    pub cluster_id: ClusterId,
    /// Another node's backup that is later.
    pub later: Option<Manifest>,
    place: Place,
    pub(super) catalog: Catalog,
}

impl ChosenBackup {
    /// Chooses a backup, and downloads the logs into the folder `work`. A single backup is taken as it is, unless the
    /// choice has a time.
    ///
    /// # Errors
    /// [`RestoreRefusal`], or a source cannot be read.
    pub fn find(sources: &[Source], choice: &Choice, work: &Path) -> anyhow::Result<Self> {
        let mut catalog = Catalog::read(sources, choice.cluster.as_deref(), work)?;
        if let ([source], [FoundBackup { place, manifest, .. }], None) =
            (sources, &*catalog.backups, choice.before)
            && source.is_one_backup()
        {
            return Self::new(place.clone(), manifest.cluster_id, None, catalog);
        }
        let latest = Clock::wall().plus_ms(AHEAD_MS_MAX);
        let candidates = catalog.choose(choice, latest)?;
        let ahead =
            catalog.backups.iter().filter(|it| it.manifest.made_at() >= latest && choice.before.is_none());
        let mut skipped = Vec::from_iter(ahead.map(|it| format!("{}: it is dated in the future", it.place)));
        for backup @ FoundBackup { place, manifest, .. } in &candidates.backups {
            if let Some(file) = backup.find_missing_file().map_err(|error| place.error(error))? {
                skipped.push(format!("{place}: {file} is missing or incomplete"));
                continue;
            }
            let others = candidates.backups.iter().map(|other| &other.manifest);
            let later =
                others.filter(|other| other.node != manifest.node && other.made_at_ms > manifest.made_at_ms);
            let later = later.max_by_key(|other| other.made_at_ms).cloned();
            let (place, cluster_id) = (place.clone(), candidates.cluster_id);
            catalog.skipped.extend(skipped);
            return Self::new(place, cluster_id, later, catalog);
        }
        Err(anyhow::Error::from(RestoreRefusal::NoBackup).context(skipped.join("\n")))
    }

    fn new(
        place: Place,
        cluster_id: ClusterId,
        later: Option<Manifest>,
        catalog: Catalog,
    ) -> anyhow::Result<Self> {
        let manifest = Manifest::read(&place).map_err(|error| place.error(error))?;
        Ok(Self { manifest, cluster_id, later, place, catalog })
    }

    /// The backup's path or URL.
    pub fn location(&self) -> String {
        self.place.to_string()
    }

    /// Why other backups could not be used.
    pub fn skipped(&self) -> &[String] {
        &self.catalog.skipped
    }

    /// Visits the logged erasures of the backup's service. Returns whether the logs reach beyond the backup.
    ///
    /// # Errors
    /// A log cannot be read, or has an invalid line.
    pub fn visit_logged_erasures(&self, mut visit: impl FnMut(LoggedErasure)) -> anyhow::Result<bool> {
        let logs = self.select_logs()?;
        for selected in logs.selected.iter().filter(|log| !log.is_of_other_cluster) {
            let visited = visit_lines(&selected.path, |line| {
                if let LogLine::Erasure(erasure) = line
                    && erasure.dot.version.wall() >= selected.applies_from
                {
                    visit(erasure);
                }
                Ok(())
            });
            visited.map_err(|error| selected.place.error(error))?;
        }
        Ok(logs.complete_up_to.is_ok_and(|end| end >= self.manifest.made_at()))
    }

    pub(super) fn select_logs(&self) -> anyhow::Result<LogSelection> {
        let Self { manifest, cluster_id, catalog, .. } = self;
        let origin =
            BackupOrigin { cluster: &manifest.cluster, cluster_id: *cluster_id, made_at: manifest.made_at() };
        LogSelection::find(&catalog.logs, &catalog.rollbacks(), origin)
    }

    /// Copies the store into the new directory `copy`, verifies it and opens it. It includes everything that was
    /// erased since. `on_progress` receives the total and the finished number of bytes.
    ///
    /// # Errors
    /// A file cannot be used or is damaged, or the manifest contradicts the store.
    pub fn open_copy(
        &self,
        copy: &Path,
        mut on_progress: impl FnMut(u64, u64),
    ) -> anyhow::Result<RocksStore> {
        let Self { manifest, place, .. } = self;
        fs::create_dir(copy).map_err(file_error(copy))?;
        let bytes = manifest.files.iter().fold(0, |sum: u64, entry| sum.saturating_add(entry.bytes));
        let mut done = 0;
        for entry in &manifest.files {
            let source = place.join(STORE).join(&entry.name);
            let target = copy.join(&entry.name);
            // One byte more than expected is enough to fail the checksum.
            let original = source.open().map_err(|error| source.error(error))?;
            copy_synced(original.take(entry.bytes.saturating_add(1)), &target)?;
            if File::open(&target).and_then(hash_file).map_err(file_error(&target))? != entry.sha256 {
                return Err(source.error("checksum mismatch: the backup is damaged: name another copy with --from, or move it away"));
            }
            done += entry.bytes;
            on_progress(bytes, done);
        }
        let store = RocksStore::open(copy, RocksOptions::default())?;
        // The manifest decides which logs apply, so a wrong one could undo erasures or apply another cluster's.
        let id = identity::read_cluster(&store)?.id;
        let name = cluster_name::read(copy)?.unwrap_or_else(|| manifest.cluster.clone());
        if id != manifest.cluster_id || name != manifest.cluster {
            return Err(place.error(format!(
                "the manifest contradicts the store, which is from cluster {name} with ID {id}: use an unedited backup"
            )));
        }
        Ok(store)
    }
}

//! Creates one backup.
//!
//! ```text
//! DATA/store.checkpoint/…         hard links to the store's files, until they are moved or copied to
//! NAME.partial/store/…            with the token secret, if the node has generated it
//! NAME.partial/manifest.json      the node that it is from, and the checksum of each file
//! NAME/                           the same, once it is complete
//! ```
//!
//! RocksDB cannot close a store during a checkpoint. So the checkpoint goes to the store's own disk first, and a
//! hanging `backup.dir` never keeps a failed store from being reopened.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use playmark_core::{
    crdt::{Now, ReplicaId},
    membership::ClusterId,
    store::{CachedReader, Read},
};
use playmark_rocks::RocksReader;
use playmark_transport::{NodeName, certs};
use playmark_util::durable;
use tokio::task::JoinHandle;

use super::{
    erasure_log::Watermarking,
    files::{STORE, copy_synced, file_error, hash_file, list_directory, move_or_copy},
    manifest::{FORMAT, MANIFEST, Manifest, ManifestEntry},
    paced_file::PacedFile,
    retention::{BackupOptions, NodeBackups},
    source::BackupSource,
};
use crate::{identity, jobs::pacer::Pacer, lifecycle::cluster_name};

/// A running or finished backup.
#[derive(Debug)]
pub struct Backup {
    /// Name of its directory.
    pub name: String,
    /// Path of its directory, which exists once the backup is complete.
    pub path: PathBuf,
    /// The manifest, without its list of files.
    manifest: Manifest,
    pub(super) made_at: Now,
    options: BackupOptions,
    bytes: AtomicU64,
    done: AtomicU64,
    result: Mutex<Option<Result<(), String>>>,
}

impl Backup {
    /// Names a backup of a node. [`Backup::create`] creates it.
    pub(super) fn new(
        options: &BackupOptions,
        node: &NodeName,
        cluster_id: ClusterId,
        replica: ReplicaId,
        now: Now,
    ) -> Self {
        let name = format!("{}-{}", node.name(), now.wall.as_ms());
        let manifest = Manifest {
            format: FORMAT,
            version: playmark_util::VERSION.to_owned(),
            node: node.name().to_owned(),
            region: node.region().to_string(),
            cluster: node.cluster().to_owned(),
            cluster_id,
            replica: replica.to_string(),
            made_at_ms: now.wall.as_ms(),
            files: Vec::new(),
        };
        let path = options.dir.join(&name);
        let bytes = AtomicU64::new(0);
        let done = AtomicU64::new(0);
        Self {
            name,
            path,
            manifest,
            made_at: now,
            options: options.clone(),
            bytes,
            done,
            result: Mutex::default(),
        }
    }

    /// Total number of bytes, and how many of them have a checksum.
    pub fn progress(&self) -> (u64, u64) {
        (self.bytes.load(Relaxed), self.done.load(Relaxed))
    }

    /// The result; `None` while the backup is running.
    pub fn result(&self) -> Option<Result<(), String>> {
        self.result.lock().clone()
    }

    /// Waits for the thread that creates the backup, and records its result even if it panics. No other backup starts
    /// until then.
    pub(super) async fn finish(&self, creating: JoinHandle<anyhow::Result<()>>) {
        let made = creating.await.unwrap_or_else(|panic| Err(panic.into()));
        *self.result.lock() = Some(made.map_err(|error| format!("{error:#}")));
    }

    /// Creates the backup. With a schedule, removes old ones. Removes its files if it fails.
    pub(super) fn create(
        &self,
        reader: &Weak<CachedReader<RocksReader>>,
        source: &BackupSource,
        pacer: &Pacer,
    ) -> anyhow::Result<()> {
        let partial = self.path.with_added_extension("partial");
        // Remove interrupted backups first, because they may have filled the disk.
        source.remove_checkpoint();
        if let Err(error) = self.list_all().and_then(NodeBackups::remove_partial) {
            tracing::warn!(%error, "cannot remove interrupted backups");
        }
        let made = self.write(&partial, reader, source, pacer);
        source.remove_checkpoint();
        if made.is_err() {
            // If this fails, the next backup removes it.
            let _ = fs::remove_dir_all(&partial);
        } else if self.options.interval.is_some()
            && let Err(error) =
                self.list_all().and_then(|all| all.remove_old(self.options.keep, self.manifest.made_at_ms))
        {
            tracing::warn!(%error, "cannot remove old backups");
        }
        made
    }

    fn list_all(&self) -> io::Result<NodeBackups> {
        let Manifest { node, cluster, cluster_id, .. } = &self.manifest;
        NodeBackups::list(&self.options.dir, node, cluster, *cluster_id)
    }

    fn write(
        &self,
        partial: &Path,
        reader: &Weak<CachedReader<RocksReader>>,
        source: &BackupSource,
        pacer: &Pacer,
    ) -> anyhow::Result<()> {
        fs::create_dir_all(partial).map_err(file_error(partial))?;
        let open = reader.upgrade().context("the store was closed")?;
        let cluster_id = identity::read_cluster(&*open)?.id;
        open.tables().checkpoint(&source.checkpoint)?;
        // A restore refuses a manifest that contradicts its store.
        ensure!(
            identity::read_cluster(&*open)?.id == cluster_id,
            "the node has just joined a cluster: try again"
        );
        let vector = open.vector()?;
        drop(open);
        cluster_name::name_copy(&source.checkpoint, &self.manifest.cluster)?;
        if let Some(secret) = &self.options.secret {
            let original = File::open(secret).map_err(file_error(secret))?;
            copy_synced(original, &source.checkpoint.join(certs::SECRET))?;
        }
        if let Some(log) = &source.erasure_log {
            // A restore requires a log that is at least as new as the backup.
            log.update(reader, &vector, Watermarking::Always(self.made_at)).context("erasure log")?;
        }
        let store = partial.join(STORE);
        move_or_copy(&source.checkpoint, &store, pacer)?;
        let mut files = Vec::new();
        for path in list_directory(&store)? {
            let bytes = path.metadata().map_err(file_error(&path))?.len();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            files.push(ManifestEntry { name, bytes, sha256: String::new() });
        }
        self.bytes.store(files.iter().map(|entry| entry.bytes).sum(), Relaxed);
        for ManifestEntry { name, bytes, sha256 } in &mut files {
            let path = store.join(name);
            *sha256 = PacedFile::open(&path, pacer).and_then(hash_file).map_err(file_error(&path))?;
            self.done.fetch_add(*bytes, Relaxed);
        }
        let manifest = Manifest { cluster_id, files, ..self.manifest.clone() };
        let path = partial.join(MANIFEST);
        let text = serde_json::to_vec_pretty(&manifest).expect("a manifest can be encoded as JSON");
        durable::replace(&path, &text).map_err(file_error(&path))?;
        durable::rename(partial, &self.path).map_err(file_error(&self.path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn backup_that_panics_has_failed() {
        let options = BackupOptions::default();
        let node = NodeName::new("eu-1", "eu".parse().unwrap(), "demo").unwrap();
        let backup =
            Backup::new(&options, &node, ClusterId::default(), ReplicaId::from_random(1), Now::at_ms(0));
        backup.finish(tokio::task::spawn_blocking(|| panic!("a bug"))).await;
        assert!(backup.result().is_some_and(|result| result.is_err_and(|error| error.contains("a bug"))));
    }
}

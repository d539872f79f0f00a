//! What a node keeps for its backups, besides the store.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use playmark_util::clock::Clock;

use super::erasure_log::ErasureLog;
use crate::{Options, jobs::pacer::Pacer};

/// The files from which a node makes a backup.
#[derive(Clone, Debug)]
pub(crate) struct BackupSource {
    pub(super) store: PathBuf,
    /// Where a backup links the store's files before it moves them to `backup.dir`.
    pub(super) checkpoint: PathBuf,
    /// `None` without a directory for backups.
    pub(crate) erasure_log: Option<Arc<ErasureLog>>,
}

impl BackupSource {
    pub(crate) fn new(options: &Options, clock: Clock, pacer: &Arc<Pacer>) -> Self {
        let Options { name, store, erasures, .. } = options;
        let open_log =
            |dir: &Path| ErasureLog::new(dir, name.name(), name.cluster(), clock, Arc::clone(pacer));
        Self {
            store: store.clone(),
            checkpoint: store.with_extension("checkpoint"),
            erasure_log: erasures.as_deref().map(open_log).map(Arc::new),
        }
    }

    /// Removes a checkpoint that was copied or interrupted. No purge reaches the erased data in it.
    pub(crate) fn remove_checkpoint(&self) {
        // RocksDB builds a checkpoint under the second name.
        for directory in [&self.checkpoint, &self.checkpoint.with_added_extension("tmp")] {
            if let Err(error) = fs::remove_dir_all(directory)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(%error, directory = %directory.display(), "cannot remove backup checkpoint");
            }
        }
    }
}

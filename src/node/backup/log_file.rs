//! Finds the file of a node's erasure log, and records how far it is complete.
//!
//! ```text
//! backup.dir/NAME.ID.erasures         erasures and watermarks, one per line; synced
//! backup.dir/NAME.ID.erasures.upto    the version vector up to which the log is complete, and its length
//! ```
//!
//! `ID` is random and lasts as long as the file. Without it, a cluster rebuilt under the same names
//! after losing every disk would upload an empty log over the only copy of the old one.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use playmark_core::{
    crdt::{Monotonic, VersionVector, decode, encode},
    membership::ClusterId,
};
use serde::{Deserialize, Serialize};

use super::log_format::{ERASURES_EXTENSION, LogLine, Watermark, visit_lines};

/// Format version of a saved [`Progress`].
const PROGRESS_FORMAT: u8 = 2;

/// The file that holds one cluster's log.
#[derive(Debug)]
pub(super) struct LogFile {
    pub(super) path: PathBuf,
    pub(super) cluster_id: ClusterId,
    /// When this process last added a watermark.
    pub(super) watermarked_at: Option<Monotonic>,
    /// The size when the file was found, built from scratch or compacted.
    pub(super) base_bytes: u64,
    /// Drawn again whenever the file is not just appended to.
    pub(super) generation: u64,
    /// False while the file is built from scratch. Until then, it must not replace an uploaded copy.
    pub(super) has_watermark: bool,
}

/// How far a log is complete.
#[derive(Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) up_to: VersionVector,
    /// The log's length at that point.
    pub(super) bytes: u64,
}

impl LogFile {
    /// Reuses the node's existing file for a cluster, or picks a name for a new one.
    pub(super) fn find(directory: &Path, node: &str, cluster: &str, cluster_id: ClusterId) -> Self {
        let new_name = format!("{node}.{:016x}.{ERASURES_EXTENSION}", rand::random::<u64>());
        let found = find_log(directory, node, cluster, cluster_id);
        let has_watermark = found.is_some();
        let path = found.unwrap_or(directory.join(new_name));
        Self {
            base_bytes: file_bytes(&path),
            path,
            cluster_id,
            watermarked_at: None,
            generation: rand::random(),
            has_watermark,
        }
    }

    /// Returns the saved progress, unless the log has lost lines since: an operator may have moved it away,
    /// emptied it or cut it.
    pub(super) fn load_progress(&mut self) -> io::Result<Progress> {
        let saved = fs::read(self.progress_path()).unwrap_or_default();
        let progress: Progress = decode(PROGRESS_FORMAT, &saved).unwrap_or_default();
        if progress.bytes <= file_bytes(&self.path) {
            return Ok(progress);
        }
        // The log may grow beyond its old length before it is complete again.
        fs::remove_file(self.progress_path())?;
        self.watermarked_at = None;
        self.generation = rand::random();
        self.has_watermark = false;
        Ok(Progress::default())
    }

    pub(super) fn save_progress(&self, progress: &Progress) -> io::Result<()> {
        let target = self.progress_path();
        let unfinished = target.with_extension("new");
        fs::write(&unfinished, encode(PROGRESS_FORMAT, progress))?;
        fs::rename(unfinished, target)
    }

    fn progress_path(&self) -> PathBuf {
        self.path.with_added_extension("upto")
    }
}

/// The size of a file, or 0 if it is missing.
pub(super) fn file_bytes(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.len())
}

/// Returns a node's most recently written log of a cluster.
fn find_log(directory: &Path, node: &str, cluster: &str, cluster_id: ClusterId) -> Option<PathBuf> {
    let own = list_logs(directory, node, cluster).filter(|(_, id)| *id == cluster_id).map(|(path, _)| path);
    own.max_by_key(|path| path.metadata().and_then(|it| it.modified()).ok())
}

/// Lists a node's logs with their cluster IDs. Nodes in two cells can share a name and directory.
pub(super) fn list_logs(
    directory: &Path,
    node: &str,
    cluster: &str,
) -> impl Iterator<Item = (PathBuf, ClusterId)> {
    let prefix = format!("{node}.");
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let files = entries.filter(move |entry| entry.file_name().to_string_lossy().starts_with(&prefix));
    let logs = files
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|it| it == ERASURES_EXTENSION));
    logs.filter_map(move |path| {
        // A log without watermarks could be anyone's. Ignoring it is safe: a new log starts from scratch.
        let last = read_last_watermark(&path).filter(|last| last.cluster == cluster)?;
        Some((path, last.cluster_id))
    })
}

pub(super) fn read_last_watermark(log: &Path) -> Option<Watermark> {
    let mut last = None;
    // If a line is invalid, go by the watermarks before it.
    let _ = visit_lines(log, |line| {
        if let LogLine::Watermark(watermark) = line {
            last = Some(watermark);
        }
        Ok(())
    });
    last
}

#[cfg(test)]
mod tests {
    use playmark_core::crdt::{Origin, Version};

    use super::*;

    #[test]
    fn progress_keeps_its_encoding() {
        let up_to = [(Origin::from_random(1), Version::from_u64(258))].into_iter().collect();
        let progress = Progress { up_to, bytes: 7 };
        let golden = b"\x02\x92\x81\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\xcd\x01\x02\x07";
        assert_eq!(encode(PROGRESS_FORMAT, &progress), golden);
        assert_eq!(decode(PROGRESS_FORMAT, golden), Ok(progress));
    }
}

//! Tells a new standalone node from one that has lost its data, by what it has left in `backup.dir`.

use std::{path::Path, sync::mpsc, thread, time::Duration};

use playmark_core::membership::ClusterId;
use playmark_transport::NodeName;

use super::{log_file::list_logs, retention::NodeBackups};

/// Maximum time for the search. A new node's directory is empty, so a longer one has found something or hangs.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a directory may hold a backup or an erasure log that this node has made of another store.
pub(crate) fn has_files_of_earlier_store(directory: &Path, node: &NodeName, current: ClusterId) -> bool {
    let (sender, result) = mpsc::sync_channel(1);
    let directory = directory.to_owned();
    let node = node.clone();
    // The volume may hang, and must not take the node's start with it.
    let _ = thread::Builder::new().name("backup_search".into()).spawn(move || {
        let backups = NodeBackups::list(&directory, node.name(), node.cluster(), current);
        let has_backup = backups.is_ok_and(|backups| !backups.foreign.is_empty());
        sender.send(
            has_backup || list_logs(&directory, node.name(), node.cluster()).any(|(_, id)| id != current),
        )
    });
    result.recv_timeout(SEARCH_TIMEOUT).unwrap_or(true)
}

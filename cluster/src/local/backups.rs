//! Backups of single nodes, with the commands that operators use, and snapshots of their directories.

use std::{fs, io, path::Path};

use anyhow::{Context, Result, ensure};

use super::{LocalCluster, node::Node, run_playmark};
use crate::topology::NodeName;

impl LocalCluster {
    /// Makes a backup of a running node, and deletes its earlier one.
    pub async fn back_up(&self, name: &str) -> Result<()> {
        let node = self.find_single_node(name)?;
        let earlier = last_backup(&node)?;
        let admin = node.spec().admin.to_string();
        run_playmark(&self.binary, &["backup", "--admin", &admin]).await?;
        earlier.map_or(Ok(()), |earlier| fs::remove_dir_all(&earlier).context(earlier))
    }

    /// Purges a running node. Returns the number of index entries that the purge has read.
    pub async fn purge(&self, name: &NodeName) -> Result<u64> {
        let node = self.node(name).context("the node was removed")?;
        run_playmark(&self.binary, &["purge", "--admin", &node.spec().admin.to_string()]).await?;
        let log = node.log_tail();
        let (_, rest) =
            log.rsplit_once("index_entries=").with_context(|| format!("no purge in the log: {log}"))?;
        Ok(rest.split_whitespace().next().unwrap_or_default().parse()?)
    }

    /// Returns whether a node has a backup.
    pub fn has_backup(&self, name: &str) -> Result<bool> {
        Ok(last_backup(&*self.find_single_node(name)?)?.is_some())
    }

    /// Kills a node, replaces its data with that of its last backup, and deletes the backup. Does not
    /// start the node.
    pub async fn restore(&self, name: &str) -> Result<()> {
        let node = self.find_single_node(name)?;
        let backup = last_backup(&node)?.with_context(|| format!("{name} has no backup"))?;
        node.kill().await;
        node.wipe()?;
        self.install_node(node.spec(), &self.replication_addresses())?;
        let data_dir = node.data_dir();
        let data = data_dir.to_str().context("the state directory's path is not UTF-8")?;
        // If the node's clock was set back, its erasure log looks older than the backup. Its peers have all erasures.
        run_playmark(
            &self.binary,
            &["restore", "--allow-missing-logs", "--from", &backup, "--data-dir", data],
        )
        .await?;
        fs::remove_dir_all(&backup).context(backup)
    }

    /// Shuts a node down, and copies its data directory, as a snapshot of its volume does. Does not start
    /// the node.
    pub async fn take_snapshot(&self, name: &str) -> Result<()> {
        let node = self.find_single_node(name)?;
        node.shut_down().await;
        let snapshot = node.snapshot_dir();
        if snapshot.exists() {
            fs::remove_dir_all(&snapshot)?;
        }
        copy_directory(&node.data_dir(), &snapshot).with_context(|| snapshot.display().to_string())
    }

    /// Returns whether a node has a snapshot.
    pub fn has_snapshot(&self, name: &str) -> Result<bool> {
        Ok(self.find_single_node(name)?.snapshot_dir().exists())
    }

    /// Kills a node, and puts its snapshot in the place of its data. Does not start the node.
    pub async fn roll_back(&self, name: &str) -> Result<()> {
        ensure!(self.has_snapshot(name)?, "{name} has no snapshot");
        let node = self.find_single_node(name)?;
        node.kill().await;
        node.wipe()?;
        Ok(fs::rename(node.snapshot_dir(), node.data_dir())?)
    }
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}

/// Path of a node's latest complete backup.
fn last_backup(node: &Node) -> Result<Option<String>> {
    let dir = node.spec().backup_dir();
    let mut backups = Vec::new();
    for entry in fs::read_dir(&dir).with_context(|| dir.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() && !is_partial(&path) {
            backups.push(path.to_str().context("the state directory's path is not UTF-8")?.to_owned());
        }
    }
    // Their names end in the time.
    Ok(backups.into_iter().max())
}

fn is_partial(backup: &Path) -> bool {
    backup.to_string_lossy().ends_with("partial")
}

//! The directory of a local cluster.

use std::{
    env, fs, io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{self, Path, PathBuf},
    process, thread,
};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::geteuid;

/// Folders that a cluster creates. Only these are deleted from an earlier cluster's directory.
const CONTENTS: [&str; 3] = ["nodes", "certs", "regions"];

/// A directory that only this user can access.
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    cleanup: Cleanup,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cleanup {
    OnNextStart,
    OnDrop,
}

impl StateDir {
    /// Creates a temporary directory. It is removed on drop, unless a test fails.
    pub fn temporary() -> Result<Self> {
        let number: u32 = rand::random();
        let path = env::temp_dir().join(format!("playmark-cluster-{}-{number:08x}", process::id()));
        fs::DirBuilder::new().mode(0o700).create(&path).with_context(|| path.display().to_string())?;
        Ok(Self { path, cleanup: Cleanup::OnDrop })
    }

    /// Opens or creates the directory of this user's running cluster.
    ///
    /// Logs and data remain after the cluster ends, until the next start.
    pub fn open(path: PathBuf) -> Result<Self> {
        // Nodes have other working directories.
        let path = path::absolute(path)?;
        create_private_dir(&path).with_context(|| path.display().to_string())?;
        Ok(Self { path, cleanup: Cleanup::OnNextStart })
    }

    /// Deletes the data and the certificates of an earlier cluster.
    pub fn delete_earlier_cluster(&self) -> Result<()> {
        for name in CONTENTS {
            let folder = self.path.join(name);
            match fs::remove_dir_all(&folder) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    bail!("{}: {error}", folder.display())
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for StateDir {
    fn drop(&mut self) {
        if self.cleanup == Cleanup::OnNextStart {
            return;
        }
        if thread::panicking() {
            eprintln!("configurations, data and logs are kept in {}", self.path.display());
            return;
        }
        // If this fails, the system cleans up its temporary directory later.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Creates the directory, or checks that it belongs to this user. Others can guess a name in
/// `/tmp`.
fn create_private_dir(path: &Path) -> Result<()> {
    match fs::DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        result => return Ok(result?),
    }
    let metadata = fs::symlink_metadata(path)?;
    ensure!(metadata.is_dir(), "is not a directory");
    ensure!(
        metadata.uid() == geteuid().as_raw(),
        "belongs to another user: choose another directory with PLAYMARK_CLUSTER_DIR"
    );
    ensure!(
        metadata.mode() & 0o777 == 0o700,
        "is accessible to other users: set its mode to 700, or choose another directory with PLAYMARK_CLUSTER_DIR"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn deletes_only_what_a_cluster_created() {
        let parent = StateDir::temporary().unwrap();
        let path = parent.path().join("cluster");
        StateDir::open(path.clone()).unwrap();
        fs::create_dir_all(path.join("nodes/eu-1")).unwrap();
        fs::write(path.join("notes"), "keep me").unwrap();
        let dir = StateDir::open(path.clone()).unwrap();
        assert!(path.join("nodes/eu-1").exists());
        dir.delete_earlier_cluster().unwrap();
        assert!(!path.join("nodes").exists());
        assert!(path.join("notes").exists());
    }

    #[test]
    fn rejects_a_directory_that_others_can_read() {
        let parent = StateDir::temporary().unwrap();
        let path = parent.path().join("cluster");
        fs::create_dir(&path).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let error = StateDir::open(path).expect_err("it is open");
        assert!(format!("{error:#}").contains("accessible to other users"));
    }
}

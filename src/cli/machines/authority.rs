//! The folder with the secrets of a cluster, which stays with its operator.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, anyhow};
use playmark::config::OPERATOR_KEY;
use playmark_http::auth::Scope;
use playmark_transport::certs;
use playmark_util::{clock::Clock, durable};

use crate::{Failure, certs::to_failure, keys::CreatedKey, output::print_line};

/// Name of the folder, beside those of the machines.
pub(super) const FOLDER: &str = "authority";

/// A folder with the files of `playmark certs ca`, `keys.toml`, `admin.key`, `operator.key` and `prometheus.key`.
pub(super) struct Authority {
    pub(super) path: PathBuf,
}

impl Authority {
    /// Opens the folder, and creates the CA and the keys if it lacks them.
    pub(super) fn open(path: &Path, cluster: &str) -> Result<Self, Failure> {
        create_private_folder(path)?;
        if !path.join("ca.crt").exists() {
            certs::make_ca(cluster, path, Clock::wall()).map_err(to_failure)?;
            // In another directory, an operator gets a second CA by mistake.
            print_line(format_args!(
                "{}: created a new CA. If the cluster is already running, use its `{FOLDER}` folder instead",
                path.display()
            ))?;
        }
        let owner = certs::read_cluster_name(path).map_err(to_failure)?;
        if owner != cluster {
            return Err(Failure::Usage(anyhow!(
                "cluster: {} belongs to another cluster, {owner}. To add cells to it, list them as \
                 [[cells]] in its description",
                path.display()
            )));
        }
        // Create the key file only once, because the operator may add and revoke keys in this file.
        let keys_file = path.join("keys.toml");
        if !keys_file.exists() {
            let mut entries = String::new();
            for (file, key) in [
                // For the workstation, where support inspects, corrects and erases profiles.
                (
                    "admin.key",
                    CreatedKey::new("admin", &[Scope::Admin, Scope::Read, Scope::Write], &["*".to_owned()]),
                ),
                // For commands on the machines.
                (OPERATOR_KEY, CreatedKey::new("operator", &[Scope::Admin], &[])),
                ("prometheus.key", CreatedKey::new("prometheus", &[Scope::Metrics], &[])),
            ] {
                key.save(&path.join(file)).map_err(Failure::Usage)?;
                entries += &key.entry;
            }
            durable::replace(&keys_file, entries.as_bytes())
                .with_context(|| keys_file.display().to_string())?;
        }
        Ok(Self { path: path.to_owned() })
    }
}

/// Creates a folder that only its owner can enter, unless it exists.
pub(super) fn create_private_folder(path: &Path) -> anyhow::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).with_context(|| path.display().to_string())
}

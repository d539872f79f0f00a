//! The section `backup`, for the node and for the commands that read its backups.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use playmark_node::{BackupOptions, BucketOptions};

use super::{ConfigError, DEFAULT_DATA_DIR, INSTALLED_CONFIG, identity, read_some_keys, reader::Reader};

/// Default of `backup.keep`: a week of daily backups.
const BACKUPS_KEPT: usize = 7;

/// Default of `backup.interval_h` with a bucket, or in `backup.default_dir`.
const DEFAULT_INTERVAL_H: u64 = 24;

/// Maximum value of `backup.interval_h`: a year.
const INTERVAL_H_MAX: u64 = 8_760;

/// The working directory of a node that runs with [`INSTALLED_CONFIG`].
const INSTALLED_HOME: &str = "/var/lib/playmark";

/// What a restore needs to know about the node on its machine.
#[derive(Clone, Default, Debug)]
pub struct RestoreSettings {
    /// The node's name, if that is configured.
    pub node: Option<String>,
    /// The cluster's name, if that is configured.
    pub cluster: Option<String>,
    /// Whether a configuration file gives it no peers.
    pub is_standalone: bool,
    /// `data_dir`.
    pub data_dir: PathBuf,
    /// `backup.dir`.
    pub backup_dir: Option<PathBuf>,
    /// `backup.bucket`.
    pub bucket: Option<BucketOptions>,
    /// `backup.credentials_file`, which also serves for another bucket.
    pub credentials_file: Option<PathBuf>,
}

impl RestoreSettings {
    /// Reads the file, if there is one, and the environment.
    ///
    /// # Errors
    /// Only for the keys that it needs.
    pub fn read(file: Option<&Path>) -> Result<Self, ConfigError> {
        read_some_keys(file, |reader| Self::from_keys(reader, file))
    }

    fn from_keys(reader: &mut Reader<'_>, file: Option<&Path>) -> Self {
        let home = Path::new(if file == Some(Path::new(INSTALLED_CONFIG)) { INSTALLED_HOME } else { "" });
        let has_replication = reader.value("replication").is_some();
        let paths = if has_replication { identity::read_paths(reader) } else { None };
        let name = identity::read_name(reader, paths.as_ref());
        let is_named = |key| has_replication || reader.value(key).is_some();
        let node = name.as_ref().filter(|_| is_named("name")).map(|name| name.name().to_owned());
        let cluster = name.as_ref().filter(|_| is_named("cluster")).map(|name| name.cluster().to_owned());
        let data_dir = home.join(reader.string_or("data_dir", DEFAULT_DATA_DIR));
        let credentials_file = reader.string("backup.credentials_file").map(|file| home.join(file));
        let bucket = read_bucket(reader, credentials_file.clone());
        let backup_dir = read_dir(reader, home, &data_dir);
        let is_standalone = file.is_some() && !has_replication;
        Self { node, cluster, is_standalone, data_dir, backup_dir, bucket, credentials_file }
    }
}

/// `secret` is the token secret, if the node generates it.
pub(super) fn read(
    reader: &mut Reader<'_>,
    data_dir: &Path,
    secret: Option<PathBuf>,
) -> Option<BackupOptions> {
    let credentials_file = reader.file("backup.credentials_file");
    let bucket = read_bucket(reader, credentials_file);
    if let Some(bucket) = &bucket {
        reader.check("backup.credentials_file", bucket.check().map_err(|error| format!("{error:#}")));
    }
    let interval_h = reader.integer("backup.interval_h", 1..=INTERVAL_H_MAX);
    let keep = reader.integer("backup.keep", 1..=10_000).unwrap_or(BACKUPS_KEPT);
    let default_dir = read_default_dir(reader);
    let dir = read_dir(reader, Path::new(""), data_dir);
    let is_automatic = bucket.is_some() || dir.is_some() && dir == default_dir;
    if !is_automatic {
        reader.warn_without("backup.keep", "backup.interval_h");
    }
    if dir.is_none() && interval_h.is_some() {
        reader.add_problem("backup.interval_h", "requires backup.dir");
    }
    let interval = interval_h.or(is_automatic.then_some(DEFAULT_INTERVAL_H)).map(Duration::from_hours);
    Some(BackupOptions { dir: dir?, default_dir, interval, keep, bucket, secret })
}

fn read_bucket(reader: &mut Reader<'_>, credentials_file: Option<PathBuf>) -> Option<BucketOptions> {
    reader.warn_without("backup.credentials_file", "backup.bucket");
    let url = reader.string("backup.bucket")?;
    Some(BucketOptions { url: reader.parse("backup.bucket", &url)?, credentials_file })
}

fn read_default_dir(reader: &mut Reader<'_>) -> Option<PathBuf> {
    reader.string("backup.default_dir").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// Relative paths start in `home`.
fn read_dir(reader: &mut Reader<'_>, home: &Path, data_dir: &Path) -> Option<PathBuf> {
    let Some(dir) = reader.string("backup.dir") else {
        // A new node creates the folder before its store. So an upgrade starts no schedule.
        let default = read_default_dir(reader).map(|dir| home.join(dir));
        let default = default.filter(|dir| dir.exists() || !data_dir.join("store").exists());
        return default.or(reader.value("backup.bucket").map(|_| data_dir.join("backups")));
    };
    if Path::new(&dir).starts_with(data_dir.join("store")) {
        reader.add_problem(
            "backup.dir",
            "is inside the store and would be replaced along with it: choose another directory",
        );
    }
    // The node would create a local folder named `s3:`.
    if dir.split('/').next().is_some_and(|first| first.contains(':')) {
        reader.add_problem("backup.dir", "must be a local directory: a URL belongs in backup.bucket");
    }
    Some(home.join(dir))
}

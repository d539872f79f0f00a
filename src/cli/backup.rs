//! `playmark backup`, and what the commands that read backups share.

use std::{
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use anyhow::anyhow;
use jiff::Timestamp;
use playmark::config::RestoreSettings;
use playmark_core::crdt::WallTime;
use playmark_http::admin::BackupView;
use playmark_node::{BucketOptions, BucketUrl, ChosenBackup, Manifest, Source};
use playmark_util::{clock::Clock, text::escape};

use super::{
    Failure,
    cells::{backup_note, parse_cells, read_status},
    client::{OneNode, config_or_installed},
    output::{format_duration, format_time, print_line, print_note},
    progress::{progress_bar, sleep},
};

/// Interval between progress requests.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The value of `--from`.
#[derive(Clone, Debug)]
pub(super) enum Location {
    Folder(PathBuf),
    Bucket(BucketUrl),
}

impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.contains("://") { text.parse().map(Self::Bucket) } else { Ok(Self::Folder(text.into())) }
    }
}

impl Location {
    pub(super) fn is_one_backup(&self) -> bool {
        matches!(self, Self::Folder(path) if Source::Folder(path.clone()).is_one_backup())
    }
}

/// Starts a backup on a node and waits until it is complete.
pub(super) fn create(node: &OneNode) -> Result<(), Failure> {
    let node = node.connect()?;
    // Read the status first, because a cell that is still filling during the backup may be complete
    // afterwards.
    let remark = read_status(&node).ok().and_then(|status| {
        let cells = parse_cells(&status).ok()?;
        backup_note(status["cluster"].as_str()?, &cells)
    });
    let mut backup: BackupView = node.post("/v1/admin/backups")?;
    let bar = progress_bar(backup.bytes, "bytes");
    while backup.state == "running" {
        sleep(POLL_INTERVAL);
        backup = node.get(&format!("/v1/admin/backups/{}", backup.name))?;
        bar.set_length(backup.bytes);
        bar.set_position(backup.bytes_done);
    }
    if let Some(error) = backup.error {
        return Err(anyhow!("backup failed: {error}").into());
    }
    print_line(format_args!("{}: {} bytes", backup.path, backup.bytes))?;
    if let Some(remark) = remark {
        print_note(remark);
    }
    Ok(())
}

/// Reads the configuration file that is named, or else the installed one.
pub(super) fn read_settings(config: Option<&Path>) -> Result<RestoreSettings, Failure> {
    RestoreSettings::read(config_or_installed(config)).map_err(|error| {
        Failure::Usage(anyhow!("{error}\ncannot read the node's configuration: correct it, or use sudo"))
    })
}

/// The place that is named, or else those of the node. Its own folder comes first, because that needs no download.
pub(super) fn find_sources(
    from: Option<&Location>,
    settings: &RestoreSettings,
) -> Result<Vec<Source>, Failure> {
    let RestoreSettings { backup_dir, bucket, credentials_file, .. } = settings.clone();
    let sources = match from.cloned() {
        Some(Location::Folder(path)) => vec![Source::Folder(path)],
        Some(Location::Bucket(url)) => vec![Source::Bucket(BucketOptions { url, credentials_file })],
        None => {
            let folder = backup_dir.filter(|dir| bucket.is_none() || dir.exists());
            folder.map(Source::Folder).into_iter().chain(bucket.map(Source::Bucket)).collect()
        }
    };
    if sources.is_empty() {
        return Err(Failure::Usage(anyhow!(
            "this node has neither backup.dir nor backup.bucket: add --from"
        )));
    }
    Ok(sources)
}

/// Parses a time with its zone. Machines in several regions would read any other differently.
pub(super) fn parse_time(text: &str) -> Result<WallTime, &'static str> {
    let ms = text.parse::<Timestamp>().ok().and_then(|time| u64::try_from(time.as_millisecond()).ok());
    ms.map(WallTime::from_ms).ok_or("expected a time with its zone, such as 2027-01-08T09:00Z")
}

/// Lines that name the chosen backup, and those that could not be used.
pub(super) fn describe_choice(backup: &ChosenBackup) -> Vec<String> {
    let manifest @ Manifest { node, region, cluster, .. } = &backup.manifest;
    let skipped = backup.skipped().iter().map(|reason| format!("skipped {reason}"));
    let chosen = format!(
        "using {}, a backup of {node}.{region}.{cluster} from {} ({} ago)",
        backup.location(),
        format_time(manifest.made_at()),
        format_duration(Clock::wall().ms_since(manifest.made_at()))
    );
    skipped.chain([chosen]).map(|line| escape(&line).into_owned()).collect()
}

/// Shows the progress of copying a backup, until the result is dropped.
pub(super) fn progress_of_copy() -> impl FnMut(u64, u64) {
    let bar = progress_bar(0, "bytes");
    move |bytes, done| {
        bar.set_length(bytes);
        bar.set_position(done);
    }
}

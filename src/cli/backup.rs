//! `playmark backup` and `playmark restore`.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, lchown},
    path::Path,
    time::Duration,
};

use anyhow::{Context, anyhow};
use playmark_http::admin::BackupView;
use playmark_node::{ErasuresUnknown, MissingLog, RestoreMode, RestoreOptions, Restored, restore};
use playmark_util::clock::Clock;

use super::{
    Failure,
    cells::{backup_note, parse_cells, read_status},
    client::OneNode,
    output::{print_line, print_note},
    progress::{progress_bar, sleep},
    status::format_duration,
};

/// Interval between progress requests.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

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

/// Creates a data directory from a backup.
pub(super) fn restore_data_dir(from: &Path, data: &Path, options: RestoreOptions) -> Result<(), Failure> {
    let bar = progress_bar(0, "bytes");
    let restored = restore(from, data, options, |bytes, done| {
        bar.set_length(bytes);
        bar.set_position(done);
    });
    drop(bar);
    let Restored { manifest, logs, erasures, ignored_logs, complete_up_to } = restored.map_err(|error| {
        if !error.is::<ErasuresUnknown>() {
            return Failure::Runtime(error);
        }
        Failure::Usage(anyhow!(
            "{error}\nnothing was restored: copy the latest `*.erasures` there from each node's \
             `backup.dir`, or add `--force` and repeat the missing erasures before admitting players"
        ))
    })?;
    give_to_owner_of_parent(data).with_context(|| data.display().to_string())?;
    let next = match options.mode {
        RestoreMode::JoinPeers => "start the node: it will serve requests once it has caught up with a peer",
        RestoreMode::LastCopy => {
            "start the node: it will serve the backup's data unless it finds a peer with newer data \
             within 10 s"
        }
    };
    let source = format!("{}.{}.{}", manifest.node, manifest.region, manifest.cluster);
    let age = format_duration(Clock::wall().as_ms().saturating_sub(manifest.made_at_ms));
    print_line(format_args!(
        "restored {} from a backup of {source}, created {age} ago; {next}",
        data.display()
    ))?;
    for log in ignored_logs {
        print_line(format_args!("ignored {}: it is from another cluster with the same name", log.display()))?;
    }
    match complete_up_to {
        Ok(end) => {
            let age = format_duration(Clock::wall().ms_since(end));
            print_line(format_args!(
                "erasures after the backup: applied {erasures} from {logs} log(s), complete up to {age} ago \
                 (Unix time {} ms)",
                end.as_ms()
            ))?;
        }
        Err(MissingLog { cluster }) => print_line(format_args!(
            "erasures after the backup: applied {erasures} from {logs} log(s), but cluster {cluster} has no \
             log here, so data erased there has reappeared"
        ))?,
    }
    Ok(())
}

/// Gives restored files to the owner of their parent folder if the command runs as root. Otherwise the
/// service's user could not open them.
fn give_to_owner_of_parent(data: &Path) -> io::Result<()> {
    let data = data.canonicalize()?;
    let Some(parent) = data.parent() else { return Ok(()) };
    let owner = fs::metadata(parent)?;
    let current = fs::metadata(&data)?;
    // Only root may change owners. Others restore into folders that are not theirs, such as `/tmp`.
    if current.uid() == 0 && owner.uid() != 0 {
        change_owner(&data, owner.uid(), owner.gid())?;
    }
    Ok(())
}

fn change_owner(path: &Path, user: u32, group: u32) -> io::Result<()> {
    lchown(path, Some(user), Some(group))?;
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            change_owner(&entry?.path(), user, group)?;
        }
    }
    Ok(())
}

//! `playmark restore`.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, lchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, anyhow};
use clap::Args;
use playmark::config::RestoreSettings;
use playmark_core::{crdt::WallTime, membership::ClusterId};
use playmark_node::{
    Choice, ChosenBackup, ClusterSummary, DataDir, LogTolerance, MissingLog, OldData, RestoreMode,
    RestoreOptions, RestorePlan, RestoreRefusal, Restored, Source,
};
use playmark_util::{clock::Clock, text::escape};
use tempfile::TempDir;

use super::{
    Failure,
    backup::{Location, describe_choice, find_sources, parse_time, progress_of_copy, read_settings},
    output::{format_duration, format_time, print_line},
};

/// What to do with a machine that has no backup to restore.
const COPY_PEERS: &str = "If only other machines have a backup, move this node's data directory aside, and start it \
    once they run: it then copies them";

/// Flags of `playmark restore`.
#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct RestoreFlags {
    /// A bucket's URL, a folder of backups, or one backup. Default: the node's backup.dir and backup.bucket.
    #[arg(long, value_name = "PLACE")]
    from: Option<Location>,
    /// Choose a backup from before this time, such as 2027-01-08T09:00Z. Later erasures still apply.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    before: Option<WallTime>,
    /// Serve the backup's data without waiting for a peer. Use only if no node has any data.
    #[arg(long)]
    last_copy: bool,
    /// Undo all that happened after the backup, including erasures, and give the cluster a new ID.
    ///
    /// Stop all nodes first, and use the same --before on each.
    #[arg(
        long,
        requires = "before",
        conflicts_with_all = ["join_other_cluster", "allow_stale_logs", "allow_missing_logs"]
    )]
    roll_back: bool,
    /// Say what would be restored, and change nothing. The node may be running.
    #[arg(long)]
    dry_run: bool,
    /// The cluster to restore, if several have had its name.
    #[arg(long, value_name = "ID")]
    cluster_id: Option<ClusterId>,
    /// Merge the backup into a cluster with a different ID, such as one initialised after a
    /// disaster.
    ///
    /// The backup's positions, erasures and closed accounts spread to every node, and that
    /// cluster's erasure logs apply to the backup. This cannot be undone.
    #[arg(long)]
    join_other_cluster: bool,
    /// With one backup, accept erasure logs that ended over 5 minutes ago. Data erased since then will reappear.
    #[arg(long)]
    allow_stale_logs: bool,
    /// Restore even if no erasure log covers the backup. All data erased since will reappear.
    #[arg(long)]
    allow_missing_logs: bool,
    /// Data directory to fill. Default: the node's.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The node's configuration file. Default: /etc/playmark/playmark.toml, if it exists.
    #[arg(long, env = "PLAYMARK_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Says what a restore will do, and does it.
pub(super) fn run(flags: &RestoreFlags) -> Result<(), Failure> {
    // Whoever names a backup gets just that: no old data is moved, and no player waits.
    let is_plain = !flags.roll_back && flags.from.as_ref().is_some_and(Location::is_one_backup);
    let settings = if is_plain && flags.data_dir.is_some() {
        RestoreSettings::default()
    } else {
        read_settings(flags.config.as_deref())?
    };
    let sources = find_sources(flags.from.as_ref(), &settings)?;
    let data = flags.data_dir.as_ref().unwrap_or(&settings.data_dir);
    let make_plan = |work: &Path| {
        let plan = flags.plan(&sources, &settings, is_plain, work).map_err(explain_refusal)?;
        print_line(describe_plan(&plan))?;
        Ok::<_, Failure>(plan)
    };
    if flags.dry_run {
        make_plan(TempDir::new_in(".").context("cannot download the erasure logs")?.path())?;
        return Ok(print_line("this was a dry run, so nothing was restored")?);
    }
    let target = DataDir::claim(data, if is_plain { OldData::Refuse } else { OldData::SetAside })?;
    let plan = make_plan(&target.work())?;
    let restored = plan.run(target, progress_of_copy())?;
    give_to_service(data).with_context(|| data.display().to_string())?;
    Ok(print_line(describe_result(&plan, &restored, data))?)
}

impl RestoreFlags {
    fn plan(
        &self,
        sources: &[Source],
        settings: &RestoreSettings,
        is_plain: bool,
        work: &Path,
    ) -> anyhow::Result<RestorePlan> {
        let RestoreSettings { node, cluster, .. } = settings.clone();
        let choice = Choice { node: node.clone(), cluster, cluster_id: self.cluster_id, before: self.before };
        let backup = ChosenBackup::find(sources, &choice, work)?;
        let Some(to) = self.before.filter(|_| self.roll_back) else {
            return RestorePlan::new(backup, self.options(is_plain, settings.is_standalone));
        };
        let node = node.unwrap_or(backup.manifest.node.clone());
        Ok(RestorePlan::rollback(backup, to, &node)?)
    }

    fn options(&self, is_plain: bool, is_standalone: bool) -> RestoreOptions {
        RestoreOptions {
            mode: match (is_plain, self.last_copy || is_standalone && !is_plain) {
                (_, false) => RestoreMode::JoinPeers,
                (true, true) => RestoreMode::LastCopy,
                (false, true) => RestoreMode::Held,
            },
            may_join_other_cluster: self.join_other_cluster,
            tolerance: match (self.allow_missing_logs, self.allow_stale_logs) {
                (true, _) => LogTolerance::Missing,
                (false, true) => LogTolerance::Stale,
                (false, false) => LogTolerance::Complete,
            },
        }
    }
}

fn describe_plan(plan: &RestorePlan) -> String {
    let mut lines = describe_choice(&plan.backup);
    if let Some(later) = plan.backup.later.as_ref().filter(|_| plan.mode != RestoreMode::JoinPeers) {
        let time = format_time(later.made_at());
        lines.push(format!("{} has a later backup, from {time}: restore that node too", escape(&later.node)));
    }
    lines.push(format!("cluster ID: {}", plan.cluster_id));
    match &plan.logs {
        None => lines.push(format!(
            "rolling back to before {}: all data erased since the backup reappears",
            format_time(plan.cluster_id.created_at())
        )),
        Some(logs) => {
            for (node, end) in &logs.ends {
                let is_early = *end < plan.backup.manifest.made_at();
                let remark = if is_early {
                    ": if it was cut off and still served, its later erasures are missing too"
                } else {
                    ""
                };
                lines.push(format!(
                    "the erasure log of {} ends at {}{remark}",
                    escape(node),
                    format_time(*end)
                ));
            }
            for log in &logs.ignored {
                lines.push(format!("ignored {log}: it is from another cluster with the same name or ID"));
            }
        }
    }
    lines.join("\n")
}

fn describe_result(plan: &RestorePlan, restored: &Restored, data: &Path) -> String {
    let mut lines = Vec::new();
    if let Some(logs) = &plan.logs {
        let applied =
            format!("erasures after the backup: applied {} from {} log(s)", restored.erasures, logs.count());
        lines.push(match &logs.complete_up_to {
            Ok(end) => {
                let age = format_duration(Clock::wall().ms_since(*end));
                format!("{applied}, complete up to {age} ago (Unix time {} ms)", end.as_ms())
            }
            Err(MissingLog { cluster }) => {
                format!(
                    "{applied}, but cluster {} has no log here, so data erased there has reappeared",
                    escape(cluster)
                )
            }
        });
    }
    if let Some(folder) = &restored.replaced {
        lines.push(format!("the old data is in {}: delete it once you trust the result", folder.display()));
    }
    let next = match plan.mode {
        RestoreMode::JoinPeers => "it will serve requests once it has caught up with a peer".to_owned(),
        RestoreMode::LastCopy => {
            "it will serve the backup's data unless it finds a peer with newer data within 10 s".to_owned()
        }
        RestoreMode::Held => format!(
            "players stay out until you run `playmark open` on one node, with the erasures since {}",
            format_time(plan.erasures_missing_since())
        ),
    };
    lines.push(format!("restored {}; start the node: {next}", data.display()));
    lines.join("\n")
}

/// Adds the remedy to a refusal.
fn explain_refusal(error: anyhow::Error) -> Failure {
    let find_logs_or_add = |flag| {
        format!(
            "put each node's latest `*.erasures` next to the backups, or add `{flag}` and repeat the missing \
             erasures before admitting players"
        )
    };
    let remedy = match error.downcast_ref() {
        None => return Failure::Runtime(error),
        Some(RestoreRefusal::NoBackup) => format!("check that --from or backup.bucket names the whole bucket or folder. {COPY_PEERS}"),
        Some(RestoreRefusal::OtherNames(_)) => "set `cluster` in the configuration, or PLAYMARK_CLUSTER".to_owned(),
        Some(RestoreRefusal::NoneFits) => format!("check --cluster-id and --before, which a backup dated in the future needs. {COPY_PEERS}"),
        Some(RestoreRefusal::SeveralClusters(clusters)) => {
            let lines = clusters.iter().map(|ClusterSummary { id, began_at, ended_at, bytes }| {
                let [from, to] = [began_at, ended_at].map(|time| format_time(*time));
                format!("\n  --cluster-id {id}: from {from} to {to}, with {bytes} bytes")
            });
            format!("choose one, and use it on every machine{}", String::from_iter(lines))
        }
        Some(RestoreRefusal::NoLog(_) | RestoreRefusal::OlderThanBackup) => find_logs_or_add("--allow-missing-logs"),
        Some(RestoreRefusal::NotCurrent(_)) => find_logs_or_add("--allow-stale-logs"),
        Some(RestoreRefusal::OtherClustersLog(_)) => {
            "add `--join-other-cluster` if that cluster has served the same viewers since, or else move that log away"
                .to_owned()
        }
        Some(RestoreRefusal::RollbackToFuture) => "check --before and its time zone".to_owned(),
        Some(RestoreRefusal::RollbackRepeated) => {
            "to roll back again, make --before a second earlier on every machine. To rejoin the running cluster, \
             restore without any flag"
                .to_owned()
        }
    };
    Failure::Usage(anyhow!("{error:#}\nnothing was restored: {remedy}"))
}

/// If the command runs as root, gives the files to the owner of the data directory or its parent. Otherwise the
/// service's user could not open them.
fn give_to_service(data: &Path) -> io::Result<()> {
    let data = data.canonicalize()?;
    let owner = data.ancestors().take(2).filter_map(|folder| folder.metadata().ok()).find(|it| it.uid() != 0);
    match owner {
        Some(owner) if rustix::process::geteuid().is_root() => change_owner(&data, owner.uid(), owner.gid()),
        Some(_) | None => Ok(()),
    }
}

fn change_owner(path: &Path, user: u32, group: u32) -> io::Result<()> {
    lchown(path, Some(user), Some(group))?;
    if path.symlink_metadata()?.is_dir() {
        for entry in fs::read_dir(path)? {
            change_owner(&entry?.path(), user, group)?;
        }
    }
    Ok(())
}

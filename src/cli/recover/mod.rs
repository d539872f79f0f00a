//! `playmark recover`: brings profiles back from a backup, along with what their viewers have done since.
//!
//! Under a new id, that is an import. Under the old id, the mistaken erasure still covers the backup's
//! event times, so the command erases the profile once more and imports its history with later ones.
//!
//! Between that erasure and the import, the work directory holds the only copy of the recent activity.
//! Each step therefore syncs its result there before the next one begins, and a rerun skips the steps
//! whose files exist:
//!
//! ```text
//! request     the backup and the profiles, which a rerun must repeat
//! N.backup    the Nth profile's registers in the backup
//! N.merged    those, plus the later ones. From now on, the profile may have been erased
//! N.rows      the registers left to import, with their final event times
//! ```

mod history;

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use clap::{ArgGroup, Args};
use playmark_core::crdt::{ProfileId, WallTime};
use playmark_node::{Manifest, open_copy, read_manifest};
use playmark_util::{durable, plural::counted};
use serde_json::Value;

use self::history::{Export, History};
use super::{
    Failure,
    backup::progress_of_copy,
    client::{Client, OneNode, encode_path, is_gone, retry},
    migration::format_time,
    output::{print, print_line, print_note},
    progress::sleep,
};

/// How far an event time may be ahead of the node's clock. New times must follow it, and the command waits for them.
const AHEAD_MS_MAX: u64 = 5 * 60_000;

/// How often, and at what interval, the command looks for its erasure in an export.
const POLLS_MAX: usize = 60;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Flags of `playmark recover`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("profiles").args(["profile", "new_id"]).required(true).multiple(true))]
pub(super) struct RecoverFlags {
    /// A backup from before the mistake.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Profiles to recover under their old ids. Their history gets new event times.
    #[arg(long, num_args = 1.., value_name = "ID", value_parser = ProfileId::parse_normalized)]
    profile: Vec<ProfileId>,
    /// Recover a profile under a new id, with its event times. Repeatable.
    #[arg(long, num_args = 2, value_names = ["OLD", "NEW"], value_parser = ProfileId::parse_normalized)]
    new_id: Vec<ProfileId>,
    /// Directory for work files, which briefly include a copy of the whole backup.
    #[arg(long, value_name = "DIR", default_value = "playmark-recover")]
    work_dir: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    node: OneNode,
}

/// A running recovery.
struct Recovery<'a> {
    flags: &'a RecoverFlags,
    manifest: Manifest,
    node: Client,
    jobs: Vec<Job>,
}

/// One profile to recover.
struct Job {
    old_id: ProfileId,
    new_id: ProfileId,
    /// The path of its work files, without their extension.
    files: PathBuf,
}

/// Shows what a recovery will do, and does it once the operator agrees.
pub(super) fn run(flags: &RecoverFlags) -> Result<(), Failure> {
    let manifest = read_manifest(&flags.from).map_err(Failure::Usage)?;
    let jobs = list_jobs(flags).map_err(Failure::Usage)?;
    let recovery = Recovery { flags, manifest, node: flags.node.connect()?, jobs };
    recovery.open_work_dir().map_err(Failure::Usage)?;
    let result = recovery.run();
    let directory = flags.work_dir.display();
    let has_begun = recovery.jobs.iter().any(|job| job.has("merged"));
    if result.is_err() && has_begun {
        let hint = format!(
            "the recovery is incomplete: run the same command again, and keep {directory} until then"
        );
        return Ok(result.context(hint)?);
    }
    fs::remove_dir_all(&flags.work_dir)
        .with_context(|| format!("cannot delete the erased data in {directory}"))?;
    result.context("nothing was changed")?;
    Ok(print_line(format_args!(
        "recovered {}; back up every node now, because restoring an earlier backup would lose this history again",
        counted(recovery.jobs.len(), "profile", "profiles")
    ))?)
}

fn list_jobs(flags: &RecoverFlags) -> anyhow::Result<Vec<Job>> {
    let kept = flags.profile.iter().map(|id| (id, id));
    let renamed = flags.new_id.as_chunks().0.iter().map(|[old_id, new_id]| (old_id, new_id));
    let mut named = BTreeSet::new();
    for id in flags.profile.iter().chain(&flags.new_id) {
        ensure!(named.insert(id), "the profile {:?} is named twice", id.as_str());
    }
    let jobs = kept.chain(renamed).enumerate().map(|(number, (old_id, new_id))| Job {
        old_id: old_id.clone(),
        new_id: new_id.clone(),
        files: flags.work_dir.join(number.to_string()),
    });
    Ok(jobs.collect())
}

impl Recovery<'_> {
    /// Creates the work directory, or checks that it is from an interrupted run of the same command.
    fn open_work_dir(&self) -> anyhow::Result<()> {
        let directory = &self.flags.work_dir;
        let Manifest { node, made_at_ms, .. } = &self.manifest;
        let mut request = format!("--from {node}-{made_at_ms}\n");
        request.extend(self.jobs.iter().map(|job| format!("{}\n", job.name())));
        let file = directory.join("request");
        // The directory is deleted in the end, so it must not be one of the operator's.
        match DirBuilder::new().mode(0o700).create(directory) {
            Ok(()) => durable::replace(&file, request.as_bytes())?,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => ensure!(
                fs::read_to_string(&file).is_ok_and(|saved| saved == request),
                "--work-dir {} already exists: repeat the recovery in {}, or choose a new directory",
                directory.display(),
                file.display()
            ),
            Err(error) => return Err(error).with_context(|| format!("--work-dir {}", directory.display())),
        }
        print_note(format_args!(
            "work files are in {}; if interrupted, run the same command again",
            directory.display()
        ));
        Ok(())
    }

    fn run(&self) -> anyhow::Result<()> {
        self.read_backup()?;
        let made_at = format_time(WallTime::from_ms(self.manifest.made_at_ms));
        print_line(format_args!("the backup is from {made_at}, which must be before the mistake"))?;
        for job in &self.jobs {
            print_line(self.describe(job).with_context(|| job.name())?)?;
        }
        print_line(
            "whatever these viewers have erased since the backup will return: erase it again afterwards, by title if \
             the profile keeps its id",
        )?;
        if !self.flags.profile.is_empty() {
            print_line(
                "a profile that keeps its id will reject imports of earlier rows: to import corrected ones, use \
                 --new-id",
            )?;
        }
        if !self.flags.yes {
            print("continue? [y/N] ")?;
            let answer = io::stdin().lines().next().transpose()?.unwrap_or_default();
            ensure!(["y", "yes"].contains(&answer.trim()), "not confirmed: answer `y`, or add --yes");
        }
        // All profiles are erased first, so that they share the wait for the clock-skew margin.
        let mut result = Ok(());
        for job in self.jobs.iter().filter(|job| !job.has("rows")) {
            result = self.prepare(job).with_context(|| job.name());
            if result.is_err() {
                break;
            }
        }
        // One profile's failure must not leave the others empty.
        for job in self.jobs.iter().filter(|job| job.has("rows")) {
            result = result.and(self.import(job).with_context(|| job.name()));
        }
        result
    }

    /// Saves each profile's history in the backup.
    fn read_backup(&self) -> anyhow::Result<()> {
        let copy = self.flags.work_dir.join("copy");
        if copy.exists() {
            fs::remove_dir_all(&copy)?;
        }
        if self.jobs.iter().all(|job| job.has("backup")) {
            return Ok(());
        }
        let store = open_copy(&self.flags.from, &self.manifest, &copy, progress_of_copy())?;
        for job in &self.jobs {
            let history = History::read(&store, &job.old_id)?;
            let hint = "check the id, and use an earlier backup of the profile's cell; if the profile is newer \
                        than the backup, leave it out";
            ensure!(history.titles() > 0, "the backup holds no titles of {:?}: {hint}", job.old_id.as_str());
            job.save("backup", &history)?;
        }
        drop(store);
        Ok(fs::remove_dir_all(&copy)?)
    }

    /// Checks that a profile can be recovered, and says what will happen to it.
    fn describe(&self, job: &Job) -> anyhow::Result<String> {
        if job.has("merged") {
            return Ok(format!("{}: finish the interrupted recovery", job.name()));
        }
        let backup = job.load("backup")?.titles();
        let recent = self.recent_history(&job.old_id)?.titles();
        let history =
            format!("{} from the backup and {recent} used since", counted(backup, "title", "titles"));
        let target = Export::fetch(&self.node, &job.new_id)?;
        let target = target.context("the id is closed for good: choose another with --new-id")?;
        let present = counted(target.history.titles(), "title", "titles");
        if job.old_id != job.new_id {
            ensure!(
                target.erasures.is_empty(),
                "the new id has erasures that may cover the history: choose an unused one"
            );
            return Ok(format!("{}: import {history}; the new id already has {present}", job.name()));
        }
        ensure!(
            target.latest_ms <= target.now_ms + AHEAD_MS_MAX,
            "a wrong clock has dated some activity or erasure in the future: use --new-id"
        );
        Ok(format!("{}: erase its {present} in all regions, then import {history}, dated now", job.name()))
    }

    /// Saves the rows to import. For an old id, that includes erasing the profile.
    fn prepare(&self, job: &Job) -> anyhow::Result<()> {
        // If an interrupted run has erased the profile, only its file has the recent activity.
        let mut history = job.load(if job.has("merged") { "merged" } else { "backup" })?;
        history.add(self.recent_history(&job.old_id)?);
        history.check(&job.new_id)?;
        job.save("merged", &history)?;
        if job.old_id == job.new_id
            && let Some(erased_until_ms) = self.erase(&job.old_id)?
        {
            history.restamp_after(erased_until_ms);
        }
        job.save("rows", &history)
    }

    /// Erases a profile, and returns the latest event time that is erased in it, or `None` if it is closed.
    fn erase(&self, profile: &ProfileId) -> anyhow::Result<Option<u64>> {
        let path = format!("/v1/profiles/{}", encode_path(profile.as_str()));
        let response: Value = match retry(|| self.node.delete(&path)) {
            Err(error) if is_gone(&error) => return Ok(None),
            response => response?,
        };
        // Behind a load balancer or another cell, the export can come from a node that lacks the erasure. Times
        // that follow only what that node knows would be erased.
        for _ in 0..POLLS_MAX {
            let Some(export) = Export::fetch(&self.node, profile)? else { return Ok(None) };
            if export.erasures.contains(&response["erasure"]) {
                return Ok(export.erased_until_ms);
            }
            sleep(POLL_INTERVAL);
        }
        bail!("the export does not show the erasure yet: check that the nodes replicate")
    }

    fn import(&self, job: &Job) -> anyhow::Result<()> {
        let history = job.load("rows")?;
        // Nodes reject times in the future.
        if let Some(Export { now_ms, .. }) = Export::fetch(&self.node, &job.new_id)? {
            sleep(Duration::from_millis(history.latest_ms().saturating_sub(now_ms).min(AHEAD_MS_MAX)));
        }
        if let Some(rejections) = history.import(&self.node, &job.new_id)? {
            print_line(format_args!("{}: {rejections}", job.name()))?;
        }
        job.save("rows", &History::default())
    }

    /// What a profile holds from after the backup. A wrong import has older event times.
    fn recent_history(&self, profile: &ProfileId) -> anyhow::Result<History> {
        let export = Export::fetch(&self.node, profile)?;
        Ok(export.map_or_default(|export| export.history.after(self.manifest.made_at_ms)))
    }
}

impl Job {
    fn name(&self) -> String {
        let [old_id, new_id] = [&self.old_id, &self.new_id].map(ProfileId::as_str);
        if old_id == new_id { format!("{old_id:?}") } else { format!("{old_id:?} as {new_id:?}") }
    }

    fn has(&self, step: &str) -> bool {
        self.files.with_extension(step).exists()
    }

    fn save(&self, step: &str, history: &History) -> anyhow::Result<()> {
        let file = self.files.with_extension(step);
        durable::replace(&file, &serde_json::to_vec(history)?).with_context(|| file.display().to_string())
    }

    fn load(&self, step: &str) -> anyhow::Result<History> {
        let file = self.files.with_extension(step);
        Ok(serde_json::from_slice(&fs::read(&file).with_context(|| file.display().to_string())?)?)
    }
}

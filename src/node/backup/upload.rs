//! Uploads a node's backups and its erasure log.
//!
//! ```text
//! backups/CLUSTER/NAME-TIME/store/…
//! backups/CLUSTER/NAME-TIME/manifest.json     last, so that an interrupted upload is no backup
//! erasures/CLUSTER/NAME.ID.erasures
//! erasures/CLUSTER/NAME.ID.erasures.tail      what a large log has gained since
//! ```
//!
//! A bucket expires files by their prefix, so the logs, which must outlive the backups, have their own. Each of the
//! two has a thread and a connection, so no erasure waits for a backup. While nothing changes, neither sends a request.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufReader},
    path::{Path, PathBuf},
    sync::Arc,
    thread::{self, Thread},
    time::Duration,
};

use parking_lot::Mutex;
use playmark_core::crdt::WallTime;
use playmark_util::clock::Clock;

use super::{
    bucket::{Bucket, BucketOptions},
    erasure_log::ErasureLog,
    files::{STORE, file_error},
    log_snapshot::LogSnapshot,
    manifest::MANIFEST,
    paced_file::{PacedFile, READ_BYTES},
    place::Place,
};
use crate::jobs::pacer::Pacer;

pub(super) const BACKUPS_FOLDER: &str = "backups";
pub(super) const ERASURES_FOLDER: &str = "erasures";
pub(super) const TAIL_SUFFIX: &str = ".tail";

/// Pause after each upload or failure. It limits the requests of a busy node.
const PAUSE: Duration = Duration::from_secs(5);

/// Size up to which a log, or what it has gained, is uploaded again for each change. A bucket cannot append.
const TAIL_BYTES_MAX: u64 = 1024 * 1024;

/// How a node's uploads are going.
#[derive(Clone, Default, Debug)]
pub struct UploadStatus {
    /// When both kinds of upload last succeeded, or had nothing to do. `None` until then.
    pub succeeded_at: Option<WallTime>,
    /// The time of the latest backup that is complete in the bucket, as Unix time in milliseconds.
    pub backup_ms: Option<u64>,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

/// The uploads of a running node. They end when this is dropped.
#[derive(Debug)]
pub(super) struct Uploads {
    state: Arc<Mutex<State>>,
    backups: UploadThread,
    log: UploadThread,
}

/// A thread that repeats one kind of upload until this is dropped. No shutdown waits for it.
#[derive(Debug)]
struct UploadThread {
    thread: Thread,
    outcome: Arc<Mutex<Outcome>>,
}

#[derive(Default, Debug)]
struct State {
    /// The node's backups, oldest first, with their times.
    local: Vec<(u64, PathBuf)>,
    backup_ms: Option<u64>,
    /// The [`LogSnapshot::version`] that the bucket has.
    log_version: Option<(u64, u64)>,
}

#[derive(Clone, Default, Debug)]
struct Outcome {
    succeeded_at: Option<WallTime>,
    error: Option<String>,
}

/// Uploads one file at a time, of the latest backup that the bucket lacks.
#[derive(Default)]
struct BackupUploader {
    /// Earlier backups may have expired in the bucket, and must not return there with their erased data.
    first_ms: Option<u64>,
    uploaded: BTreeSet<u64>,
}

/// Keeps the bucket's copy of the log up to date.
#[derive(Default)]
struct LogUploader {
    /// The [`LogSnapshot::version`] of the last upload of the whole log, and of the last upload.
    whole: Option<(u64, u64)>,
    latest: Option<(u64, u64)>,
}

impl Uploads {
    pub(super) fn start(
        options: &BucketOptions,
        cluster: &str,
        log: Arc<ErasureLog>,
        pacer: Arc<Pacer>,
    ) -> io::Result<Self> {
        let state = Arc::<Mutex<State>>::default();

        let shared = Arc::clone(&state);
        let mut uploader = BackupUploader::default();
        let backups = UploadThread::spawn(options, BACKUPS_FOLDER, cluster, move |bucket, outcome| {
            let local = shared.lock().local.clone();
            let Some((made_at_ms, path)) = uploader.next(&local) else { return Ok(()) };
            // A large backup takes hours, which must not look like a hang.
            upload_backup(path, bucket, &pacer, || outcome.lock().record(Ok(())))?;
            uploader.uploaded.insert(*made_at_ms);
            shared.lock().backup_ms = uploader.uploaded.last().copied();
            Ok(())
        })?;

        let shared = Arc::clone(&state);
        let mut uploader = LogUploader::default();
        let log = UploadThread::spawn(options, ERASURES_FOLDER, cluster, move |bucket, _| {
            let Some(snapshot) = log.snapshot() else { return Ok(()) };
            uploader.upload(&snapshot, bucket)?;
            shared.lock().log_version = uploader.latest;
            Ok(())
        })?;
        Ok(Self { state, backups, log })
    }

    pub(super) fn status(&self) -> UploadStatus {
        let backups = self.backups.outcome.lock().clone();
        let log = self.log.outcome.lock().clone();
        UploadStatus {
            // `None` is the lesser, so both must have succeeded.
            succeeded_at: backups.succeeded_at.min(log.succeeded_at),
            backup_ms: self.state.lock().backup_ms,
            error: backups.error.or(log.error),
        }
    }

    /// Tells which backups the node has, oldest first.
    pub(super) fn set_backups(&self, local: Vec<(u64, PathBuf)>) {
        let mut state = self.state.lock();
        if state.local != local {
            state.local = local;
            self.hurry();
        }
    }

    /// Ends the pause.
    pub(super) fn hurry(&self) {
        self.backups.thread.unpark();
        self.log.thread.unpark();
    }

    pub(super) fn has_uploaded(&self, log: &LogSnapshot) -> bool {
        self.state.lock().log_version == Some(log.version())
    }
}

impl UploadThread {
    /// Repeats `step` with the bucket's folder `KIND/CLUSTER`, and records each result.
    fn spawn(
        options: &BucketOptions,
        kind: &'static str,
        cluster: &str,
        mut step: impl FnMut(&Bucket, &Mutex<Outcome>) -> anyhow::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let options = options.clone();
        let cluster = cluster.to_owned();
        let outcome = Arc::<Mutex<Outcome>>::default();
        let weak_outcome = Arc::downgrade(&outcome);
        let run = move || {
            let mut connected = None;
            while let Some(outcome) = weak_outcome.upgrade() {
                // Connect again after a failure, because the credentials may have been replaced.
                let result = connected.take().map_or_else(|| options.connect(), Ok).and_then(|bucket| {
                    step(&bucket.join(kind).join(&cluster), &outcome)?;
                    connected = Some(bucket);
                    Ok(())
                });
                outcome.lock().record(result);
                drop(outcome);
                thread::park_timeout(PAUSE);
            }
        };
        let thread = thread::Builder::new().name("upload".into()).spawn(run)?.thread().clone();
        Ok(Self { thread, outcome })
    }
}

impl Outcome {
    fn record(&mut self, result: anyhow::Result<()>) {
        let error = result.err().map(|error| format!("{error:#}"));
        match (&self.error, &error) {
            (None, Some(error)) => {
                tracing::error!(error, "cannot upload: check backup.bucket and its credentials");
            }
            (Some(_), None) => tracing::info!("uploading again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        if error.is_none() {
            self.succeeded_at = Some(Clock::wall());
        }
        self.error = error;
    }
}

impl BackupUploader {
    fn next<'a>(&mut self, local: &'a [(u64, PathBuf)]) -> Option<&'a (u64, PathBuf)> {
        let (latest_ms, _) = local.last()?;
        // The clock may have been set back.
        let first_ms = *self.first_ms.insert(self.first_ms.unwrap_or(u64::MAX).min(*latest_ms));
        self.uploaded.retain(|time| local.iter().any(|(made_at_ms, _)| made_at_ms == time));
        local.iter().rfind(|(made_at_ms, _)| *made_at_ms >= first_ms && !self.uploaded.contains(made_at_ms))
    }
}

/// Uploads the files of a backup that the bucket lacks.
fn upload_backup(backup: &Path, folder: &Bucket, pacer: &Pacer, on_file: impl Fn()) -> anyhow::Result<()> {
    let target = folder.join(&backup.file_name().unwrap_or_default().to_string_lossy());
    let store = backup.join(STORE);
    let mut files = Place::Local(store.clone()).list().map_err(file_error(&store))?.files;
    let uploaded = target.join(STORE).list()?.files;
    files.retain(|name, bytes| uploaded.get(name) != Some(bytes));
    for (name, bytes) in files {
        let path = store.join(&name);
        let file = PacedFile::open(&path, pacer).map_err(file_error(&path))?;
        target.join(STORE).join(&name).write(BufReader::with_capacity(READ_BYTES, file), bytes)?;
        on_file();
    }
    let path = backup.join(MANIFEST);
    let manifest = File::open(&path).map_err(file_error(&path))?;
    Ok(target.join(MANIFEST).write(&manifest, manifest.metadata()?.len())?)
}

impl LogUploader {
    fn upload(&mut self, log: &LogSnapshot, folder: &Bucket) -> io::Result<()> {
        let version @ (generation, bytes) = log.version();
        if self.latest == Some(version) {
            return Ok(());
        }
        let tail = folder.join(&format!("{}{TAIL_SUFFIX}", log.name));
        match self.whole {
            Some((same, start))
                if same == generation && bytes > TAIL_BYTES_MAX && bytes - start <= TAIL_BYTES_MAX =>
            {
                tail.write(log.read_from(start), bytes - start)?;
            }
            whole => {
                folder.join(&log.name).write(log.read_from(0), bytes)?;
                // An old tail repeats lines, which is harmless, but may name titles that a purge has dropped.
                let may_have_tail = match whole {
                    Some(_) => self.latest != whole,
                    None => folder.list()?.files.contains_key(&format!("{}{TAIL_SUFFIX}", log.name)),
                };
                if may_have_tail {
                    tail.write(io::empty(), 0)?;
                }
                self.whole = Some(version);
            }
        }
        self.latest = Some(version);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, fs, io::Read as _, panic};

    use object_store::memory::InMemory;
    use tempfile::TempDir;

    use super::*;

    fn empty_bucket() -> Bucket {
        Bucket::new("s3://test".parse().unwrap(), Arc::new(InMemory::new())).unwrap()
    }

    fn read(file: &Bucket) -> Vec<u8> {
        let mut bytes = Vec::new();
        file.open().unwrap().read_to_end(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn interrupted_upload_has_no_manifest_and_continues() {
        let folder = TempDir::new().unwrap();
        let backup = folder.path().join("eu-1-7");
        fs::create_dir_all(backup.join(STORE)).unwrap();
        fs::write(backup.join(MANIFEST), "{}").unwrap();
        let files = [("a", vec![]), ("b", vec![2; 11_000_000]), ("c", vec![3; 9]), ("d", vec![4])];
        for (name, content) in &files {
            fs::write(backup.join(STORE).join(name), content).unwrap();
        }
        let (bucket, pacer, sent) = (empty_bucket(), Pacer::new(Clock::start()), Cell::new(0));
        let upload =
            || upload_backup(&backup, &bucket, &pacer, || assert_ne!(sent.replace(sent.get() + 1), 1));

        panic::catch_unwind(panic::AssertUnwindSafe(upload)).unwrap_err();
        let target = bucket.join("eu-1-7");
        assert!(target.list().unwrap().files.is_empty());
        upload().unwrap();
        assert_eq!(sent.get(), files.len());
        assert_eq!(read(&target.join(MANIFEST)), b"{}");
        for (name, content) in files {
            assert!(read(&target.join(STORE).join(name)) == content, "{name}");
        }
    }

    #[test]
    fn node_uploads_its_latest_backup_first_and_none_from_before_that_at_its_start() {
        let backups = |times: &[u64]| Vec::from_iter(times.iter().map(|&time| (time, PathBuf::new())));
        let mut uploader = BackupUploader::default();
        let mut order = Vec::new();
        for local in [backups(&[]), backups(&[1, 2]), backups(&[1, 2, 3, 4]), backups(&[2, 3, 4])] {
            while let Some(&(time, _)) = uploader.next(&local) {
                uploader.uploaded.insert(time);
                order.push(time);
            }
        }
        assert_eq!(order, [2, 4, 3]);
    }

    #[test]
    fn bucket_has_the_whole_log_but_gets_only_the_end_of_a_large_one_again() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("log");
        let content = Vec::from_iter((0..=250).cycle().take(4_000_000));
        fs::write(&path, &content).unwrap();
        let bucket = empty_bucket();
        let mut uploader = LogUploader::default();
        // A new generation is a log that was compacted. `None` restarts the node.
        for step in [
            Some((0, 10, 10)),
            Some((0, 20, 20)),
            Some((0, 2_000_000, 2_000_000)),
            Some((0, 2_000_100, 2_000_000)),
            Some((0, 3_100_000, 3_100_000)),
            Some((0, 3_100_200, 3_100_000)),
            Some((1, 3_100_300, 3_100_300)),
            Some((1, 3_100_400, 3_100_300)),
            None,
            Some((0, 30, 30)),
        ] {
            let Some((generation, bytes, whole_bytes)) = step else {
                uploader = LogUploader::default();
                continue;
            };
            uploader.upload(&LogSnapshot::open(&path, generation, bytes as u64).unwrap(), &bucket).unwrap();
            let files = bucket.list().unwrap().files;
            assert_eq!(files["log"], whole_bytes);
            assert!(
                files.keys().flat_map(|name| read(&bucket.join(name))).eq(content[..bytes].iter().copied())
            );
        }

        let cut = LogSnapshot::open(&path, 2, 5_000_000).unwrap();
        uploader.upload(&cut, &bucket).unwrap_err();
        assert_eq!(read(&bucket.join("log")), content[..30]);
    }
}

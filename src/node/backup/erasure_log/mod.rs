//! Logs erasures next to the backups, so that restoring a backup does not bring erased data back.
//!
//! A backup lacks the tombstones written after it, so a task follows the change index and logs each
//! one, whichever node accepted the erasure. A crash may leave duplicate lines, which are harmless.
//!
//! A log that is shorter than it was, or has an invalid line, has lost lines, so the node logs every erasure again.
//!
//! A stale copy of a log looks just like a log with no recent erasures, so the node also appends
//! *watermarks*, which record the time up to which the log is complete.
//!
//! A log belongs to one cluster ID. If the store's ID changes, the node starts a new [file](super::log_file).
//!
//! # Invariants
//!
//! `backup.dir` may be on a volume that hangs. Therefore:
//!
//! - The log holds the store only for individual reads, so a failed store can always be reopened.
//! - `file` is locked for the whole of an update or a compaction. `health` and `snapshot` are locked after it,
//!   and never during I/O, so the status can report a hang.

mod compaction;

use std::{
    fs::{self, File},
    io::{self, Seek as _, Write as _},
    mem,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use playmark_core::{
    cells::CellDescriptor,
    crdt::{Dot, Monotonic, Now, Span, Version, VersionVector},
    membership::ClusterId,
    playback::{format7, slot::TOMBSTONE},
    store::{Read, StoreError},
};
use playmark_util::{clock::Clock, durable};

use self::compaction::{copy_compacted, is_superseded};
use super::{
    log_file::{LogFile, Progress, file_bytes},
    log_format::{LoggedErasure, Watermark, open_for_appending},
    log_snapshot::LogSnapshot,
};
use crate::{
    identity,
    jobs::pacer::{Job, Pacer},
};

/// Maximum number of index entries that are read at a time.
const ENTRIES_MAX: usize = 4_096;

/// Interval between watermarks while nothing is being erased.
pub(super) const WATERMARK_INTERVAL: Duration = Duration::from_mins(1);

/// Time without progress after which an update counts as hung. Most take milliseconds.
const HANG_TIMEOUT: Duration = Duration::from_secs(30);

/// Size below which only a purge compacts a log.
const COMPACTED_BYTES_MIN: u64 = 16 * 1024;

/// The erasure log of a node.
#[derive(Debug)]
pub(crate) struct ErasureLog {
    directory: PathBuf,
    node: String,
    cluster: String,
    clock: Clock,
    pacer: Arc<Pacer>,
    /// `None` until the first use.
    file: Mutex<Option<LogFile>>,
    health: Mutex<Health>,
    snapshot: Mutex<Option<LogSnapshot>>,
}

/// How the log's upkeep is going.
#[derive(Default, Debug)]
struct Health {
    /// When the running upkeep began or last made progress; `None` if none is running.
    progressed_at: Option<Monotonic>,
    /// Why the last upkeep failed.
    error: Option<String>,
}

/// Whether an update of the log ends with a watermark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Watermarking {
    /// The node may be missing some of its peers' erasures.
    Never,
    /// After new erasures, or after [`WATERMARK_INTERVAL`].
    IfDue(Now),
    /// A backup is being taken at this time, or the cell has changed its state.
    Always(Now),
}

impl ErasureLog {
    /// Creates the log of a node, without touching the directory yet.
    pub(crate) fn new(directory: &Path, node: &str, cluster: &str, clock: Clock, pacer: Arc<Pacer>) -> Self {
        Self {
            directory: directory.to_owned(),
            node: node.to_owned(),
            cluster: cluster.to_owned(),
            clock,
            pacer,
            file: Mutex::default(),
            health: Mutex::default(),
            snapshot: Mutex::default(),
        }
    }

    /// Why the log cannot be written. An idle node finds out with its next watermark.
    pub(crate) fn error(&self) -> Option<String> {
        let health = self.health.lock();
        let waited = health.progressed_at.map_or(Duration::ZERO, |at| self.clock.now().mono.since(at));
        if waited >= HANG_TIMEOUT {
            return Some(format!("no response for {} s", waited.as_secs()));
        }
        health.error.clone()
    }

    /// The log as of its last update.
    pub(super) fn snapshot(&self) -> Option<LogSnapshot> {
        self.snapshot.lock().clone()
    }

    /// Updates the log, compacts it if it has doubled, and records the result for [`Self::error`].
    pub(super) fn maintain(
        &self,
        store: &Weak<impl Read>,
        up_to: &VersionVector,
        watermarking: Watermarking,
    ) -> io::Result<()> {
        self.health.lock().progressed_at = Some(self.clock.now().mono);
        let result = self.lock_file(store).and_then(|mut file| {
            // If the file is lost while the node runs, an empty one would replace the uploaded copy.
            if watermarking == Watermarking::Never && !file.path.exists() {
                return Ok(());
            }
            self.append(&mut file, store, up_to, watermarking)?;
            // A viewer could otherwise fill the disk by repeating one erasure.
            if file_bytes(&file.path) >= COMPACTED_BYTES_MIN.max(2 * file.base_bytes) {
                self.rewrite(&mut file, store)?;
            }
            Ok(())
        });
        let mut health = self.health.lock();
        health.progressed_at = None;
        // The end of an incarnation says nothing about the directory.
        if store.strong_count() > 0 {
            health.error = result.as_ref().err().map(ToString::to_string);
        }
        result
    }

    /// Logs the missing erasures up to a vector.
    pub(super) fn update(
        &self,
        store: &Weak<impl Read>,
        up_to: &VersionVector,
        watermarking: Watermarking,
    ) -> io::Result<()> {
        self.append(&mut *self.lock_file(store)?, store, up_to, watermarking)
    }

    /// Drops lines superseded by an erasure of the whole profile, since they name its titles and
    /// series. Also drops erasures that were repeated later, and all but the last watermark.
    pub(crate) fn compact(&self, store: &Weak<impl Read>) -> io::Result<()> {
        let mut file = self.lock_file(store)?;
        if file.path.exists() { self.rewrite(&mut file, store) } else { Ok(()) }
    }

    /// Locks the log of the store's cluster.
    fn lock_file(&self, store: &Weak<impl Read>) -> io::Result<MappedMutexGuard<'_, LogFile>> {
        let mut file = self.file.lock();
        let cluster_id = read(store, |store| identity::read_cluster(store))?.id;
        file.take_if(|file| file.cluster_id != cluster_id);
        Ok(MutexGuard::map(file, |file| {
            file.get_or_insert_with(|| LogFile::find(&self.directory, &self.node, &self.cluster, cluster_id))
        }))
    }

    /// Appends the missing erasures and perhaps a watermark, syncs them, and then saves the progress.
    fn append(
        &self,
        file: &mut LogFile,
        store: &Weak<impl Read>,
        up_to: &VersionVector,
        watermarking: Watermarking,
    ) -> io::Result<()> {
        let logged = file.load_progress()?;
        let missing = up_to.missing_in(&logged.up_to);
        fs::create_dir_all(&self.directory)?;
        // Open the log first: the scan can be slow, and is wasted if the disk is not writable.
        let mut log = open_for_appending(&file.path)?;
        let old_end = log.stream_position()?;
        // Truncate on failure, because the next attempt logs the same erasures again.
        self.append_erasures(&mut log, store, &missing).inspect_err(|_| drop(log.set_len(old_end)))?;
        let has_erasures = log.stream_position()? > old_end;

        let time = match watermarking {
            Watermarking::Always(now) => Some(now),
            Watermarking::IfDue(now) if has_erasures || is_watermark_due(file, now.mono) => Some(now),
            Watermarking::IfDue(_) | Watermarking::Never => None,
        };
        // Skip the watermark if a later one was written while this call waited for the lock.
        if let Some(now) = time.filter(|now| file.watermarked_at.is_none_or(|at| now.mono >= at)) {
            log.write_all(self.watermark(store, file.cluster_id, now)?.to_line().as_bytes())?;
            file.watermarked_at = Some(now.mono);
            file.has_watermark = true;
        }

        let end = log.stream_position()?;
        // Erasures are rare, and this runs every second.
        if end > old_end {
            log.sync_all()?;
        }
        // A log that was built from scratch has no repetitions, so compacting it would gain nothing.
        if old_end == 0 {
            file.base_bytes = end;
        }
        let progress =
            Progress { up_to: if missing.is_empty() { &logged.up_to } else { up_to }.clone(), bytes: end };
        if progress != logged {
            file.save_progress(&progress)?;
        }
        self.publish(file, end)
    }

    fn publish(&self, file: &LogFile, bytes: u64) -> io::Result<()> {
        if self.snapshot().is_none_or(|old| old.version() != (file.generation, bytes)) {
            let new = file.has_watermark.then(|| LogSnapshot::open(&file.path, file.generation, bytes));
            // The old one's file closes after the lock is released.
            let _old = mem::replace(&mut *self.snapshot.lock(), new.transpose()?);
        }
        Ok(())
    }

    fn append_erasures(&self, log: &mut File, store: &Weak<impl Read>, missing: &[Span]) -> io::Result<()> {
        // A new log reads the whole change index, as a part of the first backup. Later erasures must not wait.
        let mut pace = (log.stream_position()? == 0).then(|| self.pacer.begin(Job::Backup));
        for &span in missing {
            let mut rest = Some(span);
            while let Some(span) = rest {
                let (lines, last) = read(store, |store| encode_erasures(store, span))?;
                log.write_all(lines.as_bytes())?;
                self.record_progress();
                if let Some(pace) = &mut pace {
                    pace.rest_blocking();
                }
                rest = last.map(|after| Span { after, ..span });
            }
        }
        Ok(())
    }

    fn watermark(&self, store: &Weak<impl Read>, cluster_id: ClusterId, now: Now) -> io::Result<Watermark> {
        let CellDescriptor { predecessors, successors, .. } =
            read(store, |store| CellDescriptor::read(store))?;
        Ok(Watermark {
            cluster: self.cluster.clone(),
            cluster_id,
            complete_ms: now.wall,
            predecessors,
            successors,
        })
    }

    /// Compacts the file. See [`Self::compact`].
    fn rewrite(&self, file: &mut LogFile, store: &Weak<impl Read>) -> io::Result<()> {
        // A line may go only once the erasure that supersedes it is in the log.
        let logged = read(store, Read::vector)?;
        self.append(file, store, &logged, Watermarking::Never)?;

        let unfinished = file.path.with_added_extension("compacted");
        let compacted = File::create(&unfinished)?;
        let copied = copy_compacted(
            &file.path,
            compacted,
            || self.record_progress(),
            |erasure| read(store, |store| is_superseded(erasure, store, &logged)),
        );
        if copied.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            // An invalid line would fail every purge and every restore.
            tracing::warn!(file = %file.path.display(), "erasure log is damaged: writing it again");
            fs::remove_file(unfinished)?;
            File::create(&file.path)?;
            return self.append(file, store, &logged, Watermarking::Never);
        }
        let bytes = copied?;
        durable::rename(&unfinished, &file.path)?;
        file.base_bytes = bytes;
        file.generation = rand::random();
        file.save_progress(&Progress { up_to: logged, bytes })?;
        self.publish(file, bytes)
    }

    /// Restarts the timeout of the running upkeep, which may be waiting for this call's lock.
    fn record_progress(&self) {
        if let Some(progressed_at) = &mut self.health.lock().progressed_at {
            *progressed_at = self.clock.now().mono;
        }
    }
}

fn is_watermark_due(file: &LogFile, now: Monotonic) -> bool {
    file.watermarked_at.is_none_or(|last| now.since(last) >= WATERMARK_INTERVAL)
}

/// Reads the store, which stays open only during the call.
fn read<S, T>(store: &Weak<S>, read: impl FnOnce(&S) -> Result<T, StoreError>) -> io::Result<T> {
    let store = store.upgrade().ok_or_else(|| io::Error::other("the store was closed"))?;
    read(&store).map_err(io::Error::other)
}

/// Encodes the erasures among the first index entries of a span as lines. Also returns the last
/// version that it read, if the span may have more.
///
/// Of the erasures that are no longer stored, only a time range needs a line. A later erasure covers any
/// other, or it is a series erasure that its profile has dropped, whose titles have their own tombstones.
fn encode_erasures(store: &impl Read, span: Span) -> Result<(String, Option<Version>), StoreError> {
    let entries = store.changes(span, ENTRIES_MAX)?;
    let mut lines = String::new();
    for &(version, ref entry) in &entries {
        if let Some(key) = entry.key.register()
            && key.slot.kind == TOMBSTONE.kind
            && let Some(register) = store
                .register(&key)?
                .or_else(|| format7::rebuild_range(&key, Dot { origin: span.origin, version }))
            && let Some(erasure) = LoggedErasure::from_register(&key, &register)
        {
            lines += &erasure.into_line();
        }
    }
    let last = entries.last().filter(|_| entries.len() == ENTRIES_MAX);
    Ok((lines, last.map(|(version, _)| *version)))
}

#[cfg(test)]
mod tests;

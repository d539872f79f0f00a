//! The deferral log, in which each thread appends to its own file.
//!
//! ```text
//! DATA/store.deferred/GENERATION_NUMBER_REPLICA
//! ```
//!
//! The files are never synced, so they survive a process crash but not a power failure. Backups do
//! not include them.

use std::{
    cmp::Reverse,
    fs::{self, File},
    io::{self, Write},
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
};

use parking_lot::Mutex;
use playmark_core::{
    crdt::ReplicaId,
    deferral::{Replay, Table},
};
use playmark_util::per_thread::PerThread;
use tokio::task::yield_now;

/// Size at which a thread rolls over to a new file. Replay loads one file at a time into memory.
const FILE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The log of all threads.
#[derive(Debug)]
pub(super) struct Log {
    directory: PathBuf,
    /// Other threads lock a writer only when a generation begins.
    writers: PerThread<Mutex<Writer>>,
    generation: AtomicU64,
    next_number: AtomicU64,
    /// Whether a write of this generation has failed.
    has_failed: AtomicBool,
}

/// The log of one thread.
#[derive(Debug, Default)]
struct Writer {
    /// Records whose requests have not been answered.
    unwritten: Vec<u8>,
    file: Option<File>,
    file_bytes: usize,
    last_loss: Loss,
}

/// Identifies an occasion on which a writer discarded unwritten records.
///
/// One request writes the records of several, and may fail. The others detect the failure by
/// comparing `last_loss` before and after. A flag per request would cost every heartbeat an
/// allocation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Loss(u64);

/// A file in the directory.
struct LogFile {
    path: PathBuf,
    generation: u64,
    number: u64,
    replica: ReplicaId,
}

/// An append failed: the records may not have reached a file.
pub(super) struct NotLogged;

impl Log {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            writers: PerThread::default(),
            generation: AtomicU64::default(),
            next_number: AtomicU64::default(),
            has_failed: AtomicBool::default(),
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(SeqCst)
    }

    /// Reads the files of this replica into the table, and deletes those of others. Returns the latest generation.
    ///
    /// The node starts even if the files are unreadable, because they hold only the last few
    /// seconds of ongoing playback.
    pub(super) fn replay(&self, replica: ReplicaId, table: &Table) -> Option<u64> {
        let log_error = |error: &io::Error| {
            let directory = self.directory.display();
            tracing::error!(%error, %directory, "cannot read deferred heartbeats: check the disk");
        };
        let mut files = self.list_files().inspect_err(log_error).ok()?;
        files.sort_unstable_by_key(|file| Reverse((file.generation, file.number)));
        let latest = files.first()?.generation;
        let mut replay = Replay::new(table);
        let mut ignored_bytes = 0;
        for file in files {
            // Another replica's file means that the store was restored or replaced, and may lack
            // the erasures that followed these heartbeats.
            let result = if file.replica == replica {
                fs::read(&file.path).map(|bytes| ignored_bytes += replay.read(&bytes))
            } else {
                fs::remove_file(&file.path)
            };
            result.unwrap_or_else(|error| log_error(&error));
        }
        tracing::info!(sessions = table.len(), ignored_bytes, "replayed the deferral log");
        Some(latest)
    }

    /// Appends records to the file of this thread.
    pub(super) async fn append(&self, records: &[u8], replica: ReplicaId) -> Result<(), NotLogged> {
        let writer = self.writers.local();
        let loss_before = {
            let mut writer = writer.lock();
            writer.unwritten.extend_from_slice(records);
            writer.last_loss
        };
        // Let the other ready requests add their records. The first to resume writes them all.
        yield_now().await;
        let mut writer = writer.lock();
        if let Err(error) = self.write(&mut writer, replica) {
            // The file may end in a partial record, so nothing more may be appended to it.
            writer.close();
            if !self.has_failed.swap(true, SeqCst) {
                let directory = self.directory.display();
                tracing::warn!(%error, %directory, "cannot log deferred heartbeats: writing them immediately");
            }
        }
        let are_lost = writer.last_loss != loss_before;
        if are_lost { Err(NotLogged) } else { Ok(()) }
    }

    /// Closes all files and clears any failure. Later records go to new files.
    pub(super) fn begin_generation(&self, generation: u64) {
        self.generation.store(generation, SeqCst);
        self.has_failed.store(false, SeqCst);
        for writer in self.writers.all() {
            // Closing also discards unwritten records. A cancelled request's records would
            // otherwise outlive a purge.
            writer.lock().close();
        }
    }

    /// Deletes the files of all generations before `generation`.
    pub(super) fn delete_before(&self, generation: u64) -> io::Result<()> {
        for file in self.list_files()? {
            if file.generation < generation {
                fs::remove_file(file.path)?;
            }
        }
        Ok(())
    }

    fn write(&self, writer: &mut Writer, replica: ReplicaId) -> io::Result<()> {
        if writer.unwritten.is_empty() {
            return Ok(());
        }
        let file = match &mut writer.file {
            Some(file) if writer.file_bytes < FILE_BYTES_MAX => file,
            full_or_none => {
                writer.file_bytes = 0;
                full_or_none.insert(self.create_file(replica)?)
            }
        };
        file.write_all(&writer.unwritten)?;
        writer.file_bytes += writer.unwritten.len();
        writer.unwritten.clear();
        Ok(())
    }

    fn create_file(&self, replica: ReplicaId) -> io::Result<File> {
        // Do not create parent directories: if they are missing, the disk is not mounted.
        if let Err(error) = fs::create_dir(&self.directory)
            && error.kind() != io::ErrorKind::AlreadyExists
        {
            return Err(error);
        }
        let generation = self.generation.load(SeqCst);
        let number = self.next_number.fetch_add(1, SeqCst);
        File::create_new(self.directory.join(format!("{generation}_{number}_{replica}")))
    }

    fn list_files(&self) -> io::Result<Vec<LogFile>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            files.extend(LogFile::parse(entry?.path()));
        }
        Ok(files)
    }
}

impl Writer {
    /// Closes the file and discards unwritten records. The affected requests then commit their
    /// heartbeats directly.
    fn close(&mut self) {
        self.file = None;
        if !self.unwritten.is_empty() {
            self.last_loss = Loss(self.last_loss.0 + 1);
        }
        self.unwritten = Vec::new();
    }
}

impl LogFile {
    fn parse(path: PathBuf) -> Option<Self> {
        let mut parts = path.file_name()?.to_str()?.splitn(3, '_');
        let generation = parts.next()?.parse().ok()?;
        let number = parts.next()?.parse().ok()?;
        let replica = parts.next()?.parse().ok()?;
        Some(Self { path, generation, number, replica })
    }
}

//! Runs each read on a thread that may wait for it. [`reads`](crate::reads) explains why.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use playmark_core::{
    playback::to_ms,
    store::{CachedReader, Read, StoreError},
};
use playmark_rocks::RocksReader;
use playmark_util::{clock::Clock, timeout::with_timeout};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::{Handle, ReadError, health::ReadOutcome, reads::pool::ReadKind};

/// Maximum time that a read waits for the disk.
///
/// The timeout exceeds [`STALL_TIMEOUT`](crate::STALL_TIMEOUT), so a node with a hung disk steps aside
/// before its reads fail.
const DISK_TIMEOUT: Duration = Duration::from_secs(8);

/// Time after which a step of a scan begins no further disk read, and fails unless it has found a title.
///
/// A step usually reads one block. But it also reads past erased titles until a compaction removes them, and a hostile
/// viewer can leave hundreds of megabytes. Her read must end before it counts as [stuck](crate::STALL_TIMEOUT).
const SCAN_STEP_MAX: Duration = Duration::from_secs(3);

/// The store of one incarnation, for a job that must not keep it open. It is lent only to blocking threads.
#[derive(Clone, Debug)]
pub(crate) struct JobStore(Weak<CachedReader<RocksReader>>);

impl JobStore {
    /// Starts `work` on a thread of its own. It upgrades the store for each step, which fails once that is closed.
    pub(crate) fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Weak<CachedReader<RocksReader>>) -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let store = Weak::clone(&self.0);
        spawn_blocking(move || work(&store))
    }

    /// Whether the incarnation has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.strong_count() == 0
    }
}

impl Handle {
    /// Reads committed state. `read` runs a second time if it needs the disk.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        kind: ReadKind,
        read: impl Fn(&dyn Read) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ReadError> {
        match self.read_memory(|store| read(store))? {
            Err(StoreError::WouldBlock) => {}
            result => return Ok(result?),
        }
        let began_at = self.uptime();
        // Boxed, so that this path does not enlarge every request's future.
        let result = Box::pin(self.read_disk(kind, move |store| read(store))).await;
        self.pacer().report_wait(self.uptime().saturating_sub(began_at));
        result
    }

    /// Uses a reader that never blocks. The store stays open only during the call.
    pub(crate) fn read_memory<T>(
        &self,
        read: impl FnOnce(&CachedReader<RocksReader>) -> T,
    ) -> Result<T, ReadError> {
        let incarnation = self.incarnation();
        Ok(read(&incarnation.active.as_ref().ok_or(ReadError::Restarting)?.nonblocking_reader))
    }

    /// Like [`Self::read`], without trying memory first.
    pub(crate) async fn read_disk<T: Send + 'static>(
        &self,
        kind: ReadKind,
        read: impl FnOnce(&CachedReader<RocksReader>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let store = self.weak_reader()?;
        let read = move || {
            let store = store.upgrade().ok_or(ReadError::Restarting)?;
            let result = match kind {
                ReadKind::Title => read(&store),
                ReadKind::Scan => {
                    let deadline = Clock::wall().plus_ms(to_ms(SCAN_STEP_MAX));
                    read(&store.with_reader(store.tables().with_deadline(deadline)))
                }
            };
            if let Err(StoreError::WouldBlock) = result { Err(ReadError::TimedOut) } else { Ok(result?) }
        };
        let result = match self.shared.readers.submit(kind, read) {
            Some(answer) => match with_timeout(DISK_TIMEOUT, answer).await {
                Some(answer) => answer.expect("reading does not panic"),
                None => Err(ReadError::TimedOut),
            },
            None => Err(ReadError::Overloaded),
        };
        let outcome = match &result {
            Err(ReadError::Overloaded | ReadError::TimedOut) => ReadOutcome::Late,
            Err(ReadError::Store(StoreError::Io(_))) => ReadOutcome::DiskError,
            Ok(_) | Err(_) => ReadOutcome::Answered,
        };
        self.shared.instruments.health.reads.record_outcome(outcome, self.now().mono);
        result
    }

    /// Uses the store on a thread of its own, for the long steps of a job that runs one at a time.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&CachedReader<RocksReader>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let store = self.weak_reader()?.upgrade().ok_or(ReadError::Restarting)?;
        Ok(spawn_blocking(move || work(&store)).await.expect("the work does not panic")?)
    }

    /// Returns the current store, for a job that takes long enough to outlive it.
    pub(crate) fn job_store(&self) -> Result<JobStore, ReadError> {
        self.weak_reader().map(JobStore)
    }

    /// Number of reads of this kind that wait for a thread.
    pub(crate) fn queued_reads(&self, kind: ReadKind) -> usize {
        self.shared.readers.queued(kind)
    }

    fn weak_reader(&self) -> Result<Weak<CachedReader<RocksReader>>, ReadError> {
        let incarnation = self.incarnation();
        Ok(Arc::downgrade(&incarnation.active.as_ref().ok_or(ReadError::Restarting)?.reader))
    }
}

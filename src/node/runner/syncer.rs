//! Syncs the write-ahead log on a separate thread, so that the driver keeps working meanwhile.

use std::{io, sync::Arc, thread, time::Duration};

use playmark_core::store::StoreError;
use playmark_rocks::RocksReader;
use playmark_util::clock::Clock;
use tokio::{sync::mpsc, time::timeout};

use crate::Counters;

/// Maximum time that a failed driver waits for the running sync. Then it reports only its own error.
const LAST_SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// The driver's handle to the sync thread. Dropping it ends the thread after the current sync.
///
/// The driver runs one sync at a time, so each channel holds at most one message.
pub(crate) struct Syncer {
    requests: mpsc::Sender<()>,
    results: mpsc::Receiver<Result<(), StoreError>>,
}

impl Syncer {
    /// Starts the thread, which keeps the store open until it ends.
    pub(crate) fn start(store: RocksReader, clock: Clock, counters: Arc<Counters>) -> io::Result<Self> {
        let (requests, mut requested) = mpsc::channel(1);
        let (finished, results) = mpsc::channel(1);
        thread::Builder::new().name("syncer".into()).spawn(move || {
            while requested.blocking_recv().is_some() {
                let began = clock.since_start();
                let result = store.sync_wal();
                counters.syncs.record(clock.since_start().saturating_sub(began));
                // The driver may have ended during the sync.
                let _ = finished.blocking_send(result);
            }
        })?;
        Ok(Self { requests, results })
    }

    /// Requests a sync, which covers all commits so far.
    pub(super) fn request(&self) {
        self.requests.try_send(()).expect("the previous sync has finished");
    }

    /// Waits for the result of the requested sync. This method is cancel safe.
    pub(super) async fn finished(&mut self) -> Result<(), StoreError> {
        self.results.recv().await.expect("the sync thread outlives its handle")
    }

    /// Ends the thread after the driver has failed with `error`, and adds the error of the running sync.
    ///
    /// Commits and syncs share the log. RocksDB gives the disk's error only to the one that fails
    /// first, and tells the other that there was an earlier error. Either can be the first.
    pub(super) async fn add_sync_error(mut self, error: StoreError) -> StoreError {
        let StoreError::Io(reason) = &error else { return error };
        drop(self.requests);
        match timeout(LAST_SYNC_TIMEOUT, self.results.recv()).await {
            Ok(Some(Err(StoreError::Io(sync)))) => StoreError::Io(format!("{sync}; {reason}")),
            _ => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A handle whose sync is running, and the sender of its result.
    fn running_sync() -> (Syncer, mpsc::Sender<Result<(), StoreError>>) {
        let (finished, results) = mpsc::channel(1);
        (Syncer { requests: mpsc::channel(1).0, results }, finished)
    }

    #[tokio::test(start_paused = true)]
    async fn failed_commit_does_not_hide_the_error_of_a_sync_that_returns_later() {
        let (syncer, finished) = running_sync();
        tokio::spawn(async move { finished.send(Err(StoreError::Io("bad disk".into()))).await });
        let error = syncer.add_sync_error(StoreError::Io("earlier error".into())).await;
        assert_eq!(error.to_string(), "the store failed: bad disk; earlier error");
    }

    #[tokio::test(start_paused = true)]
    async fn hung_sync_does_not_hide_a_failed_commit() {
        let (syncer, _finished) = running_sync();
        let error = syncer.add_sync_error(StoreError::Io("bad disk".into())).await;
        assert_eq!(error.to_string(), "the store failed: bad disk");
    }

    #[tokio::test(start_paused = true)]
    async fn corruption_stays_corruption_if_the_sync_fails_too() {
        let (syncer, finished) = running_sync();
        finished.try_send(Err(StoreError::Io("bad disk".into()))).unwrap();
        let error = syncer.add_sync_error(StoreError::Corrupt("bad checksum".into())).await;
        assert!(matches!(error, StoreError::Corrupt(_)), "{error}");
    }
}

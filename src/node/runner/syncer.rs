//! Syncs the write-ahead log on a separate thread, so that the driver keeps working meanwhile.

use std::{io, sync::Arc, thread};

use playmark_core::store::StoreError;
use playmark_rocks::RocksReader;
use tokio::sync::mpsc;

use crate::lifecycle::context::NodeContext;

/// The driver's handle to the sync thread. Dropping it ends the thread after the current sync.
///
/// The driver runs one sync at a time, so each channel holds at most one message.
pub(crate) struct Syncer {
    requests: mpsc::Sender<()>,
    results: mpsc::Receiver<Result<(), StoreError>>,
}

impl Syncer {
    /// Starts the thread, which keeps the store open until it ends.
    pub(crate) fn start(store: RocksReader, context: Arc<NodeContext>) -> io::Result<Self> {
        let (requests, mut requested) = mpsc::channel(1);
        let (finished, results) = mpsc::channel(1);
        thread::Builder::new().name("syncer".into()).spawn(move || {
            while requested.blocking_recv().is_some() {
                let began = context.clock.since_start();
                let result = store.sync_wal();
                context.counters.syncs.record(context.clock.since_start().saturating_sub(began));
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
}

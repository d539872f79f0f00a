//! Runs a node's backups one at a time, on request and on a schedule.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use playmark_core::crdt::WallTime;
use playmark_util::tasks::keep_running;
use tokio::{
    sync::{Notify, watch},
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    create::Backup,
    erasure_log::Watermarking,
    inventory::{BackupInventory, list_leftovers},
    retention::{BackupOptions, NodeBackups},
    room::make_room,
    upload::{UploadStatus, Uploads},
};
use crate::{Handle, ReadError, Readiness, jobs::pacer::Job};

/// Interval at which the node looks for the latest backup, and whether the next one is due.
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(10);

/// Pause after a failure. Usually the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_mins(10);

/// Interval at which a shutdown checks the last upload.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);

/// Maximum time for which a shutdown waits for the erasure log and its upload.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The backups of a running node.
#[derive(Debug)]
pub struct Backups {
    node: Handle,
    /// Their directory and schedule.
    pub options: BackupOptions,
    started: Mutex<Option<Arc<Backup>>>,
    inventory: Mutex<BackupInventory>,
    /// Tells the schedule of a backup that has ended.
    ended: Notify,
    uploads: Option<Uploads>,
}

impl Backups {
    /// Starts the uploads, and the schedule, which makes no backup until `is_serving` is true.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn spawn(
        node: Handle,
        options: BackupOptions,
        is_serving: watch::Receiver<bool>,
    ) -> io::Result<Arc<Self>> {
        node.pacer().set_interval(Job::Backup, options.interval);
        let uploads =
            options.bucket.as_ref().zip(node.backup_source().erasure_log.clone()).map(|(bucket, log)| {
                Uploads::start(bucket, node.name().cluster(), log, Arc::clone(node.pacer()))
            });
        let backups = Arc::new(Self {
            node,
            options,
            started: Mutex::default(),
            inventory: Mutex::default(),
            ended: Notify::new(),
            uploads: uploads.transpose()?,
        });
        tokio::spawn(keep_running(Arc::clone(&backups), move |it| it.run_schedule(is_serving.clone())));
        Ok(backups)
    }

    /// The last backup that this process has started.
    pub fn last_started(&self) -> Option<Arc<Backup>> {
        self.started.lock().clone()
    }

    /// The state of the disks, a few seconds ago.
    pub fn inventory(&self) -> BackupInventory {
        self.inventory.lock().clone()
    }

    /// `None` without a bucket.
    pub fn uploads(&self) -> Option<UploadStatus> {
        self.uploads.as_ref().map(Uploads::status)
    }

    /// Starts a backup on a blocking thread. Returns `None` if one is already running.
    pub fn start(self: &Arc<Self>) -> Result<Option<Arc<Backup>>, ReadError> {
        let Self { node, options, .. } = &**self;
        let mut started = self.started.lock();
        if started.as_ref().is_some_and(|backup| backup.result().is_none()) {
            return Ok(None);
        }
        let store = node.job_store()?;
        let backup = Backup::new(options, node.name(), node.cluster_id(), node.replica(), node.now());
        let running = Arc::clone(started.insert(Arc::new(backup)));
        let backups = Arc::clone(self);
        let creating = {
            let backup = Arc::clone(&running);
            let source = node.backup_source().clone();
            let pacer = Arc::clone(node.pacer());
            store.spawn_blocking(move |store| backup.create(store, &source, &pacer))
        };
        tokio::spawn(async move {
            running.finish(creating).await;
            if let Some(Err(error)) = running.result() {
                tracing::error!(error, "backup failed");
            }
            backups.ended.notify_one();
        });
        Ok(started.clone())
    }

    /// Logs and uploads the last erasures before a shutdown. The operator may be about to restore.
    pub async fn flush(&self) {
        let flush = async {
            let log = self.node.backup_source().erasure_log.clone()?;
            let store = self.node.job_store().ok()?;
            let vector = self.node.vector();
            let writer = Arc::clone(&log);
            let written =
                store.spawn_blocking(move |store| writer.maintain(store, &vector, Watermarking::Never));
            written.await.ok()?.ok()?;
            let uploads = self.uploads.as_ref()?;
            uploads.hurry();
            while !uploads.has_uploaded(&log.snapshot()?) {
                sleep(PROGRESS_INTERVAL).await;
            }
            Some(())
        };
        if timeout(FLUSH_TIMEOUT, flush).await.is_err() {
            tracing::warn!(
                "leaving the last erasures out of the erasure log or the bucket until the next start"
            );
        }
    }

    async fn run_schedule(self: Arc<Self>, mut is_serving: watch::Receiver<bool>) {
        loop {
            let backups = Arc::clone(&self);
            let was_serving = *is_serving.borrow_and_update();
            // Before the list, so that it has every backup that has ended.
            let may_start = self.may_start();
            let mut pause = SCHEDULE_INTERVAL;
            if let Ok(Err(error)) = spawn_blocking(move || backups.review_backups(was_serving)).await {
                // Without the list, every round would add a backup, and none could remove an old one.
                tracing::error!(%error, "cannot list backups: check that backup.dir is readable");
                pause = RETRY_INTERVAL;
            } else if was_serving && may_start && self.is_due() {
                // If the store is being reopened, the next round tries again.
                let _ = self.start();
            }
            tokio::select! {
                () = sleep(pause) => {}
                () = self.ended.notified() => {}
                Ok(()) = is_serving.changed() => {}
            }
        }
    }

    /// Whether no backup is running, or has failed lately.
    fn may_start(&self) -> bool {
        self.last_started().is_none_or(|last| match last.result() {
            None => false,
            Some(result) => result.is_ok() || self.node.now().mono.since(last.made_at.mono) >= RETRY_INTERVAL,
        })
    }

    /// Removes expendable backups, refreshes the inventory, and passes the other backups to the upload.
    fn review_backups(&self, is_serving: bool) -> io::Result<()> {
        let Self { node, options, .. } = self;
        let name = node.name();
        let mut backups = NodeBackups::list(&options.dir, name.name(), name.cluster(), node.cluster_id())?;
        // A node that does not serve may need its backups, however old.
        let lacks_room = is_serving && !make_room(&mut backups, node, options)?;
        let NodeBackups { mut own, foreign, .. } = backups;
        // A backup from a clock that was ahead would stop the schedule until its time has come.
        let now_ms = node.now().wall.as_ms();
        own.retain(|&made_at_ms, _| made_at_ms <= now_ms);
        let made_at_ms = own.keys().next_back().copied();
        let leftovers = list_leftovers(&node.backup_source().store, options);
        *self.inventory.lock() = BackupInventory { made_at_ms, foreign, leftovers, lacks_room };
        if let Some(uploads) = &self.uploads {
            uploads.set_backups(Vec::from_iter(own));
        }
        Ok(())
    }

    fn is_due(&self) -> bool {
        let health = self.node.health();
        let BackupInventory { made_at_ms, lacks_room, .. } = self.inventory();
        let last = WallTime::from_ms(made_at_ms.unwrap_or_default());
        let turn = self.node.turn().for_backups();
        self.options.interval.is_some_and(|interval| self.node.now().wall >= turn.next_after(last, interval))
            && !lacks_room
            // With a wrong clock, the backup would get a wrong name and displace a good one.
            && health.clock_offset_ms.is_none()
            && health.readiness.is_some_and(Readiness::is_caught_up)
            // Only a node that is serving has its cell's descriptor, and knows this.
            && !self.node.cell().is_filling()
    }
}

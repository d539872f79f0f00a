//! The background tasks of a node. They outlive incarnations, and start again after a panic.

use std::sync::Arc;

use playmark_core::replica::ScrubPosition;
use playmark_util::tasks::keep_running;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::{
    Handle, Options,
    backup::log_erasures,
    deferral::{run_backpressure, run_sweeps},
    health::{
        Health,
        arrivals::{Arrivals, RECORD_INTERVAL},
        probe_slow_disk, watch_disk,
    },
    members::{RegionOutages, regions::watch_regions},
    purge::{run_purges, schedule::PurgeSchedule, watch_damaged_store},
    reads::scrub::load_for_scrub,
};

/// What the tasks need besides a handle. Each gets only its own field.
pub(super) struct Tasks {
    pub(super) health: Arc<Health>,
    pub(super) scrub_waits_at: watch::Sender<Option<ScrubPosition>>,
    pub(super) arrivals: Arc<Arrivals>,
    pub(super) outages: Arc<RegionOutages>,
    pub(super) purges: Arc<PurgeSchedule>,
}

impl Tasks {
    /// Starts all tasks, which run until the result is dropped.
    pub(super) fn spawn(self, node: &Handle, options: &Options) -> JoinSet<()> {
        let Self { health, scrub_waits_at, arrivals, outages, purges } = self;
        let mut tasks = JoinSet::new();
        tasks.spawn(watch_disk(options.store.clone(), options.reserve_bytes, Arc::clone(&health)));
        tasks.spawn(keep_running(node.clone(), move |node| record_arrivals(node, Arc::clone(&arrivals))));
        if options.replication.is_some() {
            let file = options.members.with_extension("unreachable");
            let watch = move |node| watch_regions(node, Arc::clone(&outages), file.clone());
            tasks.spawn(keep_running(node.clone(), watch));
        }
        if let Some(log) = node.backup_source().erasure_log.clone() {
            tasks.spawn(keep_running(node.clone(), move |node| log_erasures(node, Arc::clone(&log))));
        }
        tasks.spawn(keep_running(node.clone(), move |node| probe_slow_disk(node, Arc::clone(&health))));
        tasks.spawn(keep_running(node.clone(), move |node| load_for_scrub(node, scrub_waits_at.subscribe())));
        tasks.spawn(keep_running(node.clone(), run_sweeps));
        tasks.spawn(keep_running(node.clone(), run_backpressure));
        tasks.spawn(keep_running(node.clone(), move |node| run_purges(node, Arc::clone(&purges))));
        let store = options.store.clone();
        tasks.spawn(keep_running(node.clone(), move |node| watch_damaged_store(node, store.clone())));
        tasks
    }
}

/// Records the node's vector until it is dropped.
async fn record_arrivals(node: Handle, arrivals: Arc<Arrivals>) {
    loop {
        sleep(RECORD_INTERVAL).await;
        // The vector first, so that the node had all of it at the recorded time.
        let vector = node.vector();
        arrivals.record(&vector, node.now());
    }
}

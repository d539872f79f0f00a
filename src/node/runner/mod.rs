//! Runs the core's driver in a node, with the real clock, store and links.
//!
//! One thread owns the driver. It sleeps until a command, a link event, a finished sync or a timer
//! wakes it, and then runs one turn of [`playmark_core::driver`]. A second thread, the [`Syncer`],
//! only syncs, so a slow disk delays only the writes that must be durable.
//!
//! Rejected: encoding frames on other threads, which adds queues and a second order of events. Also rejected: pausing
//! after small commits so that more heartbeats share a turn, which saves no CPU time.

mod chunk_server;
mod commits;
mod host;
mod inbox;
mod links;
mod published;
mod shutdown;
mod syncer;

use std::{iter, mem, time::Duration};

use playmark_core::driver::{Driver, DriverPhase};
use tokio::{
    runtime::{self, Runtime},
    sync::mpsc,
    time::sleep,
};

pub(super) use chunk_server::ChunkServer;
pub(super) use commits::Commits;
pub(super) use host::NodeHost;
pub use inbox::{COMMIT_WRITES_MAX, INBOX_QUERIES_MAX, INBOX_WRITES_MAX};
pub(super) use inbox::{Command, INBOX_COMMANDS_MAX, PLAYER_PERMITS, PLAYER_WRITES_MAX, Reply};
pub use links::Links;
pub(super) use published::Published;
pub use shutdown::HANDOFF_TIMEOUT;
pub(super) use syncer::Syncer;

use playmark_core::{
    crdt::Monotonic,
    membership::ClusterIdentity,
    replica::{AntiEntropyStats, ClockCheck, Replica},
    store::{CachedStore, Store, StoreError},
};
use playmark_rocks::RocksStore;
use playmark_transport::LinkEvent;

use crate::{identity, instruments::Instruments};

/// Time from a commit until its sync starts, unless the previous sync is still running.
///
/// Peers count a write as replicated only after they have synced it. A longer interval delays
/// writes that wait for that. A shorter one keeps the device busy with syncs.
pub const SYNC_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum number of commands in a turn. They share one commit, and no request waits for more.
pub const TURN_COMMANDS_MAX: usize = 1_024;

/// Maximum number of link events in a turn. A frame carries up to a few hundred registers.
pub const TURN_EVENTS_MAX: usize = 64;

/// Maximum number of messages that a turn sends. The next turn starts immediately and sends the
/// rest.
pub const TURN_TRANSMITS_MAX: usize = 128;

/// Why an incarnation has ended.
#[derive(Debug, thiserror::Error)]
pub enum ExitReason {
    /// A requested shutdown completed cleanly.
    #[error("shutdown requested")]
    Shutdown,
    /// The store failed, and the outcome of the last writes is unknown.
    #[error(transparent)]
    StoreFailed(#[from] StoreError),
}

/// The driver with its inputs.
pub(super) struct Runner {
    driver: Driver<CachedStore<RocksStore>, Reply>,
    host: NodeHost,
    commands: mpsc::Receiver<Command>,
    /// Events of the links to the peers. Without a transport, the channel is closed.
    events: mpsc::Receiver<LinkEvent>,
    syncer: Syncer,
    /// The cluster identity that the store has.
    saved_cluster: ClusterIdentity,
    /// Anti-entropy counters at the end of the last turn.
    anti_entropy_stats: AntiEntropyStats,
}

impl Runner {
    /// Starts the driver of an incarnation.
    pub(super) fn new(
        replica: Replica<CachedStore<RocksStore>>,
        commands: mpsc::Receiver<Command>,
        events: mpsc::Receiver<LinkEvent>,
        host: NodeHost,
        syncer: Syncer,
    ) -> Result<Self, StoreError> {
        let saved_cluster = identity::read_cluster(replica.store().reader())?;
        // Opening the replica may have reissued writes.
        host.vector.send_replace(replica.vector().clone());
        host.instruments.health.report_readiness(replica.readiness());
        Ok(Self {
            driver: Driver::new(replica, ClockCheck::default(), SYNC_INTERVAL),
            host,
            commands,
            events,
            syncer,
            saved_cluster,
            anti_entropy_stats: AntiEntropyStats::default(),
        })
    }

    /// Runs the driver on this thread until the inbox is closed and empty, then shuts down.
    ///
    /// # Errors
    /// The store has failed. Waiting writers get no answer, so their outcome is unknown.
    pub(super) fn run(mut self) -> Result<(), StoreError> {
        // This runtime only waits for channels and timers.
        let runtime =
            runtime::Builder::new_current_thread().enable_time().build().expect("a timer needs only memory");
        if let Err(error) = self.serve(&runtime).and_then(|()| self.hand_off(&runtime)) {
            return Err(runtime.block_on(self.syncer.add_sync_error(error)));
        }
        self.driver.close(self.host.instruments.clock.now(), &mut self.host)?.close()?;
        Ok(())
    }

    /// Runs turns until the inbox is closed and empty.
    fn serve(&mut self, runtime: &Runtime) -> Result<(), StoreError> {
        while !self.commands.is_closed() || !self.commands.is_empty() {
            let commands = self.wait_for_work(runtime, self.driver.next_due())?;
            self.turn(commands)?;
        }
        Ok(())
    }

    /// Sleeps until there is work or `deadline` has passed. Returns the commands for the next turn.
    ///
    /// # Errors
    /// A sync has failed.
    fn wait_for_work(&mut self, runtime: &Runtime, deadline: Monotonic) -> Result<Vec<Command>, StoreError> {
        let Instruments { clock, health, .. } = &self.host.instruments;
        let mut commands = Vec::new();
        runtime.block_on(async {
            tokio::select! {
                // The sync comes first, so that a flood of commands cannot delay its result.
                biased;
                result = self.syncer.finished() => {
                    result?;
                    health.sync_timer.stop(clock.now().mono);
                    self.driver.mark_synced();
                }
                Some(command) = self.commands.recv() => commands.push(command),
                Some(event) = self.events.recv() => self.host.events.push_back(event),
                () = sleep(deadline.since(clock.now().mono)) => {}
            }
            Ok::<_, StoreError>(())
        })?;
        // Each turn takes from both queues, so that neither clients nor peers can starve the other.
        commands.extend(queued(&mut self.commands).take(TURN_COMMANDS_MAX - commands.len()));
        self.take_events();
        Ok(commands)
    }

    /// Takes link events up to the limit of a turn, and records whether the node keeps up with them.
    fn take_events(&mut self) {
        let room = TURN_EVENTS_MAX - self.host.events.len();
        self.host.events.extend(queued(&mut self.events).take(room));
        if self.events.is_closed() {
            return;
        }
        let Instruments { clock, health, .. } = &self.host.instruments;
        // A node with a full disk drops its peers' data, so it is behind even if the queue is empty.
        if health.flags().drops_peer_data() {
            health.gap.record_dropped(clock.now().mono);
        } else if self.host.events.len() < TURN_EVENTS_MAX {
            health.gap.record_drained(clock.now().mono);
        }
    }

    /// Runs one turn: commits, answers, starts a sync if one is due, and sends.
    fn turn(&mut self, commands: Vec<Command>) -> Result<(), StoreError> {
        let clock = self.host.instruments.clock;
        let began = clock.now();
        self.host.instruments.health.turn_timer.start(DriverPhase::Staging, began.mono);

        let mut requests = Vec::new();
        let mut queries = Vec::new();
        for command in commands {
            match command {
                Command::Write(request) => requests.push(request),
                Command::Query(query, _permit) => queries.push(query),
                Command::Upkeep(step, _permit) => step(self.driver.replica_mut())?,
                Command::Shutdown => self.commands.close(),
            }
        }
        let is_for_others = !requests.is_empty() || !self.host.events.is_empty();
        // The events of this turn may carry the data of a cluster that the transport has just joined.
        self.save_cluster()?;
        self.driver.turn(requests, began, &mut self.host)?;
        // The replica may have caught up in this turn, and no peer must learn that before the ID is saved.
        self.save_cluster()?;
        for query in queries {
            query(self.driver.replica());
        }
        self.start_sync(began.mono);
        // Statuses tell peers the time, so a slow commit must not make it stale.
        self.driver.send(TURN_TRANSMITS_MAX, clock.now(), &mut self.host)?;

        self.publish_progress();
        self.report_anti_entropy();
        let Instruments { health, pacer, .. } = &self.host.instruments;
        health.report_clock(self.driver.clock_check(), began, clock.wall_adjustment_ms());
        let ended = clock.now().mono;
        health.turn_timer.stop(ended);
        health.load.record(began.mono, ended);
        if is_for_others {
            pacer.report_load(health.load.percent());
        }
        Ok(())
    }

    /// Publishes how far the peers and the scrub have come.
    fn publish_progress(&mut self) {
        let published = &self.host.published;
        let confirmed = self.driver.replica().confirmed_by_peers();
        published.confirmed_by_peers.send_if_modified(|known| mem::replace(known, confirmed) != confirmed);
        if let Some(position) = self.driver.replica_mut().take_scrub_wait() {
            published.scrub_waits_at.send_replace(Some(position));
        }
    }

    /// Updates the standing of the store in its cluster, and saves the cluster identity if it has changed.
    fn save_cluster(&mut self) -> Result<(), StoreError> {
        let replica = self.driver.replica_mut();
        let cluster = {
            let mut cluster = self.host.published.cluster.lock();
            if replica.readiness().is_caught_up() {
                cluster.record_serving(replica.peers().len());
            }
            *cluster
        };
        if cluster != self.saved_cluster {
            identity::save_cluster(replica.store_mut(), cluster)?;
            self.saved_cluster = cluster;
        }
        Ok(())
    }

    /// Starts a sync if one is due by this time. The watchdog reports it if it hangs.
    fn start_sync(&mut self, due_by: Monotonic) {
        if self.driver.start_sync(due_by) {
            let Instruments { clock, health, .. } = &self.host.instruments;
            health.sync_timer.start(clock.now().mono);
            self.syncer.request();
        }
    }

    /// Counts the anti-entropy results of the turn, and logs differences that should never occur.
    fn report_anti_entropy(&mut self) {
        let after = self.driver.replica().anti_entropy_stats();
        let before = mem::replace(&mut self.anti_entropy_stats, after);
        let registers = after.mismatches - before.mismatches;
        let shards = after.scrub_errors - before.scrub_errors;
        let counters = &self.host.instruments.counters;
        counters.anti_entropy_rounds.add(after.rounds - before.rounds);
        counters.anti_entropy_mismatches.add(registers);
        counters.scrub_errors.add(shards);
        if registers > 0 {
            tracing::error!(registers, "registers unexpectedly differ from a peer's: repairing them");
        }
        if shards > 0 {
            tracing::error!(shards, "registers modified externally: check the disk");
        }
    }
}

/// Iterates over the messages that are already in a channel.
fn queued<T>(receiver: &mut mpsc::Receiver<T>) -> impl Iterator<Item = T> {
    iter::from_fn(|| receiver.try_recv().ok())
}

//! Puts a node together, starts it and shuts it down.

use std::{net::SocketAddr, sync::Arc};

use playmark_transport::Transport;
use playmark_util::clock::Clock;
use tokio::{sync::oneshot, task::JoinHandle};

use crate::{
    Handle, NodeError, Options, StartError,
    backup::BackupSource,
    cell::descriptor::PublishedDescriptor,
    deferral::Deferrals,
    handle::PartStates,
    health::start_watchdog,
    instruments::Instruments,
    lifecycle::{
        damage::DamageNotice,
        incarnation::Launcher,
        supervisor::{Supervisor, log_start},
        tasks::Tasks,
    },
    members::MembersFile,
    profiles::LargeReads,
    reads::pool::ReaderPool,
    runner::Published,
};

/// A running node. Dropping it shuts the node down.
#[derive(Debug)]
pub struct Node {
    handle: Handle,
    replication_addr: Option<SocketAddr>,
    shutdown: oneshot::Sender<()>,
    supervisor: JoinHandle<Result<(), NodeError>>,
}

impl Node {
    /// Opens the store, starts the first incarnation, and connects to the peers.
    ///
    /// # Panics
    /// Panics outside of a tokio runtime.
    pub fn start(mut options: Options, clock: Clock) -> Result<Self, StartError> {
        let instruments = Instruments::new(clock);
        let readers = ReaderPool::start(options.cores, &instruments).map_err(StartError::Thread)?;
        let parts = create_parts(&options, &instruments);
        let descriptor =
            PublishedDescriptor::new(Arc::clone(&parts.deferrals), Arc::clone(&parts.subscribers));
        let published = Arc::new(Published::new(descriptor));
        let launcher = Launcher {
            instruments: instruments.clone(),
            published: Arc::clone(&published),
            damage: Arc::clone(&parts.damage),
            purges: Arc::clone(&parts.purges),
            subscribers: Arc::clone(&parts.subscribers),
            arrivals: Arc::clone(&parts.arrivals),
            members_file: parts.members_file.clone(),
        };

        let running = launcher.start_first(&options)?;
        // Only now, because the store's lock proves that no other process is making a backup.
        parts.backup_source.remove_checkpoint();
        parts.deferrals.replay(running.incarnation.replica, clock.now().mono);
        start_watchdog(&instruments.health, clock).map_err(StartError::Thread)?;
        let active = running.incarnation.active.as_ref().expect("it has just started");
        let replication_addr = active.links.lock().as_ref().map(Transport::local_addr);
        if let Some(replication) = &mut options.replication
            && let Some(address) = replication_addr
        {
            // Peers know this port, so the next incarnation must use it too.
            replication.listen = address;
        }

        let tasks = Tasks {
            health: Arc::clone(&instruments.health),
            scrub_waits_at: published.scrub_waits_at.clone(),
            arrivals: Arc::clone(&parts.arrivals),
            outages: Arc::clone(&parts.outages),
            purges: Arc::clone(&parts.purges),
        };
        let incarnation = Arc::clone(&running.incarnation);
        let handle = Handle::new(&options, instruments, published, readers, parts, incarnation);
        log_start(&handle, None);
        let tasks = tasks.spawn(&handle, &options);
        let (shutdown, shutdown_requested) = oneshot::channel();
        let supervisor = Supervisor::new(options, launcher, handle.clone(), shutdown_requested, tasks);
        let supervisor = tokio::spawn(supervisor.run(running));
        Ok(Self { handle, replication_addr, shutdown, supervisor })
    }

    /// Returns a handle for requests.
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// The address at which the node listens for peers; `None` without replication.
    pub fn replication_addr(&self) -> Option<SocketAddr> {
        self.replication_addr
    }

    /// Waits until the node has shut down or cannot restart.
    pub async fn stopped(&mut self) -> Result<(), NodeError> {
        (&mut self.supervisor).await.unwrap_or(Err(NodeError::Panicked))
    }

    /// Shuts down: rejects new requests, commits deferred heartbeats and queued writes, syncs, and notifies
    /// the peers.
    pub async fn shut_down(self) -> Result<(), NodeError> {
        self.handle.operator().stop_accepting();
        self.handle.operator().drain_deferred().await;
        // Fails if the node has already ended.
        let _ = self.shutdown.send(());
        self.supervisor.await.unwrap_or(Err(NodeError::Panicked))
    }
}

fn create_parts(options: &Options, instruments: &Instruments) -> PartStates {
    PartStates {
        large_profiles: Arc::default(),
        arrivals: Arc::default(),
        deferrals: Arc::new(Deferrals::new(&options.store, options.deferral)),
        large_reads: LargeReads::new(options.large_reads_bytes),
        subscribers: Arc::default(),
        backup_source: BackupSource::new(options, instruments.clock, &instruments.pacer),
        purges: Arc::default(),
        damage: Arc::new(DamageNotice::new(&options.store)),
        members_file: MembersFile::new(options.members.clone()),
        outages: Arc::default(),
    }
}

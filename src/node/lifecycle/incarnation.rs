//! One incarnation of the replica, from opening its store until the store is closed.

use std::{sync::Arc, thread, time::Duration};

use parking_lot::Mutex;
use playmark_core::{
    cells::CellDescriptor,
    crdt::{ReplicaId, Version, VersionVector},
    membership::Members,
    replica::{Replica, forget_origin, is_restored},
    store::{Batch, CachedReader, CachedStore, CommitMode, Store, StoreError},
};
use playmark_rocks::{RocksReader, RocksStore};
use playmark_transport::{LinkEvent, Transport, TransportError, TransportOptions};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::{JoinSet, spawn_blocking},
    time::sleep,
};

use crate::{
    ExitReason, Options,
    backup::has_files_of_earlier_store,
    changes::{Subscribers, follow_changes},
    health::{
        StoreFiles,
        arrivals::{Arrivals, newest_write},
    },
    identity,
    instruments::Instruments,
    lifecycle::{
        cluster_name,
        damage::{self, DamageNotice, PendingRepair},
        peer_setup::{PeerSetup, StorePast, start_mode},
    },
    members::{self, MembersFile},
    purge::schedule::PurgeSchedule,
    runner::{ChunkServer, Command, INBOX_COMMANDS_MAX, NodeHost, Published, Runner, Syncer},
};

/// Maximum number of link events that wait for the driver: 16 MiB of the longest frames. If the
/// queue is full, the node stops reading its links, and the peers wait.
pub const EVENTS_MAX: usize = 256;

/// Interval at which a closing store is checked for readers. A read takes microseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// What an incarnation leaves to the next one.
pub(crate) struct PreviousIncarnation {
    pub(crate) exit_reason: ExitReason,
    /// The known members, kept in memory because their file may be on the failed disk.
    pub(crate) members: Members,
}

/// An incarnation, as other layers see it.
#[derive(Clone)]
pub(crate) struct Incarnation {
    pub(crate) replica: ReplicaId,
    /// Whether the store was restored from a backup, and had not caught up when it was opened.
    pub(crate) began_restored: bool,
    pub(crate) vector: watch::Receiver<VersionVector>,
    /// `None` after the incarnation has ended. Holding it keeps the store open.
    pub(crate) active: Option<ActiveResources>,
}

/// Resources that exist only while an incarnation runs.
#[derive(Clone)]
pub(crate) struct ActiveResources {
    /// Blocks its thread, so requests reach it only through [`Handle::read`](crate::Handle::read).
    pub(crate) reader: Arc<CachedReader<RocksReader>>,
    pub(crate) nonblocking_reader: CachedReader<RocksReader>,
    /// The driver's queue. After its last sender is dropped, the driver shuts down.
    pub(crate) inbox: mpsc::Sender<Command>,
    /// The links to the peers; `None` once they are closed.
    pub(crate) links: Arc<Mutex<Option<Transport>>>,
}

/// A running incarnation, as its owner sees it. Dropping it shuts it down.
pub(crate) struct RunningIncarnation {
    pub(crate) incarnation: Arc<Incarnation>,
    /// Tasks that follow committed state.
    tasks: JoinSet<()>,
    exit_reason: oneshot::Receiver<ExitReason>,
}

/// Starts incarnations, and hands each the state that it continues from the one before.
pub(super) struct Launcher {
    pub(super) instruments: Instruments,
    pub(super) published: Arc<Published>,
    pub(super) damage: Arc<DamageNotice>,
    pub(super) purges: Arc<PurgeSchedule>,
    pub(super) subscribers: Arc<Subscribers>,
    pub(super) arrivals: Arc<Arrivals>,
    pub(super) members_file: MembersFile,
}

impl Launcher {
    /// Starts the first incarnation of a process. Replaces the store if it is damaged.
    pub(super) fn start_first(&self, options: &Options) -> Result<RunningIncarnation, StartError> {
        match self.start(options, None) {
            Err(error) if error.is_store_damaged() => {
                tracing::error!(%error, "store damaged: replacing it");
                damage::replace_store(options, &members::read(&options.members))?;
                self.start(options, None)
            }
            result => result,
        }
    }

    /// Opens the store, starts an incarnation, and connects to the peers. Blocks on the disk.
    ///
    /// After an error, the store is closed.
    ///
    /// # Panics
    /// Panics outside of a tokio runtime.
    pub(super) fn start(
        &self,
        options: &Options,
        previous: Option<&PreviousIncarnation>,
    ) -> Result<RunningIncarnation, StartError> {
        let Instruments { clock, counters, health, pacer } = &self.instruments;
        let mut store = open_store(options, previous)?;
        let members = match previous {
            Some(previous) => previous.members.clone(),
            None => members::read(&options.members),
        };
        let peers = PeerSetup::new(options, &members);
        let repair = self.handle_lost_writes(options, &mut store, peers, previous)?;

        let reader = store.with_reader(store.tables().share_reader());
        let nonblocking_reader = store.with_reader(reader.tables().nonblocking());
        let log = store.tables().share_reader();
        let files =
            StoreFiles::open(&options.store, store.tables().share_reader()).map_err(StoreError::from)?;
        let (vector, published) = watch::channel(store.reader().vector()?);
        let began_restored = is_restored(store.reader())?;
        let replica = self.open_replica(options, store, &members, repair.as_ref())?;
        let id = replica.id();

        let (event_sender, events) = mpsc::channel(EVENTS_MAX);
        let transport = self.start_transport(options, &replica, members, event_sender)?;
        let (inbox, commands) = mpsc::channel(INBOX_COMMANDS_MAX);
        let chunk_server =
            ChunkServer::start(reader.clone(), Arc::clone(pacer)).map_err(StartError::Thread)?;
        let syncer = Syncer::start(log, *clock, Arc::clone(counters)).map_err(StartError::Thread)?;
        let host = NodeHost::new(self.instruments.clone(), Arc::clone(&self.published), vector, chunk_server);
        let runner = Runner::new(replica, commands, events, host, syncer)?;
        let exit_reason = spawn_driver(runner)?;

        // The tasks start last, so that none keeps the store open after an error.
        let mut tasks = JoinSet::new();
        tasks.spawn(files.watch(Arc::clone(health)));
        if let Some(repair) = repair {
            tasks.spawn(repair.finish_once_caught_up(Arc::clone(health)));
        }
        if let Some(links) = &transport {
            tasks.spawn(self.members_file.clone().keep_saved(links.members()));
        }
        let subscribers = Arc::clone(&self.subscribers);
        tasks.spawn(follow_changes(subscribers, reader.clone(), published.clone()));
        counters.incarnations.add(1);
        let reader = Arc::new(reader);
        let links = Arc::new(Mutex::new(transport));
        let active = Some(ActiveResources { reader, nonblocking_reader, inbox, links });
        let incarnation = Incarnation { replica: id, began_restored, vector: published, active };
        Ok(RunningIncarnation { incarnation: Arc::new(incarnation), tasks, exit_reason })
    }

    /// Prepares a store that may have lost writes for its repair, or refuses it if no peer can repair it.
    fn handle_lost_writes(
        &self,
        options: &Options,
        store: &mut CachedStore<RocksStore>,
        peers: PeerSetup,
        previous: Option<&PreviousIncarnation>,
    ) -> Result<Option<PendingRepair>, StoreError> {
        let mut repair = None;
        if peers.can_repair_damage() {
            repair = damage::accept_if_marked(&options.store, store, &self.damage)?;
        } else {
            damage::refuse_if_marked(&options.store, store)?;
            store.tables().share_reader().fail_on_corrupt_titles()?;
        }
        if previous.is_some() || peers.may_hide_a_rollback() {
            // The store may have lost writes that peers hold.
            let mut batch = Batch::default();
            forget_origin(&mut batch);
            store.commit(&batch, CommitMode::Synced)?;
        }
        Ok(repair)
    }

    /// Opens the replica, and publishes its state.
    fn open_replica(
        &self,
        options: &Options,
        mut store: CachedStore<RocksStore>,
        members: &Members,
        repair: Option<&PendingRepair>,
    ) -> Result<Replica<CachedStore<RocksStore>>, StoreError> {
        let mut cluster = identity::load_cluster(&mut store, self.instruments.clock.now().wall)?;
        let id = identity::load_replica_id(&mut store)?;
        self.purges.load(&mut store, self.instruments.clock.now())?;
        self.subscribers.start_incarnation(&store.reader().vector()?);
        self.published.descriptor.store(CellDescriptor::read(store.reader())?);
        let had_other_store = || {
            options
                .erasures
                .as_ref()
                .is_some_and(|dir| has_files_of_earlier_store(dir, &options.name, cluster.id))
        };
        let mode =
            start_mode(PeerSetup::new(options, members), StorePast::read(store.reader())?, had_other_store)?;
        let mut replica_options = options.replica_options(id, mode);
        if repair.is_some() {
            // Alone, the node would serve what the lost erasures had removed.
            replica_options.solo_timeout = Duration::MAX;
        }
        let now = self.instruments.clock.now();
        let mut replica = Replica::open(replica_options, store, now)?;
        // The list lacks members that joined while this node was down. Its peers still wait for
        // them.
        replica.handle_members(options.other_members(members));
        self.instruments.health.report_newest_write(newest_write(replica.vector()), now.wall);
        self.arrivals.record(replica.vector(), now);
        *self.published.origin.lock() = replica.origin();
        // A standalone node serves immediately, so even its first hello must say so.
        if replica.readiness().is_caught_up() {
            cluster.record_serving(0);
        }
        *self.published.cluster.lock() = cluster;
        Ok(replica)
    }

    /// Starts to connect to the peers. Returns `None` for a node without replication.
    fn start_transport(
        &self,
        options: &Options,
        replica: &Replica<CachedStore<RocksStore>>,
        members: Members,
        events: mpsc::Sender<LinkEvent>,
    ) -> Result<Option<Transport>, TransportError> {
        let Some(replication) = &options.replication else { return Ok(None) };
        let started_at = members.next_start(replica.id(), Version::new(self.instruments.clock.now().wall, 0));
        let transport_options = TransportOptions {
            cluster: Arc::clone(&self.published.cluster),
            ..replication.transport_options(
                &options.name,
                replica.id(),
                replica.origin(),
                started_at,
                members,
            )
        };
        Transport::start(transport_options, events).map(Some)
    }
}

impl RunningIncarnation {
    /// Waits until the incarnation has ended. Returns `None` if the driver has panicked.
    pub(crate) async fn wait(&mut self) -> Option<ExitReason> {
        (&mut self.exit_reason).await.ok()
    }

    /// Starts a shutdown: the driver finishes queued commands, syncs, and sends its last writes to
    /// peers.
    pub(crate) fn request_shutdown(&self) {
        if let Some(open) = &self.incarnation.active {
            // Fails only if the driver has already ended.
            let _ = open.inbox.try_send(Command::Shutdown);
        }
    }

    /// Closes the links, waits for the last reader, and closes the store. Its directory is free then.
    /// Returns the known members.
    pub(crate) async fn close(mut self, reason: &str) -> Members {
        self.tasks.shutdown().await;
        let mut members = Members::default();
        let Some(open) = self.incarnation.active.clone() else { return members };
        let links = open.links.lock().take();
        if let Some(links) = links {
            members = links.members().borrow().clone();
            links.close(reason).await;
        }
        let last = open.reader.tables().clone();
        drop((open, self.incarnation));
        while !last.is_last() {
            last.cancel_rewrite();
            sleep(POLL_INTERVAL).await;
        }
        // Closing may block on the disk. It does not panic.
        let _ = spawn_blocking(move || drop(last)).await;
        members
    }
}

fn open_store(
    options: &Options,
    previous: Option<&PreviousIncarnation>,
) -> Result<CachedStore<RocksStore>, StoreError> {
    damage::finish_replacement(&options.store)?;
    cluster_name::check(options)?;
    // Only the first incarnation may create the store.
    let open = if previous.is_none() { RocksStore::open } else { RocksStore::reopen };
    let store = CachedStore::new(open(&options.store, options.rocks)?, options.title_cache_bytes)?;
    cluster_name::adopt(options, store.reader())?;
    Ok(store)
}

/// Starts the driver's thread.
fn spawn_driver(runner: Runner) -> Result<oneshot::Receiver<ExitReason>, StartError> {
    let (exit_sender, exit_reason) = oneshot::channel();
    let thread = thread::Builder::new().name("driver".into()).spawn(move || {
        let reason = match runner.run() {
            Ok(()) => ExitReason::Shutdown,
            Err(error) => ExitReason::StoreFailed(error),
        };
        // The receiver may be gone.
        let _ = exit_sender.send(reason);
    });
    thread.map_err(StartError::Thread)?;
    Ok(exit_reason)
}

/// The node, or its next incarnation, cannot start. Only its store is left behind.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The transport cannot start.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The system cannot create a thread.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

impl StartError {
    /// Whether a later restart may succeed. The options of a node that has run before are valid.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::Store(StoreError::CannotOpen(_) | StoreError::CannotDecode { .. }) => false,
            Self::Store(StoreError::Io(_) | StoreError::Corrupt(_) | StoreError::WouldBlock)
            | Self::Transport(_)
            | Self::Thread(_) => true,
        }
    }

    /// Whether the node must replace its store.
    pub(crate) fn is_store_damaged(&self) -> bool {
        matches!(self, Self::Store(StoreError::Corrupt(_)))
    }
}

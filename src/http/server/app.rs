//! The state that all handlers share.

use std::{
    ops::Deref,
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use playmark_core::playback::{Claims, Policy, to_ms};
use playmark_node::{Backups, Handle, Ingest, WorkMeter};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

use crate::{
    listener::{
        connections::{CONNECTIONS_MAX, Connections},
        load::ThreadLoad,
        tls::Tls,
    },
    problems::Problem,
    server::{
        budget::{BODIES_BYTES, MemoryBudget},
        cells::{Cells, check_whole_service},
        guard::RequestGuard,
        metrics::RequestMetrics,
        streams::{STREAMS_MAX, Streams},
        tokens::Tokens,
    },
};

/// Maximum number of concurrent requests that read whole shards. Each of them keeps a core busy.
const SHARD_SCANS_MAX: usize = 2;

/// Default time for a page of the change feed: well below the timeouts of requests, also between cells.
const CHANGE_PAGE_DURATION: Duration = Duration::from_secs(3);

/// The state that all handlers share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct App(Arc<AppState>);

/// The components of an [`App`], which do not depend on each other.
#[derive(Debug)]
pub struct AppState {
    pub(crate) node: Handle,
    pub(crate) tokens: Tokens,
    pub(crate) policy: Policy,
    pub(crate) guard: RequestGuard,
    /// The connections of the server, for its metrics.
    pub connections: Connections,
    /// The memory for large requests.
    pub budget: MemoryBudget,
    /// The certificate of the server, for the status.
    pub tls: Option<Tls>,
    /// The base URL of `http.listen`, for the console.
    pub players_url: Option<String>,
    /// Whether `http.listen` is open. A server that opens it late sets this to `false` until then.
    pub is_open_to_players: watch::Sender<bool>,
    /// Whether it stays closed until an operator opens the restored cluster.
    pub(crate) is_held: AtomicBool,
    /// Whether the Helm chart's readiness probe decides which nodes get requests.
    pub has_readiness_probe: bool,
    pub(crate) metrics: RequestMetrics,
    /// `None` without `backup.dir`, which makes requests for backups fail.
    pub backups: Option<Arc<Backups>>,
    /// The event streams.
    pub streams: Streams,
    /// Time after which the change feed returns a partial page.
    pub change_page_duration: Duration,
    /// The cells of the service. `None` if it is one cluster without `cells_file`.
    pub cells: Option<Cells>,
    shard_scans: Semaphore,
    /// The write limit of `guard`, as the node sees it.
    work_meter: Arc<dyn WorkMeter>,
}

impl From<AppState> for App {
    fn from(state: AppState) -> Self {
        Self(Arc::new(state))
    }
}

impl Deref for App {
    type Target = AppState;

    fn deref(&self) -> &AppState {
        &self.0
    }
}

impl App {
    /// Records the metrics for the console. Never returns.
    pub async fn record_metrics(self) {
        self.metrics.history.record(&self.node, &self.metrics.latency).await;
    }

    /// Keeps the token issuer's keys up to date, if there is an issuer, and saves a copy in `file`.
    pub async fn fetch_issuer_keys(self, file: PathBuf) {
        if let Some(auth) = &self.guard.auth {
            auth.fetch_keys(&file).await;
        }
    }

    /// Waits for what a caught-up node still needs to serve players: the first fetch of the
    /// issuer's keys, and its cell's descriptor.
    pub async fn prepare_for_players(&self) {
        if let Some(auth) = &self.guard.auth {
            auth.wait_for_first_fetch().await;
        }
        if let Some(cells) = &self.cells {
            cells.wait_for_descriptor(&self.node).await;
        }
    }

    /// Keeps in touch with the other cells, if there are any.
    pub async fn watch_cells(self) {
        if let Some(cells) = &self.cells {
            cells.run(&self.node, &self.tokens).await;
        }
    }
}

impl AppState {
    /// Creates the state for a node. `guard` checks its requests.
    pub fn new(node: Handle, tokens: impl Into<Tokens>, policy: Policy, guard: RequestGuard) -> Self {
        Self {
            node,
            tokens: tokens.into(),
            policy,
            work_meter: guard.limits.writes.clone(),
            guard,
            connections: Connections::new(CONNECTIONS_MAX, Vec::new()),
            budget: MemoryBudget::new(BODIES_BYTES),
            tls: None,
            players_url: None,
            is_open_to_players: watch::Sender::new(true),
            is_held: AtomicBool::default(),
            has_readiness_probe: false,
            metrics: RequestMetrics::default(),
            backups: None,
            streams: Streams::new(STREAMS_MAX),
            change_page_duration: CHANGE_PAGE_DURATION,
            cells: None,
            shard_scans: Semaphore::new(SHARD_SCANS_MAX),
        }
    }

    /// Waits for a permit to scan whole shards.
    pub(crate) async fn shard_scan_permit(&self) -> SemaphorePermit<'_> {
        self.shard_scans.acquire().await.expect("the semaphore is never closed")
    }

    /// Returns an error if the node cannot route requests, because its cells file is wrong or
    /// missing.
    pub(crate) fn check_cell(&self) -> Result<(), Problem> {
        let Some(cells) = &self.cells else { return check_whole_service(&self.node) };
        cells.contradiction(&self.node).map_or(Ok(()), |error| Err(error.into()))
    }

    /// Returns the node's write path for viewers' requests. The reads that a write causes count
    /// against the viewer's write limit.
    pub(crate) fn ingest(&self) -> Ingest<'_> {
        self.unmetered_ingest().with_meter(&self.work_meter)
    }

    /// Like [`Self::ingest`], for a service's own work, which must not use up a viewer's limit.
    pub(crate) fn unmetered_ingest(&self) -> Ingest<'_> {
        self.node.ingest(&self.policy, self.guard.limits.quota)
    }

    pub(crate) fn sign(&self, claims: &Claims) -> String {
        self.tokens.sign(claims, self.node.now().wall)
    }

    /// Returns the interval at which a player should send heartbeats. `player` is any string that
    /// is constant throughout the player's session.
    ///
    /// The interval grows with the load on the driver or the HTTP threads, and as the driver's
    /// queue fills. Other devices rarely read a position during playback, so a late heartbeat does
    /// no harm.
    pub(crate) fn heartbeat_interval_ms(&self, player: &str, load: ThreadLoad) -> u64 {
        to_ms(self.node.deferred().heartbeat_interval(self.policy.heartbeat_interval, player, load.percent))
    }
}

//! Simulated viewers. They watch, pause, seek, and change devices and regions, and they check the
//! answers they get.
//!
//! Only one viewer watches each title, so it knows the right answer: the position of its last
//! acknowledged heartbeat. When it continues on another device in another region, it sends the dot
//! of that acknowledgement and compares the answer. This is the oracle. An answer is wrong if it
//! claims to include that heartbeat but names another position. Answers marked as stale are counted
//! separately, because a region that is isolated cannot know better.
//!
//! A player waits for each response. Latency counts from when the heartbeat was due, so it includes
//! what a slow node delays. If a node does not respond before the player's timeout, the player sends
//! the same heartbeat to the next region. Any node accepts its token.
//!
//! If an answer names regions as unreachable, the player makes the fallback read of the SDK.

mod behaviour;
mod failover;
mod fallback_read;
mod film;
mod meter;
mod offline;
mod player;
mod recording;
mod requests;
mod stats;
mod viewer;
mod viewer_stats;
mod visibility;

pub use self::{
    meter::RegionStats,
    viewer_stats::{AckMs, Quantiles, ViewerStats, VisibleMs},
};

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use tokio::{
    sync::{RwLock, RwLockWriteGuard},
    task::JoinSet,
};

use self::{
    failover::Endpoint,
    film::Film,
    meter::Meter,
    stats::{AckedHeartbeat, StatsRecorder},
    viewer::Viewer,
    visibility::measure_visibility,
};
use crate::{
    api::{Api, ApiError},
    convergence::Title,
    history::Recorder,
    local::LocalCluster,
    topology::{CellName, RegionName, ViewersSpec},
    wan::PlayerPartitions,
};

/// All titles that this many viewers can watch.
pub(crate) fn all_titles(viewers: usize) -> Vec<Title> {
    let mut titles = Vec::new();
    for viewer in 0..u32::try_from(viewers).expect("a viewer's number is small") {
        titles.extend(Film::all(viewer).into_iter().map(Film::title));
    }
    titles
}

/// Running viewers. They stop when dropped.
#[derive(Debug)]
pub struct Viewers {
    shared: Arc<SharedState>,
    _tasks: JoinSet<()>,
}

/// State that all viewers share.
#[derive(Debug)]
struct SharedState {
    api: Api,
    player_partitions: PlayerPartitions,
    regions: Vec<Region>,
    // By the name of the cell.
    cell_meters: BTreeMap<String, Meter>,
    spec: ViewersSpec,
    // Each request takes a read lock. The write lock pauses all viewers.
    pause_lock: RwLock<()>,
    films: Mutex<BTreeSet<Film>>,
    device_changes: DeviceChangeCounts,
    stats: StatsRecorder,
    recorder: Recorder,
}

#[derive(Debug)]
struct Region {
    name: RegionName,
    // All nodes in the order in which a device tries them: its own region first, then by distance.
    nearest: Arc<[Endpoint]>,
    /// Number of requests so far.
    requests: AtomicUsize,
    meter: Meter,
}

#[derive(Debug, Default)]
struct DeviceChangeCounts {
    right: AtomicU64,
    stale: AtomicU64,
    wrong: AtomicU64,
    last_wrong: Mutex<Option<String>>,
}

/// Results of continuing on another device in another region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceChanges {
    /// The answer was the last acknowledged position.
    pub right: u64,
    /// The node reported that it lacks the last heartbeat.
    pub stale: u64,
    /// The node claimed to have the last heartbeat, but returned another position.
    pub wrong: u64,
    /// Description of the latest wrong answer.
    pub last_wrong: Option<String>,
}

impl Viewers {
    /// Starts the topology's viewers, spread evenly over its regions.
    pub fn start(cluster: &LocalCluster) -> Self {
        Self::start_recorded(cluster, Recorder::new(0))
    }

    /// The same, and records their requests.
    pub fn start_recorded(cluster: &LocalCluster, recorder: Recorder) -> Self {
        let spec = &cluster.topology().viewers;
        let shared = Arc::new(SharedState {
            api: cluster.api().clone(),
            player_partitions: cluster.wan().player_partitions().clone(),
            regions: regions(cluster),
            cell_meters: cluster
                .topology()
                .cells
                .iter()
                .map(|cell| (cell.to_string(), Meter::default()))
                .collect(),
            spec: spec.clone(),
            pause_lock: RwLock::new(()),
            films: Mutex::default(),
            device_changes: DeviceChangeCounts::default(),
            stats: StatsRecorder::new(),
            recorder,
        });
        let mut tasks = JoinSet::new();
        for number in 0..spec.count {
            tasks.spawn(Viewer::new(number, cluster.topology().seed, Arc::clone(&shared)).run());
        }
        for from in 0..shared.regions.len() {
            for to in (0..shared.regions.len()).filter(|&to| to != from) {
                tasks.spawn(measure_visibility(Arc::clone(&shared), from, to));
            }
        }
        Self { shared, _tasks: tasks }
    }

    /// Pauses all viewers. Waits for requests in flight, and blocks new ones while the guard lives.
    pub async fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.shared.pause_lock.write().await
    }

    /// The recorder of all requests.
    pub fn recorder(&self) -> &Recorder {
        &self.shared.recorder
    }

    /// All titles watched so far.
    pub fn titles(&self) -> Vec<Title> {
        self.shared.films().iter().map(|film| film.title()).collect()
    }

    /// Measurements of each region since the previous call.
    pub fn take_region_stats(&self) -> Vec<(RegionName, RegionStats)> {
        self.shared.regions.iter().map(|region| (region.name.clone(), region.meter.take_stats())).collect()
    }

    /// The same for the viewers whose profiles are in a cell.
    pub fn take_cell_stats(&self, cell: &CellName) -> RegionStats {
        self.shared.cell_meters.get(cell.as_str()).map_or_default(Meter::take_stats)
    }

    /// Statistics of all viewers since the start.
    pub fn stats(&self) -> ViewerStats {
        let changes = self.device_changes();
        let resumes = changes.right + changes.stale + changes.wrong;
        #[expect(clippy::cast_precision_loss, reason = "a share that is shown with two digits")]
        let wrong_percent = (resumes > 0).then(|| changes.wrong as f64 * 100.0 / resumes as f64);
        let wrong_resumes = changes.wrong;
        let stale_resumes = changes.stale;
        ViewerStats { resumes, wrong_resumes, wrong_percent, stale_resumes, ..self.shared.stats.stats() }
    }

    /// Counts and records the acknowledged heartbeats that a node lacks, for up to `max` titles.
    /// All viewers must be paused, and all nodes must have converged.
    ///
    /// # Errors
    /// If the node does not respond.
    pub async fn count_lost(&self, node: &str, max: usize) -> Result<u64, ApiError> {
        let acked = self.shared.stats.last();
        let step = acked.len().div_ceil(max).max(1);
        let mut missing = 0;
        for (film, AckedHeartbeat { dot, .. }) in acked.into_iter().step_by(step) {
            let profile = film.profile();
            let content = film.content();
            let point = self.shared.api.resume_point(node, &profile, &content, Some(&dot)).await?;
            missing += u64::from(point.stale);
        }
        self.shared.stats.lost(missing);
        Ok(missing)
    }

    /// Results of all changes of device and region so far.
    pub fn device_changes(&self) -> DeviceChanges {
        let counts = &self.shared.device_changes;
        DeviceChanges {
            right: counts.right.load(Relaxed),
            stale: counts.stale.load(Relaxed),
            wrong: counts.wrong.load(Relaxed),
            last_wrong: counts.last_wrong().clone(),
        }
    }
}

impl SharedState {
    /// Records that a viewer starts to watch a film.
    fn add_film(&self, film: Film) {
        self.films().insert(film);
    }

    fn films(&self) -> MutexGuard<'_, BTreeSet<Film>> {
        self.films.lock().expect("no thread panics while it holds the lock")
    }
}

impl DeviceChangeCounts {
    fn record_wrong(&self, message: String) {
        self.wrong.fetch_add(1, Relaxed);
        *self.last_wrong() = Some(message);
    }

    fn last_wrong(&self) -> MutexGuard<'_, Option<String>> {
        self.last_wrong.lock().expect("no thread panics while it holds the lock")
    }
}

impl Region {
    /// The nodes to try for a request. Those of the region take turns, as behind a load balancer.
    fn next_route(&self) -> Arc<[Endpoint]> {
        let own =
            self.nearest.iter().take_while(|endpoint| endpoint.region == self.nearest[0].region).count();
        let mut route = self.nearest.to_vec();
        route[..own].rotate_left(self.requests.fetch_add(1, Relaxed) % own);
        route.into()
    }

    /// The first node of the region.
    fn first_url(&self) -> &str {
        &self.nearest[0].url
    }
}

fn regions(cluster: &LocalCluster) -> Vec<Region> {
    let topology = cluster.topology();
    let mut regions = Vec::new();
    for home in &topology.regions {
        let mut nearest = Vec::new();
        for name in topology.nearest(&home.name) {
            let region =
                topology.regions.iter().position(|region| region.name == name).expect("it is one of them");
            nearest.extend(cluster.urls(&name).into_iter().map(|url| Endpoint { region, url }));
        }
        regions.push(Region {
            name: home.name.clone(),
            nearest: nearest.into(),
            requests: AtomicUsize::new(0),
            meter: Meter::default(),
        });
    }
    regions
}

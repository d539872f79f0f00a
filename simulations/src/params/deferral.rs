//! Runs whose nodes defer heartbeats.
//!
//! All that is drawn from a separate random stream. So a seed that draws no window means the same run
//! as it did before nodes could defer.

use std::time::Duration;

use playmark_core::deferral::Window;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{InitialClusterState, Mesh, RunParams, pick, pick_or_default};
use crate::{
    network::{Quality, chance},
    players::ViewerBehaviour,
};

/// The number of the random stream for deferral.
const STREAM: u64 = 2_880;

/// How the nodes of a run defer heartbeats.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeferralParams {
    /// The window of all nodes. `None` if it follows a load that changes all the time.
    window: Option<Window>,
    pub(crate) table_bytes_max: usize,
    /// Percentage of turns in which the log cannot be written.
    pub(crate) log_failure_percent: u32,
    /// Percentage of sweeps that fail, as if the queue of the driver were full.
    pub(crate) sweep_failure_percent: u32,
    /// Whether the run has no fault that delays replication, so that heartbeats must spread in time.
    pub(crate) is_calm: bool,
}

impl DeferralParams {
    /// The random stream for the parameters of a seed.
    pub(crate) fn stream(seed: u64) -> ChaCha8Rng {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(STREAM);
        rng
    }

    pub(crate) fn draw(rng: &mut ChaCha8Rng) -> Self {
        let window_s = pick(rng, &[None, Some(2), Some(10), Some(10)]);
        Self {
            window: window_s.map(|seconds| Window::new(Duration::from_secs(seconds))),
            // The small table has one entry in each shard.
            table_bytes_max: pick(rng, &[1_500, usize::MAX, usize::MAX]),
            log_failure_percent: pick_or_default(rng, &[2, 20]),
            sweep_failure_percent: 0,
            is_calm: false,
        }
    }

    /// The same for cells. Their nodes may keep entries for longer than the last copy takes.
    pub(crate) fn draw_for_cells(rng: &mut ChaCha8Rng) -> Self {
        Self { sweep_failure_percent: pick_or_default(rng, &[90]), ..Self::draw(rng) }
    }

    /// The window of one turn.
    pub(crate) fn draw_window(&self, rng: &mut ChaCha8Rng) -> Window {
        self.window.unwrap_or_else(|| Window::for_load(rng.random_range(0..6_000)))
    }
}

impl RunParams {
    /// Gives a window to half of the runs with viewers. One run in ten also gets films that play for long.
    pub(crate) fn draw_deferral(&mut self, seed: u64) {
        let rng = &mut DeferralParams::stream(seed);
        // Players cannot skip months.
        let has_films = chance(rng, 10) && self.skip_interval_ms == 0;
        let has_window = chance(rng, 50) && self.behaviour.viewers > 0;
        if !has_films && !has_window {
            return;
        }
        let mut deferral = DeferralParams::draw(rng);
        self.behaviour.samples *= 3;
        self.behaviour.erase_percent = pick_or_default(rng, &[3, 10]);
        if has_films {
            self.target_films(rng);
            deferral.is_calm = chance(rng, 30);
        }
        if deferral.is_calm {
            self.remove_faults();
        }
        self.behaviour.profiles = pick(rng, &[1, 4]);
        self.behaviour.vanish_percent = pick(rng, &[0, 50, 100]);
        if has_films && !deferral.is_calm && chance(rng, 30) {
            self.target_skewed_erasures();
        }
        self.deferral = Some(deferral);
    }

    /// Targets sessions that outlast several windows, and files of the log.
    fn target_films(&mut self, rng: &mut ChaCha8Rng) {
        self.faults_ms = self.faults_ms.max(pick(rng, &[12_000, 30_000]));
        // Otherwise no process would get old enough to delete a file.
        self.crash_interval_ms *= pick(rng, &[1, 20]);
        self.failed_commits_per_10k /= pick(rng, &[1, 20]);
        // A heartbeat that needs a new token never waits.
        self.skew_ms = self.skew_ms.min(300);
        self.clock_jump_interval_ms *= 20;
        self.load.writes = 10;
        self.load.burst = 1;
        self.behaviour = ViewerBehaviour {
            viewers: pick(rng, &[1, 4]),
            sessions: pick(rng, &[1, 4]),
            samples: pick(rng, &[40, 150]),
            interval_ms: pick(rng, &[200, 500]),
            pause_ms: 500,
            latency_ms: pick(rng, &[1, 100]),
            samples_per_seek: 60,
            speed: pick(rng, &[1, 3]),
            erase_percent: pick_or_default(rng, &[1]),
            ..self.behaviour
        };
    }

    /// Targets a tombstone between a stored position and a deferred one, from a node whose clock is
    /// behind by more than the clock-skew margin.
    fn target_skewed_erasures(&mut self) {
        self.remove_faults();
        // A third node could outvote the wrong clock.
        self.nodes = 2;
        self.skew_ms = 30_000;
        self.behaviour.viewers = 12;
        // An erased profile then ends only one of the films.
        self.behaviour.profiles = 12;
        self.behaviour.erase_percent = 3;
    }

    /// Leaves only the faults of players and of the log.
    fn remove_faults(&mut self) {
        self.mesh = Mesh::Full;
        self.quality = Quality {
            latency: Duration::from_millis(20),
            jitter: Duration::from_millis(5),
            loss_percent: 0,
            duplicate_percent: 0,
            can_reorder: false,
            bytes_per_ms: 100_000,
        };
        self.partition_interval_ms = 0;
        self.crash_interval_ms = 0;
        self.failed_commits_per_10k = 0;
        self.clock_jump_interval_ms = 0;
        self.clock_fault = None;
        self.stall_interval_ms = 0;
        self.disaster = None;
        self.corrupt_parts_per_mille = 0;
        self.turn_us = self.turn_us.min(3_000);
        self.heals_core_first = false;
        self.initial_cluster_state = InitialClusterState::Existing;
    }
}

//! One round of one design: a quiet time, and a crash during a partition.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use futures_util::future::{join_all, try_join_all};
use load::{
    Audience, Balancer, Connection, Event, Habits, Interval, Latencies, Meter, Player, Position, Tally,
    Viewer, check, uuid_profile, wait_until_readable,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{
    ACTION_INTERVAL, INTERVAL, ISOLATED, count_viewers,
    designs::{Design, Kind},
    wan::{Region, Wan},
};
use crate::table::as_f64;

/// Longer than a window of deferral, so that promotions have begun.
const WARM_UP: Duration = Duration::from_secs(12);

/// Time in which costs are measured. It has two windows of deferral, and two batches of a lazy forwarder.
const QUIET: Duration = Duration::from_secs(20);

/// Time in which the replication delay is measured. Its reads would distort the costs, so it follows them.
const PROBING: Duration = Duration::from_secs(10);

/// Time between two pauses that measure the delay. A prime, so that they hit all phases of a design's batching.
const PROBE_INTERVAL: Duration = Duration::from_millis(97);

/// Time between two reads that wait for such a pause.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Time from the partition until the crash.
const PARTITION_BEFORE_CRASH: Duration = Duration::from_secs(10);

/// Maximum time until a design replicates after a partition. The run fails then.
const CONVERGENCE_MAX: Duration = Duration::from_mins(10);

/// Time after which a position counts as lost, although the design replicates new ones. A deferred heartbeat
/// needs up to 13 s.
const LOSS_TIMEOUT: Duration = Duration::from_secs(15);

/// Time within which a pause reaches all regions without a partition.
const SETTLE: Duration = Duration::from_secs(1);

/// Percentage of the viewers who play an episode, as in `tests/bench/run viewers`.
const EPISODE_PERCENT: u32 = 80;

/// What a round has measured.
#[derive(Serialize, Deserialize)]
pub(super) struct Trial {
    pub(super) design: Kind,
    pub(super) round: usize,
    pub(super) costs: Costs,
    /// Time from sending a pause to `eu` until `us` returns it.
    pub(super) replication: Latency,
    /// Number of titles with an acknowledged position at the end. Each was read in each region.
    pub(super) checked: usize,
    /// Number of those whose last position is missing after the crash, in the region that lacks most.
    pub(super) lost: usize,
}

/// The figures of the quiet time.
#[derive(Serialize, Deserialize)]
pub(super) struct Costs {
    /// By region.
    pub(super) acknowledgements: [Latency; 3],
    /// Of all servers, for one heartbeat.
    pub(super) cpu_us: f64,
    /// Between regions, for one heartbeat.
    pub(super) bytes: f64,
    /// Of all servers.
    pub(super) memory_mb: f64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Latency {
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
}

/// The viewers of all regions.
struct Crowd {
    /// By region.
    audiences: [Audience; 3],
    meters: [Arc<Meter>; 3],
}

/// Starts a design, runs a round, and ends the design.
pub(super) async fn run(kind: Kind, round: usize, wan: &Wan) -> Result<Trial> {
    let mut design = Design::start(kind).await.context("starting")?;
    let mut profiles = Profiles { next: 0 };
    let mut crowd = Crowd::open(&design, &mut profiles).await.context("opening sessions")?;
    wait_until_replicating(&design, &mut profiles).await?;
    check_late_retry(&design, &mut profiles).await?;

    let costs = measure_costs(&design, &mut crowd, wan).await.context("without a partition")?;
    let ((), replication) = tokio::join!(crowd.play(PROBING), measure_replication(&design, &mut profiles));
    let replication = replication.context("measuring the replication delay")?;

    wan.isolate(ISOLATED);
    // The players fall silent at the crash. Otherwise their next heartbeats would replace what is lost.
    crowd.play(PARTITION_BEFORE_CRASH).await;
    design.crash(ISOLATED).context("restarting")?;
    wan.heal();
    wait_until_replicating(&design, &mut profiles).await.context("after the crash")?;
    let checked = crowd.audiences.iter().flat_map(Audience::positions).count();
    let lost = count_lost(&design, &crowd).await?;
    Ok(Trial { design: kind, round, costs, replication, checked, lost })
}

async fn measure_costs(design: &Design, crowd: &mut Crowd, wan: &Wan) -> Result<Costs> {
    let meters = crowd.meters.clone();
    let measure = async {
        sleep(WARM_UP).await;
        let cpu_before = design.cpu_time();
        let bytes_before = wan.bytes();
        for meter in &meters {
            meter.take();
        }
        sleep(QUIET).await;
        let tallies = meters.each_ref().map(|meter| meter.take());
        let bytes = wan.bytes() - bytes_before;
        let cpu_time = design.cpu_time().saturating_sub(cpu_before);
        if let Some((failure, count)) = tallies.iter().flat_map(Tally::failures).next() {
            anyhow::bail!("{count} requests have failed: {failure}");
        }
        let heartbeats = as_f64(tallies.iter().map(count_heartbeats).sum());
        Ok(Costs {
            acknowledgements: tallies
                .each_ref()
                .map(|tally| Latency::of(&tally.latencies(load::Kind::Report))),
            cpu_us: cpu_time.as_secs_f64() * 1e6 / heartbeats,
            bytes: as_f64(bytes) / heartbeats,
            memory_mb: as_f64(design.memory()) / 1e6,
        })
    };
    tokio::join!(crowd.play(WARM_UP + QUIET), measure).1
}

/// Sends pauses to `eu` on a fixed schedule, and polls `us` for each.
async fn measure_replication(design: &Design, profiles: &mut Profiles) -> Result<Latency> {
    let player = Player { event: Event::Paused, ..design.kind.player() };
    let probe = async |offset, profile| {
        sleep(offset).await;
        let [mut source, mut target] =
            [Region::Eu, Region::Us].map(|region| Connection::new(design.endpoint(region).clone()));
        let mut viewer = Viewer::new(&uuid_profile(profile), 0);
        viewer.open(&mut source, player).await?;
        let sent_at = Instant::now();
        viewer.report(&mut source, player).await?;
        let position = viewer.position();
        ensure!(position.acknowledged_ms().is_some(), "the pause was not stored");
        while position.read(&mut target).await? != position.acknowledged_ms() {
            ensure!(sent_at.elapsed() < CONVERGENCE_MAX, "a pause has not reached us");
            sleep(POLL_INTERVAL).await;
        }
        Ok(sent_at.elapsed())
    };
    let offsets = (0..).map(|number| PROBE_INTERVAL * number).take_while(|&offset| offset < PROBING);
    let mut delays = Latencies::default();
    delays.extend(try_join_all(offsets.map(|offset| probe(offset, profiles.take(1)))).await?);
    Ok(Latency::of(&delays))
}

/// Waits until a new pause in each region has reached the others.
async fn wait_until_replicating(design: &Design, profiles: &mut Profiles) -> Result<()> {
    let deadline = Instant::now() + CONVERGENCE_MAX;
    let player = Player { event: Event::Paused, ..design.kind.player() };
    let mut positions = Vec::new();
    for region in Region::ALL {
        let mut viewer = Viewer::new(&uuid_profile(profiles.take(1)), 0);
        let mut connection = Connection::new(design.endpoint(region).clone());
        while let Err(failure) = viewer.report(&mut connection, player).await {
            ensure!(Instant::now() < deadline, failure);
            sleep(INTERVAL).await;
        }
        positions.push(viewer.position());
    }
    wait_until_everywhere(design, &positions).await
}

/// Fails if a late retry in one region replaces a newer heartbeat in another. Such a rival would be a straw man.
async fn check_late_retry(design: &Design, profiles: &mut Profiles) -> Result<()> {
    let player = Player { event: Event::Paused, ..design.kind.player() };
    let mut first = Connection::new(design.endpoint(Region::Eu).clone());
    let mut second = Connection::new(design.endpoint(Region::Ap).clone());
    let mut viewer = Viewer::new(&uuid_profile(profiles.take(1)), 0);
    viewer.open(&mut first, player).await?;
    let late = viewer.delayed_report(player);
    sleep(SETTLE).await;
    viewer.report(&mut first, player).await?;
    // The newer heartbeat is still on its way to that region.
    second.send(&late).await?;
    sleep(SETTLE).await;
    let position = viewer.position();
    for region in Region::ALL {
        let found_ms = position.read(&mut Connection::new(design.endpoint(region).clone())).await?;
        ensure!(found_ms == position.acknowledged_ms(), "a late retry has won in {}", region.name());
    }
    Ok(())
}

/// Waits until all regions return these positions.
async fn wait_until_everywhere(design: &Design, positions: &[Position]) -> Result<()> {
    let wait = async |region| {
        // One at a time, so that these reads do not slow the catching up.
        for position in positions.chunks(1) {
            wait_until_readable(design.endpoint(region), position, CONVERGENCE_MAX).await?;
        }
        anyhow::Ok(())
    };
    try_join_all(Region::ALL.map(wait)).await.map(drop)
}

/// Reads each acknowledged position in each region. Fails if one is missing that the crash does not explain.
async fn count_lost(design: &Design, crowd: &Crowd) -> Result<usize> {
    let deadline = Instant::now() + LOSS_TIMEOUT;
    let mut lost = 0;
    for home in Region::ALL {
        let positions: Vec<_> = crowd.audiences[home as usize].positions().collect();
        // Home comes last, because a read there makes Playmark send a deferred heartbeat.
        for region in home.others().into_iter().chain([home]) {
            let patience = deadline.saturating_duration_since(Instant::now());
            let missing = check(design.endpoint(region), &positions, patience, &Meter::default()).await;
            if let Some(first) = missing.first() {
                ensure!(home == ISOLATED, "in {}, {first}", region.name());
                eprintln!("  {} lacks {} positions: {first}", region.name(), missing.len());
            }
            lost = lost.max(missing.len());
        }
    }
    Ok(lost)
}

fn count_heartbeats(tally: &Tally) -> u64 {
    tally.latencies(load::Kind::Report).count() + tally.latencies(load::Kind::Action).count()
}

impl Latency {
    fn of(latencies: &Latencies) -> Self {
        let quantile_ms = |per_mille| latencies.quantile(per_mille).as_secs_f64() * 1e3;
        Self { p50_ms: quantile_ms(500), p99_ms: quantile_ms(990) }
    }
}

impl Crowd {
    async fn open(design: &Design, profiles: &mut Profiles) -> Result<Self> {
        let mut audiences = Region::ALL.map(|region| {
            let viewers = count_viewers(region);
            let numbers = (profiles.take(viewers)..).take(viewers);
            Audience {
                viewers: numbers.map(|number| Viewer::new(&uuid_profile(number), EPISODE_PERCENT)).collect(),
                player: design.kind.player(),
                // No request waits for a connection.
                balancer: Balancer::single(design.endpoint(region).clone(), viewers).into(),
            }
        });
        let opened = Meter::default();
        try_join_all(audiences.iter_mut().map(|audience| audience.open(&opened))).await?;
        Ok(Self { audiences, meters: Default::default() })
    }

    async fn play(&mut self, duration: Duration) {
        let habits = Habits {
            interval: Interval::Fixed(INTERVAL),
            action_interval: Some(ACTION_INTERVAL),
            batch: None,
        };
        let regions = self.audiences.iter_mut().zip(&self.meters);
        join_all(regions.map(|(audience, meter)| audience.play(habits, duration, meter))).await;
    }
}

/// The numbers of the profiles that no viewer has yet.
struct Profiles {
    next: usize,
}

impl Profiles {
    /// Returns the first of this many numbers.
    fn take(&mut self, count: usize) -> usize {
        self.next += count;
        self.next - count
    }
}

//! Injects three failures, and measures their effects on each design.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};

use crate::{
    designs::Design,
    player::{Player, TIMEOUT, connect, resume_position, status},
};

/// Number of viewers during a failure.
const VIEWERS: usize = 8;

/// Interval between the heartbeats of a viewer. Real players send fewer.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

/// Time without a failure before each one.
const STABLE_DURATION: Duration = Duration::from_secs(1);

/// Time for which a store is frozen.
pub(crate) const FREEZE_DURATION: Duration = Duration::from_secs(3);

/// Maximum time for a full recovery.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);

/// Positions of two heartbeats. The later one is sent first.
pub(crate) const LATER_MS: u64 = 110_000;
pub(crate) const EARLIER_MS: u64 = 100_000;

/// Results of a design.
pub(crate) struct Outcome {
    /// Resume position after two heartbeats in the wrong order.
    pub(crate) wrong_order_ms: u64,
    pub(crate) frozen: Frozen,
    pub(crate) killed: Killed,
}

/// While its store was frozen.
pub(crate) struct Frozen {
    /// Percentage of heartbeats that were acknowledged in time.
    pub(crate) acknowledged_percent: usize,
    /// Distance between the viewer and the resume point. `None` without a response.
    pub(crate) resumes_behind_ms: Option<u64>,
    /// Maximum distance behind the last acknowledged position, after the recovery.
    pub(crate) lost_ms: u64,
}

/// After the server that acknowledges was killed and restarted.
pub(crate) struct Killed {
    /// Time without a resume point.
    pub(crate) unavailable_for: Duration,
    /// Maximum distance behind the last acknowledged position, in the first response.
    pub(crate) behind_ms: u64,
    /// The same after the recovery.
    pub(crate) lost_ms: u64,
}

/// Injects all three failures.
pub(crate) fn inject_all(mut design: Design) -> Result<Outcome> {
    let wrong_order_ms = wrong_order(&design)?;
    let frozen = freeze_store(&mut design)?;
    let killed = kill(&mut design)?;
    Ok(Outcome { wrong_order_ms, frozen, killed })
}

fn wrong_order(design: &Design) -> Result<u64> {
    let address = &design.frontends[0].address;
    let (player, mut connection) = (Player::open(address, 0)?, connect(address, TIMEOUT)?);
    connection.try_send(&player.heartbeat_request(2, 20, LATER_MS, "playing"))?;
    connection.try_send(&player.heartbeat_request(1, 10, EARLIER_MS, "playing"))?;
    // Wait for asynchronous processing.
    thread::sleep(STABLE_DURATION);
    resume_position(&mut connection, player.profile())?.context("two heartbeats were acknowledged")
}

/// A viewer whose player uses the next HTTP server if one does not respond.
struct Viewer {
    player: Player,
    frontend: usize,
    acknowledged_ms: u64,
    acknowledged: Vec<Instant>,
}

impl Viewer {
    fn open_all(design: &Design, first: usize) -> Result<Vec<Self>> {
        let address = &design.frontends[0].address;
        let mut viewers = Vec::new();
        for number in first..first + VIEWERS {
            let player = Player::open(address, number)?;
            viewers.push(Self { player, frontend: 0, acknowledged_ms: 0, acknowledged: Vec::new() });
        }
        Ok(viewers)
    }

    /// Sends heartbeats until `is_done`. After a failure, sends the next one to the next server.
    fn watch(&mut self, frontends: &[String], is_done: &AtomicBool) {
        let mut connection = None;
        while !is_done.load(Ordering::Relaxed) {
            let due = Instant::now() + HEARTBEAT_INTERVAL;
            let heartbeat = self.player.next_heartbeat("playing");
            let frontend = &frontends[self.frontend % frontends.len()];
            let current = connection.take().map_or_else(|| connect(frontend, TIMEOUT), Ok);
            let result = current.and_then(|mut current| {
                current.try_send(&heartbeat)?;
                Ok(current)
            });
            match result {
                Ok(current) if matches!(status(&current.response()), Some("204" | "200")) => {
                    self.acknowledged_ms = self.player.sent_position_ms();
                    self.acknowledged.push(Instant::now());
                    connection = Some(current);
                }
                _ => self.frontend += 1,
            }
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
    }

    /// Distance between the last acknowledged position and the resume point.
    fn behind_ms(&self, frontends: &[String]) -> Result<u64> {
        for frontend in frontends {
            let result = connect(frontend, TIMEOUT)
                .and_then(|mut connection| resume_position(&mut connection, self.player.profile()));
            if let Ok(resume_position) = result {
                return Ok(self.acknowledged_ms.saturating_sub(resume_position.unwrap_or(0)));
            }
        }
        bail!("no server responds")
    }
}

/// Runs `action` while viewers watch.
fn while_watching<T>(viewers: &mut [Viewer], frontends: &[String], action: impl FnOnce() -> T) -> T {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        for viewer in viewers {
            scope.spawn(|| viewer.watch(frontends, &is_done));
        }
        thread::sleep(STABLE_DURATION);
        let outcome = action();
        is_done.store(true, Ordering::Relaxed);
        outcome
    })
}

fn freeze_store(design: &mut Design) -> Result<Frozen> {
    let (mut viewers, frontends) = (Viewer::open_all(design, 100)?, addresses(design));
    let profile = viewers[0].player.profile().to_owned();
    let store = design.read_from().process();
    let (from, until, result) = while_watching(&mut viewers, &frontends, || {
        store.freeze();
        let from = Instant::now();
        thread::sleep(FREEZE_DURATION / 2);
        let answer = frontends
            .iter()
            .find_map(|frontend| resume_position(&mut connect(frontend, TIMEOUT).ok()?, &profile).ok());
        let result = answer.map(|resume_position| (Instant::now(), resume_position));
        thread::sleep((from + FREEZE_DURATION).saturating_duration_since(Instant::now()));
        store.thaw();
        let until = Instant::now();
        thread::sleep(STABLE_DURATION);
        (from, until, result)
    });
    let due = VIEWERS * usize::try_from((until - from).as_millis() / HEARTBEAT_INTERVAL.as_millis())?;
    let mut acknowledged = 0;
    for viewer in &viewers {
        acknowledged += viewer.acknowledged.iter().filter(|&&time| from <= time && time < until).count();
    }
    Ok(Frozen {
        acknowledged_percent: (acknowledged * 100 / due).min(100),
        resumes_behind_ms: result
            .map(|(time, position)| viewers[0].player.played_ms(time).saturating_sub(position.unwrap_or(0))),
        lost_ms: lost_after_recovery(&viewers, &frontends)?,
    })
}

fn kill(design: &mut Design) -> Result<Killed> {
    let (mut viewers, frontends) = (Viewer::open_all(design, 200)?, addresses(design));
    while_watching(&mut viewers, &frontends, || design.acknowledges().process().kill());
    let started_at = Instant::now();
    // Another replica may respond before it is back.
    let (mut result, mut unavailable_for) = (behind_ms(&viewers, &frontends), started_at.elapsed());
    design.acknowledges().restart()?;
    while result.is_err() && started_at.elapsed() < RECOVERY_TIMEOUT {
        (result, unavailable_for) = (behind_ms(&viewers, &frontends), started_at.elapsed());
    }
    Ok(Killed { unavailable_for, behind_ms: result?, lost_ms: lost_after_recovery(&viewers, &frontends)? })
}

/// Maximum distance between an acknowledged position and its resume point.
fn behind_ms(viewers: &[Viewer], frontends: &[String]) -> Result<u64> {
    let all = viewers.iter().map(|viewer| viewer.behind_ms(frontends)).collect::<Result<Vec<_>>>()?;
    Ok(all.into_iter().max().unwrap_or(0))
}

/// The same after the recovery, which ends early if no viewer is behind.
fn lost_after_recovery(viewers: &[Viewer], frontends: &[String]) -> Result<u64> {
    let started_at = Instant::now();
    loop {
        let result = behind_ms(viewers, frontends);
        if matches!(result, Ok(0)) || started_at.elapsed() > RECOVERY_TIMEOUT {
            return result;
        }
        thread::sleep(Duration::from_millis(20));
    }
}

fn addresses(design: &Design) -> Vec<String> {
    design.frontends.iter().map(|frontend| frontend.address.clone()).collect()
}

//! A watchdog that reports when the driver has stalled.
//!
//! A commit that hangs keeps the driver locked, and all writes wait. Only a separate thread can
//! report that. The watchdog changes nothing. If the disk responds again, the turn continues. If
//! not, an operator must act.

use std::{
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use playmark_core::{crdt::Monotonic, driver::DriverPhase};
use playmark_util::clock::Clock;

use super::Health;

/// Minimum duration of a stall. A busy device responds much sooner, and viewers give up later.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval of the watchdog's checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A turn or a sync that takes too long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stall {
    /// The current phase.
    pub phase: DriverPhase,
    /// Time since the turn or the sync began.
    pub duration: Duration,
}

/// The current phase, and when the turn or the sync began; `None` while idle.
#[derive(Debug, Default)]
pub(crate) struct StallTimer(Mutex<Option<(DriverPhase, Monotonic)>>);

const fn hint(phase: DriverPhase) -> &'static str {
    match phase {
        DriverPhase::Committing | DriverPhase::Syncing => "the disk does not respond",
        DriverPhase::Staging | DriverPhase::Responding | DriverPhase::Sending => {
            "the disk does not respond to a read, or the machine is paused"
        }
    }
}

impl StallTimer {
    /// Starts a turn or a sync.
    pub(crate) fn start(&self, phase: DriverPhase, now: Monotonic) {
        *self.0.lock() = Some((phase, now));
    }

    /// Enters the next phase.
    pub(crate) fn enter(&self, phase: DriverPhase) {
        if let Some((current, _)) = &mut *self.0.lock() {
            *current = phase;
        }
    }

    /// Ends the turn or the sync.
    pub(crate) fn stop(&self) {
        *self.0.lock() = None;
    }

    /// Returns the turn or the sync if it takes too long.
    pub(super) fn stall(&self, now: Monotonic) -> Option<Stall> {
        let (phase, since) = (*self.0.lock())?;
        let duration = now.since(since);
        (duration >= STALL_TIMEOUT).then_some(Stall { phase, duration })
    }
}

/// Starts the watchdog's thread. It ends when `health` is dropped.
pub(crate) fn start_watchdog(health: &Arc<Health>, clock: Clock) -> std::io::Result<()> {
    let health = Arc::downgrade(health);
    thread::Builder::new().name("watchdog".into()).spawn(move || run(&health, clock))?;
    Ok(())
}

fn run(health: &Weak<Health>, clock: Clock) {
    let mut reported = Duration::ZERO;
    loop {
        thread::park_timeout(CHECK_INTERVAL);
        let Some(health) = health.upgrade() else { return };
        report(health.stall(clock.now().mono), &mut reported);
    }
}

/// Logs a stall, logs it again each time its duration has doubled, and logs its end.
fn report(stall: Option<Stall>, reported: &mut Duration) {
    match stall {
        Some(Stall { phase, duration }) if duration >= *reported * 2 => {
            *reported = duration;
            let hint = hint(phase);
            let phase = phase.as_str();
            tracing::error!(
                phase,
                ?duration,
                hint,
                "driver stalled: writes wait, and are rejected if the queue is full"
            );
        }
        None if !reported.is_zero() => {
            tracing::info!(duration = ?*reported, "driver resumed");
            *reported = Duration::ZERO;
        }
        Some(_) | None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic::since_start(Duration::from_millis(ms))
    }

    #[test]
    fn stall_is_reported_until_the_phase_ends() {
        let timer = StallTimer::default();
        assert_eq!(timer.stall(at(60_000)), None, "an idle driver has not stalled");
        timer.start(DriverPhase::Staging, at(0));
        timer.enter(DriverPhase::Committing);
        assert_eq!(timer.stall(at(4_999)), None);
        let stall = Stall { phase: DriverPhase::Committing, duration: Duration::from_secs(7) };
        assert_eq!(timer.stall(at(7_000)), Some(stall));
        timer.stop();
        assert_eq!(timer.stall(at(8_000)), None);
    }

    #[test]
    fn stall_is_logged_again_after_twice_the_duration() {
        let mut reported = Duration::ZERO;
        let mut reported_at = Vec::new();
        for seconds in 5..=24 {
            let before = reported;
            let duration = Duration::from_secs(seconds);
            report(Some(Stall { phase: DriverPhase::Syncing, duration }), &mut reported);
            reported_at.extend((reported != before).then_some(seconds));
        }
        assert_eq!(reported_at, [5, 10, 20]);
        report(None, &mut reported);
        assert_eq!(reported, Duration::ZERO);
    }
}

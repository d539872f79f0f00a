//! How long each job rests.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use playmark_core::playback::to_ms;
use playmark_util::clock::Clock;
use tokio::time::sleep;

/// Wait of a request, for a core or for the disk, from which nothing is left over.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// Load of a thread from which nothing is left over. Players are asked to slow down only above it.
const LOAD_PERCENT_MAX: u64 = 50;

/// Time without such waits after which jobs run at full speed again.
const RECOVERY: Duration = Duration::from_secs(5);

/// Work with which a run begins without any rest. The jobs of a small store need no more.
const HEAD_START: Duration = Duration::from_secs(1);

/// Heartbeats per second from which a run has no head start. Under a CPU quota, it would delay them for seconds.
const CROWD_HEARTBEATS_PER_S: u64 = 500;

/// Replaces [`RECOVERY`] beside so many heartbeats. A job finds out what is left over by delaying requests, and under a
/// CPU quota it would otherwise do that several times a second.
const CROWD_RECOVERY: Duration = Duration::from_mins(5);

/// Maximum length of a rest. A shutdown waits for it, and a step that has waited for a sync has used little.
const REST_MAX: Duration = Duration::from_secs(1);

/// Time between two steps from which the second begins a new run.
const RUN_GAP: Duration = Duration::from_mins(1);

/// A kind of background work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Job {
    Purge,
    Backup,
    /// Serving a bootstrap or a split.
    Copy,
    Scrub,
}

/// Decides how long the jobs of a node rest.
#[derive(Debug)]
pub(crate) struct Pacer {
    clock: Clock,
    /// The uptime in milliseconds from which jobs run at full speed.
    recovered_at_ms: AtomicU64,
    is_crowded: AtomicBool,
    /// The latest run of each job.
    runs: [Mutex<Run>; Job::ALL.len()],
}

/// The steps of a job that follow each other. Times are uptimes.
#[derive(Default, Debug)]
struct Run {
    began_at: Duration,
    stepped_at: Duration,
    worked: Duration,
    /// The work of this run and of all before it.
    total: Duration,
    /// The interval of the job's schedule, if an operator has chosen it.
    interval: Option<Duration>,
}

/// Times the steps of a job.
#[derive(Debug)]
pub(crate) struct Pace<'a> {
    pacer: &'a Pacer,
    job: Job,
    step_began_at: Duration,
}

impl Job {
    const ALL: [(Self, &str); 4] =
        [(Self::Purge, "purge"), (Self::Backup, "backup"), (Self::Copy, "copy"), (Self::Scrub, "scrub")];

    /// The share of a thread with which a run begins, whatever the load, and the age from which it rests no more.
    const fn minimum(self) -> (f64, Duration) {
        match self {
            // A purge may take a day, of which it thus works for at least 20 hours.
            Self::Purge | Self::Backup => (0.02, Duration::from_hours(6)),
            // A cluster lacks a replica meanwhile, or an operator waits.
            Self::Copy => (0.1, Duration::from_hours(1)),
            // It never ends.
            Self::Scrub => (0.01, Duration::MAX),
        }
    }
}

impl Pacer {
    pub(crate) fn new(clock: Clock) -> Self {
        Self {
            clock,
            recovered_at_ms: AtomicU64::new(0),
            is_crowded: AtomicBool::new(false),
            runs: Default::default(),
        }
    }

    /// Records how long a request has waited for a core or for the disk.
    pub(crate) fn report_wait(&self, wait: Duration) {
        if wait >= WAIT_MAX {
            self.hold_back(self.clock.since_start());
        }
    }

    /// Records how busy a thread is that has just worked for a request or a peer.
    pub(crate) fn report_load(&self, percent: u64) {
        if percent >= LOAD_PERCENT_MAX {
            self.hold_back(self.clock.since_start());
        }
    }

    /// Records how many heartbeats the node acknowledges.
    pub(crate) fn report_heartbeats(&self, per_s: u64) {
        self.is_crowded.store(per_s >= CROWD_HEARTBEATS_PER_S, Relaxed);
    }

    /// Makes a job rest no more once its next run is due.
    pub(crate) fn set_interval(&self, job: Job, interval: Option<Duration>) {
        self.runs[job as usize].lock().interval = interval;
    }

    /// Begins a step of a job.
    pub(crate) fn begin(&self, job: Job) -> Pace<'_> {
        Pace { pacer: self, job, step_began_at: self.clock.since_start() }
    }

    /// How long a job must rest after a step that has just ended.
    pub(crate) fn rest_after(&self, job: Job, step: Duration) -> Duration {
        self.plan_rest(job, step, self.clock.since_start())
    }

    /// The name of each job, and how long it has worked in all.
    pub(crate) fn work(&self) -> impl Iterator<Item = (&'static str, Duration)> {
        Job::ALL.into_iter().map(|(job, name)| (name, self.runs[job as usize].lock().total))
    }

    fn hold_back(&self, now: Duration) {
        let recovered_at_ms = to_ms(now + RECOVERY);
        // Read first, so that threads rarely write to the shared atomic.
        if self.recovered_at_ms.load(Relaxed) < recovered_at_ms {
            self.recovered_at_ms.store(recovered_at_ms, Relaxed);
        }
    }

    fn plan_rest(&self, job: Job, step: Duration, now: Duration) -> Duration {
        let mut run = self.runs[job as usize].lock();
        if run.worked.is_zero() || now.saturating_sub(run.stepped_at) >= step + RUN_GAP {
            *run = Run { began_at: now, worked: Duration::ZERO, ..*run };
        }
        run.stepped_at = now;
        run.worked += step;
        run.total += step;
        let is_crowded = self.is_crowded.load(Relaxed);
        if run.worked <= HEAD_START && !is_crowded {
            return Duration::ZERO;
        }
        let since_wait =
            (now + RECOVERY).saturating_sub(Duration::from_millis(self.recovered_at_ms.load(Relaxed)));
        let left_over = since_wait.div_duration_f64(if is_crowded { CROWD_RECOVERY } else { RECOVERY });
        let (first_share, rests_until) = job.minimum();
        let rests_until = rests_until.min(run.interval.unwrap_or(Duration::MAX));
        let urgency = now.saturating_sub(run.began_at).div_duration_f64(rests_until).powi(2);
        let share = left_over.max(first_share + (1.0 - first_share) * urgency);
        step.mul_f64((1.0 / share - 1.0).max(0.0)).min(REST_MAX)
    }
}

impl Pace<'_> {
    /// Ends the step, rests, and begins the next.
    pub(crate) async fn rest(&mut self) {
        let rest = self.end_step();
        if !rest.is_zero() {
            sleep(rest).await;
        }
        self.step_began_at = self.pacer.clock.since_start();
    }

    /// Like [`Self::rest`], for a job with a thread of its own.
    #[expect(clippy::disallowed_methods, reason = "it waits for nothing, but leaves the time to others")]
    pub(crate) fn rest_blocking(&mut self) {
        thread::sleep(self.end_step());
        self.step_began_at = self.pacer.clock.since_start();
    }

    fn end_step(&self) -> Duration {
        self.pacer.rest_after(self.job, self.pacer.clock.since_start().saturating_sub(self.step_began_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(10);
    const HOUR: Duration = Duration::from_hours(1);

    /// A node in virtual time.
    struct Machine {
        pacer: Pacer,
        now: Duration,
    }

    impl Machine {
        fn new() -> Self {
            Self { pacer: Pacer::new(Clock::start()), now: Duration::ZERO }
        }

        /// Runs a job for a time, and returns the percentage of it for which the job has worked.
        fn run(&mut self, job: Job, time: Duration, is_busy: bool) -> u128 {
            let end = self.now + time;
            let mut worked = Duration::ZERO;
            while self.now < end {
                self.now += STEP;
                worked += STEP;
                if is_busy {
                    self.pacer.hold_back(self.now);
                }
                self.now += self.pacer.plan_rest(job, STEP, self.now);
            }
            worked.as_millis() * 100 / time.as_millis()
        }
    }

    #[test]
    fn job_yields_while_requests_wait_and_runs_at_full_speed_afterwards() {
        for (job, percent) in [(Job::Purge, 2), (Job::Backup, 2), (Job::Copy, 10), (Job::Scrub, 1)] {
            let mut machine = Machine::new();
            assert_eq!(machine.run(job, HEAD_START, true), 100, "{job:?}");
            assert_eq!(machine.run(job, Duration::from_mins(5), true), percent, "{job:?}");
            machine.run(job, RECOVERY, false);
            assert_eq!(machine.run(job, Duration::from_mins(1), false), 100, "{job:?}");
        }
    }

    #[test]
    fn job_has_no_head_start_and_speeds_up_slowly_beside_many_viewers() {
        let mut machine = Machine::new();
        machine.pacer.report_heartbeats(CROWD_HEARTBEATS_PER_S);
        assert_eq!(machine.run(Job::Backup, 10 * HEAD_START, true), 2);
        assert_eq!(machine.run(Job::Backup, RECOVERY, false), 2);
        machine.run(Job::Backup, CROWD_RECOVERY, false);
        assert_eq!(machine.run(Job::Backup, RECOVERY, false), 100);
    }

    #[test]
    fn purge_works_for_20_hours_of_its_day_on_a_node_that_is_never_idle() {
        let mut machine = Machine::new();
        assert_eq!(machine.run(Job::Purge, 24 * HOUR, true), 83);
        machine.now += RUN_GAP;
        assert_eq!(machine.run(Job::Purge, HOUR / 2, true), 2, "the next one begins slowly again");
    }

    #[test]
    fn backup_of_a_short_schedule_hurries_sooner() {
        let mut machine = Machine::new();
        machine.pacer.set_interval(Job::Backup, Some(HOUR));
        assert_eq!(machine.run(Job::Backup, HOUR, true), 34);
    }

    #[test]
    fn scrub_never_takes_more() {
        let mut machine = Machine::new();
        machine.run(Job::Scrub, 24 * HOUR, true);
        assert_eq!(machine.run(Job::Scrub, HOUR, true), 1);
    }
}

//! Runs many seeds on all cores.
#![expect(clippy::disallowed_methods, reason = "measures throughput; simulations use virtual time")]

use std::{
    num::NonZero,
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use crate::{
    RunKind, RunOutcome, Scenario, Violation,
    run::{self, run},
};

/// One of this many seeds runs twice, to check that both runs are the same.
const RERUN_INTERVAL: u64 = 50;

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Results of many seeds.
#[derive(Default, Debug)]
pub(crate) struct Summary {
    failure: Option<(Scenario, Violation)>,
    converged_ms: Vec<u64>,
    requests: u64,
    deferred: u64,
    frames: u64,
    equal_rounds: u64,
    bytes: u64,
    events: u64,
    virtual_ms: u64,
}

/// Runs `seeds` seeds, starting at `from`. Prints the results, and fails at a violation.
pub fn run_all(from: u64, seeds: u64, kind: RunKind) -> ExitCode {
    run::silence_panics();
    let start = Instant::now();
    let scenarios: Vec<_> = (from..from + seeds).map(|seed| Scenario::new(seed, kind)).collect();
    let summary = run_scenarios(&scenarios);
    let seconds = start.elapsed().as_secs_f64();
    if let Some((scenario, violation)) = summary.failure {
        println!("seed {} of scenario {} failed: {violation}", scenario.seed, crate::VERSION);
        println!("to reproduce: {}", scenario.command());
        return ExitCode::FAILURE;
    }
    println!("{seeds} {kind} seeds passed in {seconds:.1} s");
    summary.print(seconds);
    ExitCode::SUCCESS
}

/// Runs scenarios on all cores until one fails.
pub(crate) fn run_scenarios(scenarios: &[Scenario]) -> Summary {
    let next = AtomicU64::new(0);
    let summary = Mutex::new(Summary::default());
    let workers = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let workers: Vec<_> =
            (0..workers).map(|_| scope.spawn(|| work(scenarios, &next, &summary))).collect();
        print_progress(&next, scenarios.len() as u64, || {
            workers.iter().all(thread::ScopedJoinHandle::is_finished)
        });
    });
    summary.into_inner().expect("no worker panics while it holds the summary")
}

/// Runs the next scenario, until none is left or any worker has found a violation.
fn work(scenarios: &[Scenario], next: &AtomicU64, summary: &Mutex<Summary>) {
    loop {
        let index = next.fetch_add(1, Ordering::Relaxed);
        let Some(&scenario) = scenarios.get(usize::try_from(index).unwrap_or(usize::MAX)) else { return };
        let report = run_checked(scenario, index);
        let mut summary = summary.lock().expect("no worker panics while it holds the summary");
        summary.add(scenario, report);
        if summary.failure.is_some() {
            return;
        }
    }
}

/// Runs a scenario. Some run twice.
fn run_checked(scenario: Scenario, index: u64) -> RunOutcome {
    let mut report = run(scenario);
    if index.is_multiple_of(RERUN_INTERVAL) && report.result.is_ok() {
        let second_run = run(scenario);
        if second_run.digest != report.digest {
            let details =
                format!("one run gave {:016x}, the other {:016x}", report.digest, second_run.digest);
            report.result = Err(Violation { invariant: "determinism", details });
        }
    }
    report
}

fn print_progress(next: &AtomicU64, all: u64, is_finished: impl Fn() -> bool) {
    let start = Instant::now();
    let mut last_printed = Instant::now();
    while !is_finished() {
        thread::park_timeout(Duration::from_millis(20));
        if last_printed.elapsed() >= PROGRESS_INTERVAL {
            last_printed = Instant::now();
            let done = next.load(Ordering::Relaxed).min(all);
            #[expect(clippy::cast_precision_loss, reason = "only printed")]
            let rate = done as f64 / start.elapsed().as_secs_f64();
            eprintln!("{done} of {all}, {rate:.0} seeds/s");
        }
    }
}

impl Summary {
    /// Adds a report. Keeps only the first failure.
    fn add(&mut self, scenario: Scenario, report: RunOutcome) {
        let stats = report.stats;
        self.converged_ms.push(stats.converged_ms);
        self.requests += stats.requests;
        self.deferred += stats.deferred;
        self.frames += stats.frames;
        self.equal_rounds += stats.equal_rounds;
        self.bytes += stats.bytes;
        self.events += stats.events;
        self.virtual_ms += stats.virtual_ms;
        if let Err(violation) = report.result {
            self.failure.get_or_insert((scenario, violation));
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "only printed")]
    fn print(mut self, seconds: f64) {
        self.converged_ms.sort_unstable();
        let count = self.converged_ms.len();
        let [p50, p99, max] =
            [50, 99, 100].map(|percent| self.converged_ms[(count * percent / 100).min(count - 1)]);
        println!("convergence after the faults: p50 {p50} ms, p99 {p99} ms, max {max} ms");
        println!("{} anti-entropy rounds without a false alarm", self.equal_rounds);
        println!("{} deferred heartbeats", self.deferred);
        println!(
            "per write: {:.1} frames, {:.0} bytes; per second: {:.0} seeds, {:.0} virtual s, {:.0} events",
            self.frames as f64 / self.requests.max(1) as f64,
            self.bytes as f64 / self.requests.max(1) as f64,
            self.converged_ms.len() as f64 / seconds,
            self.virtual_ms as f64 / 1_000.0 / seconds,
            self.events as f64 / seconds,
        );
    }
}

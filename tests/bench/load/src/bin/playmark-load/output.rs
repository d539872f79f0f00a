//! Progress on standard error, and results on standard output.

use std::{pin::pin, time::Duration};

use load::{Kind, Meter, Pace, Tally};
use rustix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until};

/// Time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Share of its threads' time above which the generator delays its own requests.
const BUSY_SHARE: f64 = 0.7;

const KINDS: [(Kind, &str); 5] = [
    (Kind::Report, "report while playing"),
    (Kind::Action, "pause, seek, stop or end"),
    (Kind::Session, "new session"),
    (Kind::ResumePoint, "resume point"),
    (Kind::Row, "continue watching"),
];

/// Runs work that counts `total` requests in the meter, and shows how far it is.
pub(crate) async fn with_progress<T>(
    what: &str,
    total: usize,
    meter: &Meter,
    work: impl Future<Output = T>,
) -> T {
    eprintln!("{what} …");
    let mut work = pin!(work);
    let mut ticks = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut done = 0;
    loop {
        tokio::select! {
            result = &mut work => return result,
            _ = ticks.tick() => {}
        }
        let tally = meter.take();
        done += tally.requests;
        eprintln!("  {done} of {total}{}", describe_failures(&tally));
    }
}

/// What the viewers have done in a part of a run.
pub(crate) struct Period {
    pub(crate) tally: Tally,
    started_at: Instant,
    cpu_time_before: Duration,
}

impl Period {
    pub(crate) fn start() -> Self {
        Self { tally: Tally::default(), started_at: Instant::now(), cpu_time_before: cpu_time() }
    }

    /// Adds what the meter records within a duration from the start, and shows it.
    pub(crate) async fn watch(&mut self, meter: &Meter, duration: Duration) {
        let mut passed = Duration::ZERO;
        while passed < duration {
            let step = PROGRESS_INTERVAL.min(duration.saturating_sub(passed));
            passed += step;
            sleep_until(self.started_at + passed).await;
            let tally = meter.take();
            let reports = tally.latencies(Kind::Report);
            eprintln!(
                "  {} of {} s: {:.0} reports/s, p99 {}{}",
                passed.as_secs(),
                duration.as_secs(),
                rate(reports.count(), step),
                milliseconds(reports.quantile(990)),
                describe_failures(&tally)
            );
            self.tally.add(&tally);
        }
    }

    /// Compares the reports with those that were wanted within a duration from the start.
    pub(crate) fn pace(&self, duration: Duration) -> Pace {
        let reports = self.tally.latencies(Kind::Report);
        Pace {
            wanted_rate: self.tally.wanted / duration.as_secs_f64(),
            rate: rate(reports.count(), self.started_at.elapsed()),
            p99: reports.quantile(990),
        }
    }

    /// Prints the rates and the latencies. The rates count until now, so late responses lower them.
    pub(crate) fn print(&self, threads: u16) {
        let elapsed = self.started_at.elapsed();
        println!(
            "\nrate: {:.0} acknowledged reports/s, {:.0} total requests/s over {:.1} s\n",
            rate(self.tally.latencies(Kind::Report).count(), elapsed),
            rate(self.tally.requests, elapsed),
            elapsed.as_secs_f64()
        );
        println!(
            "{:<24} {:>10} {:>11} {:>11} {:>11} {:>11}",
            "latency", "count", "p50", "p99", "p99.9", "max"
        );
        for (kind, name) in KINDS {
            let latencies = self.tally.latencies(kind);
            if latencies.count() > 0 {
                let [p50, p99, p999, max] =
                    [500, 990, 999, 1_000].map(|per_mille| milliseconds(latencies.quantile(per_mille)));
                println!("{name:<24} {:>10} {p50:>11} {p99:>11} {p999:>11} {max:>11}", latencies.count());
            }
        }
        let cores = cpu_time().saturating_sub(self.cpu_time_before).div_duration_f64(elapsed);
        println!("\nthe generator used {cores:.2} cores");
        if cores > BUSY_SHARE * f64::from(threads) {
            println!("  so the latencies include its own delays: raise --threads, or use several machines");
        }
    }
}

/// Prints the number of each kind of failure, with its first example.
pub(crate) fn print_failures(tally: &Tally) {
    println!("errors: {}", tally.failure_count());
    for (failure, count) in tally.failures() {
        println!("  {count} × {failure}");
    }
    if tally.abandoned > 0 {
        println!("  {} reports were never acknowledged and are excluded from the latencies", tally.abandoned);
    }
}

/// Names the most frequent kind of failure. It is empty if there is none.
fn describe_failures(tally: &Tally) -> String {
    match tally.failures().max_by_key(|&(_, count)| count) {
        Some((failure, _)) => format!(", {} errors ({})", tally.failure_count(), failure.kind),
        None => String::new(),
    }
}

#[expect(clippy::cast_precision_loss, reason = "a rate for people")]
fn rate(count: u64, duration: Duration) -> f64 {
    count as f64 / duration.as_secs_f64()
}

fn milliseconds(duration: Duration) -> String {
    format!("{:.2} ms", duration.as_secs_f64() * 1_000.0)
}

/// CPU time of all threads of this process.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().expect("it is not negative")
}

//! Statistics of all viewers.
//!
//! Latency counts from when a heartbeat was due, not from when it was sent. If a node delays a
//! player, the heartbeats that wait behind are late too (coordinated omission, Tene 2015).

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use hdrhistogram::Histogram;
use tokio::time::Instant;

use super::{AckMs, Quantiles, ViewerStats, VisibleMs, film::Film};

/// Maximum latency recorded, in microseconds. Players time out earlier.
const LATENCY_MAX_US: u64 = 60_000_000;

/// Significant digits of a histogram: an error of 1 % in a few kilobytes.
const DIGITS: u8 = 2;

/// Number of seconds over which the rate is averaged.
const RATE_SECONDS: usize = 5;

/// Length of a latency window. Statistics cover the current and the previous window.
const WINDOW_SECONDS: u64 = 30;

/// Counters of all viewers.
#[derive(Debug)]
pub(super) struct StatsRecorder {
    started_at: Instant,
    watching: AtomicU64,
    failed_to_start: AtomicU64,
    watched_offline: AtomicU64,
    repeated: AtomicU64,
    fallback_reads: AtomicU64,
    found_by_fallback_reads: AtomicU64,
    failed_fallback_reads: AtomicU64,
    counts: Mutex<Counts>,
}

#[derive(Debug)]
struct Counts {
    acknowledged: u64,
    failed_over: u64,
    /// Latencies in the current window, number `window`, and the previous one.
    latency: [Histogram<u64>; 2],
    window: u64,
    /// Acknowledgements per second, newest last. `second` is the number of the newest.
    seconds: VecDeque<u64>,
    second: u64,
    /// Distance between returned and right positions, in seconds.
    error_s: Histogram<u64>,
    visible: BTreeMap<(String, String), Histogram<u64>>,
    lost: Option<u64>,
    /// Last acknowledged heartbeat of each film, and of each region.
    last: BTreeMap<Film, AckedHeartbeat>,
    newest: BTreeMap<usize, (Film, AckedHeartbeat)>,
}

/// An acknowledged heartbeat.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct AckedHeartbeat {
    /// Index of the region that acknowledged it.
    pub(super) region: usize,
    /// Dot of the write.
    pub(super) dot: String,
    /// Time of the acknowledgement.
    pub(super) at: Instant,
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MAX_US, DIGITS).expect("the bounds are in order")
}

fn us(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(LATENCY_MAX_US)
}

#[expect(clippy::cast_precision_loss, reason = "a time that is shown with a digit or two")]
fn quantile_ms(times_us: &Histogram<u64>, quantile: f64) -> f64 {
    times_us.value_at_quantile(quantile) as f64 / 1e3
}

impl StatsRecorder {
    pub(super) fn new() -> Self {
        let counts = Counts {
            acknowledged: 0,
            failed_over: 0,
            latency: [histogram(), histogram()],
            window: 0,
            seconds: VecDeque::new(),
            second: 0,
            error_s: histogram(),
            visible: BTreeMap::new(),
            lost: None,
            last: BTreeMap::new(),
            newest: BTreeMap::new(),
        };
        Self {
            started_at: Instant::now(),
            watching: AtomicU64::new(0),
            failed_to_start: AtomicU64::new(0),
            watched_offline: AtomicU64::new(0),
            repeated: AtomicU64::new(0),
            fallback_reads: AtomicU64::new(0),
            found_by_fallback_reads: AtomicU64::new(0),
            failed_fallback_reads: AtomicU64::new(0),
            counts: Mutex::new(counts),
        }
    }

    /// Records that a viewer starts watching.
    pub(super) fn started_watching(&self) {
        self.watching.fetch_add(1, Relaxed);
    }

    /// Records that a viewer stops watching.
    pub(super) fn stopped_watching(&self) {
        self.watching.fetch_sub(1, Relaxed);
    }

    /// Records a session that failed to start.
    pub(super) fn failed_to_start(&self) {
        self.failed_to_start.fetch_add(1, Relaxed);
    }

    /// Records an offline session.
    pub(super) fn watched_offline(&self) {
        self.watched_offline.fetch_add(1, Relaxed);
    }

    /// Records that a repeated heartbeat was acknowledged again.
    pub(super) fn repeated(&self) {
        self.repeated.fetch_add(1, Relaxed);
    }

    /// Records that a fallback read has ended.
    pub(super) fn made_fallback_read(&self) {
        self.fallback_reads.fetch_add(1, Relaxed);
    }

    /// Records that a fallback read has found the viewer's last position.
    pub(super) fn found_by_fallback_read(&self) {
        self.found_by_fallback_reads.fetch_add(1, Relaxed);
    }

    /// Records that a fallback read lacks the answer of a region.
    pub(super) fn failed_fallback_read(&self) {
        self.failed_fallback_reads.fetch_add(1, Relaxed);
    }

    /// Records an acknowledgement that came `after` its heartbeat was due.
    pub(super) fn acknowledged(&self, film: Film, last: Option<AckedHeartbeat>, after: Duration) {
        self.acknowledged_in(self.started_at.elapsed().as_secs(), film, last, after);
    }

    fn acknowledged_in(&self, second: u64, film: Film, last: Option<AckedHeartbeat>, after: Duration) {
        let mut counts = self.lock();
        counts.advance_to(second);
        counts.acknowledged += 1;
        counts.latency[0].saturating_record(us(after));
        if let Some(newest) = counts.seconds.back_mut() {
            *newest += 1;
        }
        match last {
            Some(last) => counts.stored(film, last),
            None => drop(counts.last.remove(&film)),
        }
    }

    /// Records a heartbeat that was stored as part of a batch.
    pub(super) fn stored(&self, film: Film, last: AckedHeartbeat) {
        self.lock().stored(film, last);
    }

    /// Removes the last heartbeat of a film, because the stored position is unknown.
    pub(super) fn remove(&self, film: Film) {
        self.lock().last.remove(&film);
    }

    /// Records an acknowledgement from another region than the player's own.
    pub(super) fn failed_over(&self) {
        self.lock().failed_over += 1;
    }

    /// Records the distance between a returned and the right position.
    pub(super) fn position_error(&self, error_ms: u64) {
        self.lock().error_s.saturating_record(error_ms / 1_000);
    }

    /// Records the time that a heartbeat took to reach another region.
    pub(super) fn visible(&self, from: &str, to: &str, after: Duration) {
        let mut counts = self.lock();
        let pair = (from.to_owned(), to.to_owned());
        counts.visible.entry(pair).or_insert_with(histogram).saturating_record(us(after));
    }

    /// Records the number of acknowledged heartbeats that the last check did not find.
    pub(super) fn lost(&self, lost: u64) {
        self.lock().lost = Some(lost);
    }

    /// The last acknowledged heartbeat of each film.
    pub(super) fn last(&self) -> Vec<(Film, AckedHeartbeat)> {
        self.lock().last.iter().map(|(film, last)| (*film, last.clone())).collect()
    }

    /// The newest heartbeat that a region acknowledged.
    pub(super) fn newest_of(&self, region: usize) -> Option<(Film, AckedHeartbeat)> {
        self.lock().newest.get(&region).cloned()
    }

    /// All statistics except those of resume points.
    pub(super) fn stats(&self) -> ViewerStats {
        self.stats_in(self.started_at.elapsed().as_secs())
    }

    fn stats_in(&self, second: u64) -> ViewerStats {
        let mut counts = self.lock();
        counts.advance_to(second);
        // The current second is not complete.
        let complete = counts.seconds.len().saturating_sub(1);
        #[expect(clippy::cast_precision_loss, reason = "a rate that is shown with a digit")]
        let rate = counts.seconds.iter().take(complete).sum::<u64>() as f64 / complete.max(1) as f64;
        let mut all = counts.latency[0].clone();
        all.add(&counts.latency[1]).expect("both have the same bounds");
        let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| quantile_ms(&all, quantile));
        let ack_ms = AckMs { p50, p99, p999 };
        #[expect(clippy::cast_precision_loss, reason = "whole seconds")]
        let [p50, p99] = [0.5, 0.99].map(|quantile| counts.error_s.value_at_quantile(quantile) as f64);
        let wrong_seconds = Quantiles { p50, p99 };
        let mut visible_ms = Vec::new();
        for ((from, to), times) in &counts.visible {
            let p50 = quantile_ms(times, 0.5);
            let p99 = quantile_ms(times, 0.99);
            visible_ms.push(VisibleMs { from: from.clone(), to: to.clone(), p50, p99 });
        }
        ViewerStats {
            watching: self.watching.load(Relaxed),
            heartbeats_per_s: rate,
            acknowledged: counts.acknowledged,
            failed_over: counts.failed_over,
            failed_starts: self.failed_to_start.load(Relaxed),
            watched_offline: self.watched_offline.load(Relaxed),
            repeated: self.repeated.load(Relaxed),
            fallback_reads: self.fallback_reads.load(Relaxed),
            found_by_fallback_reads: self.found_by_fallback_reads.load(Relaxed),
            failed_fallback_reads: self.failed_fallback_reads.load(Relaxed),
            ack_ms: (!all.is_empty()).then_some(ack_ms),
            wrong_seconds: (!counts.error_s.is_empty()).then_some(wrong_seconds),
            acknowledged_lost: counts.lost,
            visible_ms,
            ..ViewerStats::default()
        }
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().expect("no thread panics while it holds the lock")
    }
}

impl Counts {
    fn stored(&mut self, film: Film, last: AckedHeartbeat) {
        self.newest.insert(last.region, (film, last.clone()));
        self.last.insert(film, last);
    }

    /// Advances to a second, and adds empty ones for those in between.
    fn advance_to(&mut self, second: u64) {
        let window = second / WINDOW_SECONDS;
        if window > self.window {
            let before = std::mem::replace(&mut self.latency[0], histogram());
            self.latency[1] = if window == self.window + 1 { before } else { histogram() };
            self.window = window;
        }
        // A thread that was late to lock counts in the current second.
        let passed = if self.seconds.is_empty() { 1 } else { second.saturating_sub(self.second) };
        for _ in 0..passed.min(RATE_SECONDS as u64 + 1) {
            self.seconds.push_back(0);
        }
        let excess = self.seconds.len().saturating_sub(RATE_SECONDS + 1);
        self.seconds.drain(..excess);
        self.second = self.second.max(second);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn film(viewer: u32) -> Film {
        Film { viewer, number: 0 }
    }

    #[test]
    fn stats_contain_what_was_recorded() {
        let recorder = StatsRecorder::new();
        for number in 0..100 {
            recorder.acknowledged(
                film(number),
                Some(acked_in(usize::from(number % 2 == 1))),
                Duration::from_millis(2),
            );
        }
        recorder.acknowledged_in(0, film(1), None, Duration::from_secs(1));
        recorder.started_watching();
        recorder.failed_over();
        recorder.position_error(3_400);
        recorder.visible("eu", "us", Duration::from_millis(50));
        let stats = recorder.stats_in(1);
        assert_eq!((stats.watching, stats.acknowledged, stats.failed_over), (1, 101, 1));
        assert!((stats.heartbeats_per_s - 101.0).abs() < 0.01, "{}", stats.heartbeats_per_s);
        let took = stats.ack_ms.unwrap();
        assert!((1.9..2.1).contains(&took.p50) && took.p999 > 900.0, "{took:?}");
        assert_eq!(stats.wrong_seconds, Some(Quantiles { p50: 3.0, p99: 3.0 }));
        assert!((49.0..51.0).contains(&stats.visible_ms[0].p50));
        assert_eq!(stats.acknowledged_lost, None, "no check has run");
        recorder.lost(0);
        assert_eq!(recorder.stats().acknowledged_lost, Some(0));
        assert_eq!(recorder.newest_of(0).unwrap().1.dot, "dot 0");
        recorder.remove(film(0));
        assert_eq!(recorder.last().len(), 98);
        assert_eq!(recorder.stats_in(59).ack_ms, Some(took), "until the next window is over");
        assert_eq!(recorder.stats_in(90).ack_ms, None);
    }

    #[test]
    fn the_rate_covers_only_the_last_seconds() {
        let recorder = StatsRecorder::new();
        recorder.acknowledged_in(0, film(1), None, Duration::ZERO);
        assert!(recorder.stats_in(60).heartbeats_per_s.abs() < 0.001);
    }

    fn acked_in(region: usize) -> AckedHeartbeat {
        AckedHeartbeat { region, dot: format!("dot {region}"), at: Instant::now() }
    }
}

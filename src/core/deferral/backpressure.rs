//! Backpressure: a busy node asks players to report less often.
//!
//! A player learns of a new interval only from the response to its next heartbeat. If all players
//! switched at once, they would fall silent together and return together. The node therefore
//! adjusts the requested rate by at most 10 % per second, and each adjustment moves only some of
//! the players to the next interval.
//!
//! Rejected: a random interval in each response. Gaps of 5 s and then 10 s cause two writes in 15 s,
//! which is more than deferred heartbeats at 1 s would cause.

use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use super::Window;

/// Time between two calls of [`Backpressure::adjust`].
pub const BACKPRESSURE_PERIOD: Duration = Duration::from_secs(1);

/// The target load, at which the rate holds steady: the highest load that
/// `docs/operations/planning.md` plans for.
const PLANNED_LOAD_PERCENT: u64 = 60;

/// An idle node raises the rate by `1 / GAIN_DIVISOR` per period. A higher gain would overshoot
/// before the players on the longest interval have reacted.
const GAIN_DIVISOR: u64 = 10;

/// The multiples of the configured interval that a node asks for. With the default, a device that loses power loses
/// at most ten seconds.
const FACTORS: [u32; 4] = [1, 2, 5, FACTOR_MAX];
const FACTOR_MAX: u32 = 10;

/// Per-player jitter stretches a lengthened interval by up to `1 / STRETCH_DIVISOR`, so that
/// players that arrived together drift apart. Two stretched 5 s intervals still end within a
/// window's grace period.
const STRETCH_DIVISOR: u32 = 8;

/// Minimum interval that gets jitter. Stretching a shorter one could fill the window with one
/// heartbeat fewer, and slightly too early.
const STRETCHED_FROM: Duration = Duration::from_secs(2);

/// The configured heartbeat rate, in millionths.
const FULL_RATE: u64 = 1_000_000;

/// How much a node slows its players down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backpressure {
    /// The average requested rate, in millionths of the configured rate.
    rate: u64,
}

impl Default for Backpressure {
    fn default() -> Self {
        Self::NONE
    }
}

impl Backpressure {
    /// All players report at the configured interval.
    pub const NONE: Self = Self { rate: FULL_RATE };

    /// Returns the backpressure for the next period, given the busiest thread's load in the last
    /// one.
    #[must_use]
    pub fn adjust(self, load_percent: u64) -> Self {
        let scale = GAIN_DIVISOR * PLANNED_LOAD_PERCENT;
        let rate = self.rate * (scale + PLANNED_LOAD_PERCENT - load_percent.min(100)) / scale;
        Self { rate: rate.clamp(rate_at(FACTOR_MAX), FULL_RATE) }
    }

    /// Raises the backpressure immediately to match a write queue that is `percent` full. Each
    /// quarter of the queue selects the next factor.
    #[must_use]
    pub fn with_queue(self, percent: usize) -> Self {
        let factor = FACTORS.get(percent / 25).map_or(FACTOR_MAX, |&factor| factor);
        Self { rate: self.rate.min(rate_at(factor)) }
    }

    /// The deferral window for a node that accepts `heartbeats_per_s` under this backpressure.
    ///
    /// Slowing players down does not reduce their number. If the window shrank with their rate,
    /// each player's position would be written more often.
    pub fn window(self, heartbeats_per_s: u64) -> Window {
        let window = Window::for_load(heartbeats_per_s.saturating_mul(FULL_RATE) / self.rate);
        if self == Self::NONE || window == Window::OFF { window } else { Window::FULL }
    }

    /// The heartbeat interval for a player. `player` is any string that is stable within its
    /// session.
    pub fn interval(self, configured: Duration, window: Window, player: &str) -> Duration {
        if self == Self::NONE {
            return configured;
        }
        let [rank, stretch, ..] = xxh3_64(player.as_bytes()).to_le_bytes();
        let factor = self.select_factor(rank);
        if factor == 1 {
            return configured;
        }
        let mut interval = window.fit(configured * factor);
        if interval >= STRETCHED_FROM {
            interval += interval / STRETCH_DIVISOR * u32::from(stretch) / 256;
        }
        interval.clamp(configured, configured * FACTOR_MAX)
    }

    /// Selects one of the two factors that bracket the requested rate, so that the average over all
    /// ranks matches that rate.
    fn select_factor(self, rank: u8) -> u32 {
        for [shorter, longer] in FACTORS.array_windows() {
            let threshold = rate_at(*longer) + (rate_at(*shorter) - rate_at(*longer)) * u64::from(rank) / 256;
            if self.rate > threshold {
                return *shorter;
            }
        }
        FACTOR_MAX
    }
}

fn rate_at(factor: u32) -> u64 {
    FULL_RATE / u64::from(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Heartbeats per second that saturate the modelled node.
    const CAPACITY: u64 = 1_000;

    #[test]
    fn rate_is_steady_a_minute_after_a_premiere_and_the_interval_returns() {
        for viewers in [2 * CAPACITY, 4 * CAPACITY] {
            let mut due_at: Vec<_> =
                (0..viewers).map(|number| (number.to_string(), Duration::ZERO)).collect();
            let mut backpressure = Backpressure::NONE;
            let mut rates = Vec::new();
            for second in 1..=100 {
                let mut reports = 0;
                for (player, due_at) in due_at.iter_mut().filter(|(_, due_at)| *due_at < SECOND * second) {
                    *due_at += backpressure.interval(SECOND, Window::FULL, player);
                    reports += 1;
                }
                backpressure = backpressure.adjust(reports * 100 / CAPACITY);
                rates.push(reports);
            }
            let planned = 2 * CAPACITY * PLANNED_LOAD_PERCENT / 100;
            for two_seconds in rates[60..].windows(2) {
                let percent = two_seconds.iter().sum::<u64>() * 100 / planned;
                assert!((70..=130).contains(&percent), "{viewers} viewers: {rates:?}");
            }
            for _ in 0..30 {
                backpressure = backpressure.adjust(0);
            }
            assert_eq!(backpressure, Backpressure::NONE);
        }
    }

    #[test]
    fn window_does_not_shrink_with_the_rate() {
        let slowest = Backpressure::NONE.with_queue(100);
        assert_eq!(slowest.window(500), Window::FULL);
        assert_eq!(slowest.window(50), Window::OFF);
        assert_eq!(Backpressure::NONE.window(2_000), Window::for_load(2_000));
    }
}

//! A rate limit with a separate state per key: the generic cell rate algorithm (GCRA), with debt.
//!
//! A key may start a request while any of its burst is left, and then pays the full cost, however high. So the largest
//! request passes as soon as the smallest would, and work can be charged after it is done. We rejected the crate
//! governor, which can do neither.

use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, RandomState},
    num::NonZeroU32,
    time::Duration,
};

use axum::http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use playmark_util::plural::counted;
use tokio::time::Instant;

use crate::problems::{Problem, whole_seconds};

/// The periods of a limit on requests. Its burst covers a page load, or a phone that reconnects.
const PER_SECOND: Periods = Periods { window: Duration::from_secs(1), burst: Duration::from_secs(6) };

/// Number of in-flight units at which a key must wait: two full batches. A whole burst would fill
/// the driver's queue.
const IN_FLIGHT_MAX: usize = 1_024;

/// Interval at which idle keys are removed. A key takes about 50 bytes.
const SHRINK_INTERVAL: Duration = Duration::from_secs(5);

/// Number of shards, so that threads rarely contend for a lock.
const SHARDS: u8 = 128;

/// The periods that a quota refers to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Periods {
    /// The time in which a key earns its quota, in whole seconds.
    pub(super) window: Duration,
    /// The maximum burst, as time at the full rate.
    pub(super) burst: Duration,
}

/// A limit of units per window.
#[derive(Debug)]
pub(super) struct Limiter {
    policy: &'static str,
    /// The singular name of the counted unit, for error messages.
    unit: &'static str,
    quota: NonZeroU32,
    periods: Periods,
    hasher: RandomState,
    shards: Vec<Shard>,
}

/// The hash of an address, a subject or a profile. Its seed is secret, so no client can craft a
/// collision with another's key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Key(u64);

/// How much of its key's burst a request may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Burst {
    Full,
    /// Three quarters, so that such requests cannot lock out the others.
    Reduced,
}

/// The states of some keys. Aligned, so that two shards never share a cache line.
#[derive(Debug)]
#[repr(align(128))]
struct Shard(Mutex<States>);

#[derive(Debug)]
struct States {
    by_key: HashMap<Key, State>,
    shrunk_at: Instant,
}

#[derive(Debug)]
struct State {
    /// When the key's full burst is available again.
    repaid_at: Instant,
    in_flight: usize,
}

impl Limiter {
    /// Creates a limit of `quota` units per second, or `None` if `quota` is 0.
    pub(super) fn new(policy: &'static str, quota: u32, unit: &'static str) -> Option<Self> {
        let quota = NonZeroU32::new(quota)?;
        let mut shards = Vec::new();
        for _ in 0..SHARDS {
            shards.push(Shard(Mutex::new(States { by_key: HashMap::new(), shrunk_at: Instant::now() })));
        }
        Some(Self { policy, unit, quota, periods: PER_SECOND, hasher: RandomState::new(), shards })
    }

    /// Applies the quota to another window than a second, with another burst.
    pub(super) fn with_periods(self, periods: Periods) -> Self {
        Self { periods, ..self }
    }

    pub(super) fn key(&self, of: &impl Hash) -> Key {
        Key(self.hasher.hash_one(of))
    }

    /// Counts one unit, unless its key is over the limit.
    pub(super) fn admit(&self, of: &impl Hash) -> Result<(), Problem> {
        let key = self.key(of);
        self.check(key, Burst::Full)?;
        self.charge(key, 1);
        Ok(())
    }

    /// Checks that the key may start a request.
    pub(super) fn check(&self, key: Key, burst: Burst) -> Result<(), Problem> {
        let (repaid_at, in_flight) = match self.shard(key).lock().by_key.get(&key) {
            Some(state) => (state.repaid_at, state.in_flight),
            None => return Ok(()),
        };
        let burst = match burst {
            Burst::Full => self.periods.burst,
            Burst::Reduced => self.periods.burst * 3 / 4,
        };
        let wait = (repaid_at + self.cost(1)).saturating_duration_since(Instant::now() + burst);
        if !wait.is_zero() {
            return Err(self.exceeded(wait));
        }
        if in_flight >= IN_FLIGHT_MAX {
            let detail =
                format!("{in_flight} {}s from this viewer are in progress; send fewer at a time", self.unit);
            return Err(Problem::too_many(self.policy, Duration::ZERO, detail));
        }
        Ok(())
    }

    /// Charges units to a key, even beyond its burst.
    pub(super) fn charge(&self, key: Key, units: usize) {
        self.update(key, |state| state.repaid_at += self.cost(units));
    }

    /// Counts units, which are in flight until [`Self::end`].
    pub(super) fn begin(&self, key: Key, units: usize) {
        self.update(key, |state| {
            state.repaid_at += self.cost(units);
            state.in_flight += units;
        });
    }

    pub(super) fn end(&self, key: Key, units: usize) {
        if let Some(state) = self.shard(key).lock().by_key.get_mut(&key) {
            state.in_flight -= units;
        }
    }

    fn cost(&self, units: usize) -> Duration {
        Duration::from_secs(self.periods.window.as_secs() * units as u64) / self.quota.get()
    }

    fn update(&self, key: Key, change: impl FnOnce(&mut State)) {
        let now = Instant::now();
        let mut states = self.shard(key).lock();
        if now >= states.shrunk_at + SHRINK_INTERVAL {
            states.shrunk_at = now;
            states.by_key.retain(|_, state| state.repaid_at > now || state.in_flight > 0);
        }
        let state = states.by_key.entry(key).or_insert(State { repaid_at: now, in_flight: 0 });
        // Idle time earns no more than one burst.
        state.repaid_at = state.repaid_at.max(now);
        change(state);
    }

    fn shard(&self, Key(hash): Key) -> &Mutex<States> {
        let [byte, ..] = hash.to_le_bytes();
        &self.shards[usize::from(byte % SHARDS)].0
    }

    /// Creates the error, with the rate limit headers (draft-ietf-httpapi-ratelimit-headers).
    fn exceeded(&self, wait: Duration) -> Problem {
        let Self { policy, unit, quota, .. } = self;
        let window_s = self.periods.window.as_secs();
        let [limit, remaining] =
            [format!("q={quota};w={window_s}"), format!("r=0;t={}", whole_seconds(wait))].map(|text| {
                HeaderValue::try_from(format!("\"{policy}\";{text}")).expect("all of it is ASCII")
            });
        let units = counted(quota, unit, &format!("{unit}s"));
        Problem::too_many(
            policy,
            wait,
            format!("more than {units} in {window_s}s (\"{policy}\"); wait {wait:?}"),
        )
        .with_header(HeaderName::from_static("ratelimit-policy"), limit)
        .with_header(HeaderName::from_static("ratelimit"), remaining)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn count_allowed(limiter: &Limiter, client: u16) -> usize {
        (0..1_000).take_while(|_| limiter.admit(&client).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn each_key_has_its_own_quota_that_refills() {
        let limiter = Limiter::new("test", 10, "request").unwrap();
        assert_eq!(count_allowed(&limiter, 1), 60, "the full burst");
        let shard = limiter.shard(limiter.key(&1_u16));
        let is_neighbour = |client: &u16| std::ptr::eq(limiter.shard(limiter.key(client)), shard);
        let neighbour = (2..=u16::MAX).find(is_neighbour).unwrap();
        assert_eq!(count_allowed(&limiter, neighbour), 60, "each key has its own quota");
        let exceeded = limiter.admit(&1_u16).expect_err("the quota is used up");
        assert_eq!(exceeded.to_string(), "more than 10 requests in 1s (\"test\"); wait 100ms");
        advance(Duration::from_millis(99)).await;
        assert_eq!(count_allowed(&limiter, 1), 0);
        advance(Duration::from_millis(901)).await;
        assert_eq!(count_allowed(&limiter, 1), 10);
        advance(Duration::from_hours(1)).await;
        assert_eq!(count_allowed(&limiter, 1), 60, "the burst has a limit");
        assert_eq!(shard.lock().by_key.len(), 1, "idle keys are removed");
    }

    #[tokio::test(start_paused = true)]
    async fn request_beyond_the_burst_is_repaid_by_the_time_to_retry() {
        let limiter = Limiter::new("test", 10, "item").unwrap();
        let key = limiter.key(&"eve");
        limiter.charge(key, 512);
        assert_eq!(
            limiter.check(key, Burst::Full).expect_err("it is in debt").document()["retry_after_s"],
            46
        );
        advance(Duration::from_secs(45)).await;
        assert!(limiter.check(key, Burst::Full).is_err());
        advance(Duration::from_secs(1)).await;
        assert!(limiter.check(key, Burst::Full).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn units_in_flight_count_until_they_end() {
        let limiter = Limiter::new("test", 1_000, "item").unwrap();
        let key = limiter.key(&"eve");
        limiter.begin(key, IN_FLIGHT_MAX);
        advance(Duration::from_hours(1)).await;
        limiter.charge(key, 1);
        assert!(limiter.check(key, Burst::Full).is_err());
        limiter.end(key, 1);
        assert!(limiter.check(key, Burst::Full).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn requests_with_most_of_the_burst_leave_room_for_others() {
        let limiter = Limiter::new("test", 1_000, "item").unwrap();
        let key = limiter.key(&"ada");
        while limiter.check(key, Burst::Reduced).is_ok() {
            limiter.charge(key, 512);
        }
        assert!(limiter.check(key, Burst::Full).is_ok());
    }

    #[test]
    fn a_quota_of_zero_disables_the_limit() {
        assert!(Limiter::new("test", 0, "request").is_none());
    }
}

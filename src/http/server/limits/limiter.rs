//! A rate limit with a separate state per key.

use std::{
    hash::{BuildHasher, Hash, RandomState},
    num::NonZeroU32,
    time::Duration,
};

use axum::http::{HeaderName, HeaderValue, header};
use governor::{
    Quota, RateLimiter,
    clock::{Clock, MonotonicClock, Reference},
    middleware::NoOpMiddleware,
    state::keyed::HashMapStateStore,
};
use parking_lot::Mutex;

use crate::problems::Problem;

/// Maximum burst, in seconds of quota. Covers a page load, or a phone that reconnects.
const BURST: u32 = 6;

/// Interval at which idle keys are removed. A key is idle after a burst at most, and takes 100 bytes.
const SHRINK_INTERVAL: Duration = Duration::from_secs(5);

/// Number of shards, so that threads seldom need the same lock.
const SHARDS: u8 = 128;

/// A limit of requests per second.
#[derive(Debug)]
pub(super) struct Limiter<K: Clone + Eq + Hash, C: Clock = MonotonicClock> {
    policy: &'static str,
    quota: NonZeroU32,
    hasher: RandomState,
    shards: Vec<Shard<K, C>>,
}

/// The states of some keys. Aligned, so that two shards never share a cache line.
#[derive(Debug)]
#[repr(align(128))]
struct Shard<K: Clone + Eq + Hash, C: Clock> {
    rate: RateLimiter<K, HashMapStateStore<K>, C, NoOpMiddleware<C::Instant>>,
    last_shrink: Mutex<C::Instant>,
}

impl<K: Clone + Eq + Hash, C: Clock + Clone> Limiter<K, C> {
    /// Creates a limit of `quota` requests per second, or `None` if `quota` is 0.
    pub(super) fn new(policy: &'static str, quota: u32, clock: &C) -> Option<Self> {
        let quota = NonZeroU32::new(quota)?;
        let burst = quota.saturating_mul(NonZeroU32::new(BURST)?);
        let allowed = Quota::per_second(quota).allow_burst(burst);
        let mut shards = Vec::new();
        for _ in 0..SHARDS {
            let rate = RateLimiter::new(allowed, HashMapStateStore::default(), clock.clone());
            shards.push(Shard { rate, last_shrink: Mutex::new(clock.now()) });
        }
        Some(Self { policy, quota, hasher: RandomState::new(), shards })
    }

    /// Counts a request for the key.
    pub(super) fn check(&self, key: &K) -> Result<(), Problem> {
        let shard = self.shard(key);
        let now = shard.rate.clock().now();
        shard.shrink(now);
        shard.rate.check_key(key).map_err(|until| self.exceeded(until.wait_time_from(now)))
    }

    fn shard(&self, key: &K) -> &Shard<K, C> {
        let [byte, ..] = self.hasher.hash_one(key).to_le_bytes();
        &self.shards[usize::from(byte % SHARDS)]
    }

    /// Creates the error, with the rate limit headers (draft-ietf-httpapi-ratelimit-headers).
    fn exceeded(&self, wait: Duration) -> Problem {
        let policy = self.policy;
        let quota = self.quota;
        let wait_s = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        let [limit, remaining] = [format!("q={quota};w=1"), format!("r=0;t={wait_s}")]
            .map(|text| HeaderValue::try_from(format!("\"{policy}\";{text}")).expect("all of it is ASCII"));
        Problem::TOO_MANY_REQUESTS
            .because(format!("more than {quota} requests in 1s (\"{policy}\"); wait {wait:?}"))
            .with("policy", policy)
            .with_header(header::RETRY_AFTER, wait_s.into())
            .with_header(HeaderName::from_static("ratelimit-policy"), limit)
            .with_header(HeaderName::from_static("ratelimit"), remaining)
    }
}

impl<K: Clone + Eq + Hash, C: Clock> Shard<K, C> {
    fn shrink(&self, now: C::Instant) {
        let mut last_shrink = self.last_shrink.lock();
        if Duration::from(now.duration_since(*last_shrink)) >= SHRINK_INTERVAL {
            *last_shrink = now;
            drop(last_shrink);
            self.rate.retain_recent();
        }
    }
}

#[cfg(test)]
mod tests {
    use governor::clock::FakeRelativeClock;

    use super::*;

    fn count_allowed(limiter: &Limiter<u16, FakeRelativeClock>, key: u16) -> usize {
        (0..1_000).take_while(|_| limiter.check(&key).is_ok()).count()
    }

    #[test]
    fn each_key_has_its_own_quota_that_refills() {
        let clock = FakeRelativeClock::default();
        let limiter = Limiter::new("test", 10, &clock).expect("a rate");
        assert_eq!(count_allowed(&limiter, 1), 60, "the full burst");
        let is_neighbour = |key: &u16| std::ptr::eq(limiter.shard(key), limiter.shard(&1));
        let neighbour = (2..=u16::MAX).find(is_neighbour).expect("there are more keys than shards");
        assert_eq!(count_allowed(&limiter, neighbour), 60, "each key has its own quota");
        let exceeded = limiter.check(&1).expect_err("the quota is used up");
        assert_eq!(exceeded.to_string(), "more than 10 requests in 1s (\"test\"); wait 100ms");
        clock.advance(Duration::from_millis(99));
        assert_eq!(count_allowed(&limiter, 1), 0);
        clock.advance(Duration::from_millis(901));
        assert_eq!(count_allowed(&limiter, 1), 10);
        clock.advance(Duration::from_hours(1));
        assert_eq!(count_allowed(&limiter, 1), 60, "the burst has a limit");
        assert_eq!(limiter.shard(&1).rate.len(), 1, "idle keys are removed");
    }

    #[test]
    fn a_quota_of_zero_disables_the_limit() {
        assert!(Limiter::<u8, _>::new("test", 0, &FakeRelativeClock::default()).is_none());
    }
}

//! Decides when each packet of a link arrives, and which packets are duplicated or dropped.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::{topology::LinkSpec, wan::LinkChange};

/// Default queue length: 0.1 s of full packets at 400 Mbit/s. That is enough for a long link, and
/// no more than a router would queue.
const QUEUE_PACKETS: usize = 4_096;

/// Maximum UDP payload of an Ethernet frame over IPv4. Longer packets do not cross a WAN.
pub(super) const DATAGRAM_BYTES_MAX: usize = 1_500 - 20 - 8;

/// Conditions and random generator of one direction. Does no I/O: callers pass the time since the
/// emulator's start.
#[derive(Clone, Debug)]
pub(super) struct Shaper {
    delay: Duration,
    jitter: Duration,
    loss: f64,
    copies: f64,
    reorder: f64,
    bits_per_s: Option<f64>,
    queue_packets: usize,
    rng: ChaCha8Rng,
    // When the link has sent the last accepted packet. It sends one packet after another.
    free_at: Duration,
    // Latest arrival so far. Jitter does not reorder packets, only `reorder` does.
    last_arrival: Duration,
}

/// Outcome of a packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PacketOutcome {
    /// The packet arrives, and perhaps also a copy.
    Delivered {
        /// When it arrives.
        at: Duration,
        /// When its copy arrives.
        copy: Option<Duration>,
    },
    /// The packet is lost at random.
    Lost,
    /// The queue is full.
    QueueFull,
    /// The packet is too long for a WAN.
    TooLong,
}

impl Shaper {
    pub(super) fn new(link: Option<&LinkSpec>, seed: u64) -> Self {
        Self {
            delay: link.map_or(Duration::ZERO, LinkSpec::delay),
            jitter: Duration::from_secs_f64(link.map_or(0.0, |link| link.jitter_ms) / 1e3),
            loss: link.map_or(0.0, |link| link.loss_percent) / 100.0,
            copies: link.map_or(0.0, |link| link.copy_percent) / 100.0,
            reorder: link.map_or(0.0, |link| link.reorder_percent) / 100.0,
            bits_per_s: link.and_then(|link| link.rate_mbit).map(|mbit| mbit * 1e6),
            queue_packets: link.and_then(|link| link.queue_packets).unwrap_or(QUEUE_PACKETS),
            rng: ChaCha8Rng::seed_from_u64(seed),
            free_at: Duration::ZERO,
            last_arrival: Duration::ZERO,
        }
    }

    /// Changes the conditions for later packets. `None` keeps the current value.
    pub(super) fn alter(&mut self, change: LinkChange) {
        self.delay = change.delay.unwrap_or(self.delay);
        self.loss = change.loss_percent.map_or(self.loss, |percent| percent / 100.0);
        self.bits_per_s = change.rate_mbit.map(|mbit| mbit * 1e6).or(self.bits_per_s);
    }

    /// Delay, maximum jitter, and percentage of lost packets.
    pub(super) fn conditions(&self) -> (Duration, Duration, f64) {
        (self.delay, self.jitter, self.loss * 100.0)
    }

    /// Decides about a packet of `bytes` that enters at `now`, while `waiting` others are in the
    /// link.
    pub(super) fn decide(&mut self, now: Duration, bytes: usize, waiting: usize) -> PacketOutcome {
        if bytes > DATAGRAM_BYTES_MAX {
            return PacketOutcome::TooLong;
        }
        if waiting >= self.queue_packets {
            return PacketOutcome::QueueFull;
        }
        if self.rng.random_bool(self.loss) {
            return PacketOutcome::Lost;
        }
        self.free_at = self.free_at.max(now) + self.transmission_time(bytes);
        let at = self.arrival_time();
        let copy = self.rng.random_bool(self.copies).then(|| self.arrival_time());
        PacketOutcome::Delivered { at, copy }
    }

    fn arrival_time(&mut self) -> Duration {
        let due = self.free_at + self.delay + self.jitter.mul_f64(self.rng.random());
        if self.rng.random_bool(self.reorder) {
            // Delay it by the jitter again, or at least 1 ms, so that later packets overtake it.
            return due + self.jitter.max(Duration::from_millis(1));
        }
        self.last_arrival = self.last_arrival.max(due);
        self.last_arrival
    }

    fn transmission_time(&self, bytes: usize) -> Duration {
        let bits = f64::from(u32::try_from(bytes * 8).expect("a packet is far below 512 MiB"));
        self.bits_per_s.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(bits / rate))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shaper(settings: &str, seed: u64) -> Shaper {
        let link: LinkSpec = toml::from_str(&format!("from = 'eu'\nto = 'us'\n{settings}")).unwrap();
        Shaper::new(Some(&link), seed)
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn outcomes(shaper: &mut Shaper, count: u64) -> Vec<PacketOutcome> {
        (0..count).map(|n| shaper.decide(ms(n), 1_200, 0)).collect()
    }

    fn arrivals(outcomes: &[PacketOutcome]) -> Vec<Duration> {
        let mut arrivals = Vec::new();
        for outcome in outcomes {
            if let PacketOutcome::Delivered { at, .. } = outcome {
                arrivals.push(*at);
            }
        }
        arrivals
    }

    #[test]
    fn latency_is_the_delay_plus_at_most_the_jitter() {
        let mut shaper = shaper("delay_ms = 40\njitter_ms = 10", 1);
        for (n, at) in (0..).zip(arrivals(&outcomes(&mut shaper, 500))) {
            assert!((ms(n + 40)..=ms(n + 50)).contains(&at), "packet {n} arrived at {at:?}");
        }
    }

    #[test]
    fn only_the_reorder_rate_reorders_packets() {
        let in_order = arrivals(&outcomes(&mut shaper("jitter_ms = 10", 1), 500));
        assert!(in_order.is_sorted());
        let reordered = arrivals(&outcomes(&mut shaper("jitter_ms = 10\nreorder_percent = 10", 1), 500));
        assert!(!reordered.is_sorted());
    }

    #[test]
    fn loses_the_configured_share_reproducibly() {
        let count = lossy_outcomes(1).iter().filter(|outcome| **outcome == PacketOutcome::Lost).count();
        assert!((900..1_100).contains(&count), "{count} of 10,000 were lost");
        assert_eq!(lossy_outcomes(1), lossy_outcomes(1));
        assert_ne!(lossy_outcomes(1), lossy_outcomes(2));
    }

    #[test]
    fn duplicates_the_configured_share() {
        let outcomes = outcomes(&mut shaper("copy_percent = 50", 3), 1_000);
        let copied = outcomes
            .iter()
            .filter(|outcome| matches!(outcome, PacketOutcome::Delivered { copy: Some(_), .. }))
            .count();
        assert!((450..550).contains(&copied), "{copied} of 1,000 were copied");
    }

    #[test]
    fn drops_packets_that_are_too_long_or_exceed_the_queue() {
        let mut shaper = shaper("queue_packets = 3", 1);
        assert!(matches!(shaper.decide(ms(0), 1_200, 2), PacketOutcome::Delivered { .. }));
        assert_eq!(shaper.decide(ms(0), 1_200, 3), PacketOutcome::QueueFull);
        assert_eq!(shaper.decide(ms(0), DATAGRAM_BYTES_MAX + 1, 0), PacketOutcome::TooLong);
    }

    #[test]
    fn sends_packets_one_by_one_at_the_configured_rate() {
        // 1,250 bytes are 10,000 bits: 10 ms each at 1 Mbit/s.
        let mut shaper = shaper("rate_mbit = 1", 1);
        let at = (0..3).map(|_| shaper.decide(ms(0), 1_250, 0)).collect::<Vec<_>>();
        assert_eq!(arrivals(&at), [ms(10), ms(20), ms(30)]);
    }

    #[test]
    fn changes_apply_to_later_packets_and_keep_their_order() {
        let mut changed = shaper("delay_ms = 100", 1);
        assert_eq!(arrival(changed.decide(Duration::ZERO, 100, 0)), Duration::from_millis(100));
        changed.alter(LinkChange { delay: Some(Duration::from_millis(10)), ..LinkChange::default() });
        let later = arrival(changed.decide(Duration::from_millis(1), 100, 0));
        assert_eq!(later, Duration::from_millis(100), "it does not overtake");
        assert_eq!(arrival(changed.decide(Duration::from_secs(1), 100, 0)), Duration::from_millis(1_010));
        changed.alter(LinkChange { loss_percent: Some(100.0), ..LinkChange::default() });
        assert_eq!(changed.decide(Duration::from_secs(2), 100, 0), PacketOutcome::Lost);
    }

    fn lossy_outcomes(seed: u64) -> Vec<PacketOutcome> {
        outcomes(&mut shaper("loss_percent = 10", seed), 10_000)
    }

    fn arrival(outcome: PacketOutcome) -> Duration {
        match outcome {
            PacketOutcome::Delivered { at, .. } => at,
            PacketOutcome::Lost | PacketOutcome::QueueFull | PacketOutcome::TooLong => panic!("{outcome:?}"),
        }
    }
}

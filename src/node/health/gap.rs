//! Detects that the node has not received data from its links for some time.
//!
//! The process was stopped, the machine was overloaded, or the disk was full. Afterwards the
//! messages of that time arrive in one burst. Until then, the node may answer with old positions,
//! and says so. It also ignores the peers' clocks, because their messages are as late as the gap
//! was long.

use std::time::Duration;

use parking_lot::Mutex;
use playmark_core::crdt::Monotonic;

/// Minimum length of a gap. The driver reads its links at least every second, to send a status.
const GAP_MIN: Duration = Duration::from_secs(2);

/// Time after a gap in which late messages may still arrive. After a full disk, the node requests what
/// it has dropped.
const LATE_MESSAGE_WINDOW: Duration = Duration::from_secs(5);

/// When the links were last read.
#[derive(Default, Debug)]
pub(crate) struct GapDetector(Mutex<Times>);

#[derive(Default, Debug)]
struct Times {
    /// When no event was left.
    drained_at: Option<Monotonic>,
    /// Until when late messages may arrive.
    late_until: Monotonic,
}

impl GapDetector {
    /// The driver has read everything from its links.
    pub(crate) fn record_drained(&self, now: Monotonic) {
        let mut times = self.0.lock();
        if times.is_in_gap(now) {
            times.late_until = now.plus(LATE_MESSAGE_WINDOW);
        }
        times.drained_at = Some(now);
    }

    /// The node drops what its peers send, because its disk is full.
    pub(crate) fn record_dropped(&self, now: Monotonic) {
        self.0.lock().late_until = now.plus(LATE_MESSAGE_WINDOW);
    }

    /// Whether the node may lack writes of its peers because of a gap.
    pub(crate) fn is_behind(&self, now: Monotonic) -> bool {
        let times = self.0.lock();
        times.is_in_gap(now) || now < times.late_until
    }
}

impl Times {
    fn is_in_gap(&self, now: Monotonic) -> bool {
        self.drained_at.is_some_and(|drained_at| now.since(drained_at) > GAP_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_behind_after_a_gap_until_late_messages_have_arrived() {
        let detector = GapDetector::default();
        assert!(!detector.is_behind(at(60_000)), "it has no links");
        detector.record_drained(at(60_000));
        detector.record_drained(at(61_000));
        assert!(!detector.is_behind(at(63_000)));
        assert!(detector.is_behind(at(63_001)), "the links were not read for over two seconds");
        detector.record_drained(at(70_000));
        (71..75).for_each(|s| detector.record_drained(at(s * 1_000)));
        assert!(detector.is_behind(at(74_999)), "late messages may still come");
        assert!(!detector.is_behind(at(75_000)));
    }

    fn at(ms: u64) -> Monotonic {
        Monotonic::since_start(Duration::from_millis(ms))
    }
}

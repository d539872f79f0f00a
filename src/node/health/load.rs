//! Measures how busy the driver is. Players report less often long before writes have to wait.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use playmark_core::crdt::Monotonic;

/// Time over which the load is measured. Less would follow single commits, more would react late.
const PERIOD: Duration = Duration::from_secs(1);

/// The time that the driver has spent in turns.
///
/// Each node stores the writes of the whole cluster with one driver, so this limits the cluster.
#[derive(Debug, Default)]
pub(crate) struct DriverLoad {
    total_us: AtomicU64,
    /// The load in the last complete period.
    percent: AtomicU64,
    period: Mutex<Period>,
}

#[derive(Debug, Default)]
struct Period {
    started: Monotonic,
    busy_us: u64,
}

impl DriverLoad {
    /// Records a turn.
    pub(crate) fn record(&self, started: Monotonic, ended: Monotonic) {
        let busy_us = micros(ended.since(started));
        self.total_us.fetch_add(busy_us, Ordering::Relaxed);
        let mut period = self.period.lock();
        period.busy_us += busy_us;
        let length = ended.since(period.started);
        if length >= PERIOD {
            self.percent.store(period.busy_us * 100 / micros(length), Ordering::Relaxed);
            *period = Period { started: ended, busy_us: 0 };
        }
    }

    /// Share of the last second that turns took, in percent.
    pub(crate) fn percent(&self) -> u64 {
        self.percent.load(Ordering::Relaxed)
    }

    /// Duration of all turns since the node started.
    pub(crate) fn total(&self) -> Duration {
        Duration::from_micros(self.total_us.load(Ordering::Relaxed))
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_the_share_of_the_last_period() {
        let load = DriverLoad::default();
        load.record(at(100), at(400));
        assert_eq!(load.percent(), 0, "the period has not ended");
        load.record(at(900), at(1_000));
        assert_eq!(load.percent(), 40);
        load.record(at(5_000), at(5_000));
        assert_eq!(load.percent(), 0, "it was idle");
        assert_eq!(load.total(), Duration::from_millis(400));
    }

    fn at(ms: u64) -> Monotonic {
        Monotonic::since_start(Duration::from_millis(ms))
    }
}

//! Counts the responses that viewers get from one region, or for the profiles of one cell.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Mutex, MutexGuard},
};

/// Maximum number of error messages kept. Others are only counted.
const ERROR_MESSAGES_MAX: usize = 8;

/// Counters of one region or cell.
#[derive(Debug, Default)]
pub(super) struct Meter {
    counts: Mutex<RegionStats>,
}

/// The responses of a region, or for the profiles of a cell.
#[derive(Debug, Default)]
pub struct RegionStats {
    /// Heartbeats acknowledged since the previous call of `take_region_stats`.
    pub acknowledged: u64,
    /// Failed and rejected requests since the start.
    pub errors: u64,
    /// Error messages since the start, and the count of each.
    pub error_messages: BTreeMap<String, u64>,
}

impl Meter {
    pub(super) fn record_acknowledgement(&self) {
        self.lock().acknowledged += 1;
    }

    pub(super) fn record_error(&self, message: String) {
        let mut counts = self.lock();
        counts.errors += 1;
        if counts.error_messages.len() < ERROR_MESSAGES_MAX || counts.error_messages.contains_key(&message) {
            *counts.error_messages.entry(message).or_default() += 1;
        }
    }

    /// Returns the counts, and resets the acknowledgements.
    pub(super) fn take_stats(&self) -> RegionStats {
        let mut counts = self.lock();
        RegionStats {
            acknowledged: mem::take(&mut counts.acknowledged),
            errors: counts.errors,
            error_messages: counts.error_messages.clone(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, RegionStats> {
        self.counts.lock().expect("no thread panics while it holds the lock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgements_count_since_the_previous_call_and_errors_since_the_start() {
        let meter = Meter::default();
        meter.record_acknowledgement();
        meter.record_error("cannot connect".to_owned());
        let stats = meter.take_stats();
        assert_eq!((stats.acknowledged, stats.errors), (1, 1));

        let stats = meter.take_stats();
        assert_eq!((stats.acknowledged, stats.errors), (0, 1));
        assert_eq!(stats.error_messages["cannot connect"], 1);
    }
}

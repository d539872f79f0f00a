//! Latency of player requests.
//!
//! Each request increments two counters when its response starts, so this costs next to nothing.

use std::time::Duration;

use axum::http::StatusCode;
use playmark_node::{DURATION_BOUNDS_US, DurationCounts, Histogram};

use crate::server::policy::Purpose;

/// First digits of the status codes.
const CLASSES: [u16; 4] = [2, 3, 4, 5];

/// Latency histograms of player requests.
#[derive(Debug, Default)]
pub(crate) struct RequestLatency {
    reads: [Histogram; CLASSES.len()],
    writes: [Histogram; CLASSES.len()],
    /// Apart from the others, so that a slow or failed cell does not look like a fault of every node.
    forwarded: [Histogram; CLASSES.len()],
}

/// The counts of all histograms together, since the start or another moment.
#[derive(Debug, Default)]
pub(super) struct RequestCounts {
    /// Without forwarded requests. Only the other cell knows for how long their clients have asked to wait.
    buckets: DurationCounts,
    /// Number of requests.
    pub(super) total: u64,
    /// Responses with a 5xx status.
    pub(super) errors: u64,
}

impl RequestLatency {
    /// Counts a response, if the request was a player's.
    pub(in crate::server) fn record(&self, purpose: Purpose, status: StatusCode, duration: Duration) {
        let histograms = match purpose {
            Purpose::Read => &self.reads,
            Purpose::Write => &self.writes,
            Purpose::Operate => return,
        };
        record_in(histograms, status, duration);
    }

    /// Counts the response to a request that the node has forwarded to another cell, in whole or in
    /// part.
    pub(in crate::server) fn record_forwarded(
        &self,
        purpose: Purpose,
        status: StatusCode,
        duration: Duration,
    ) {
        if purpose != Purpose::Operate {
            record_in(&self.forwarded, status, duration);
        }
    }

    /// Adds up all histograms since the start.
    pub(super) fn counts(&self) -> RequestCounts {
        let mut counts = RequestCounts::default();
        let histograms = self.reads.iter().chain(&self.writes).chain(&self.forwarded);
        for (class, histogram) in CLASSES.iter().cycle().zip(histograms) {
            let requests: u64 = histogram.counts().iter().sum();
            counts.total += requests;
            counts.errors += if *class == 5 { requests } else { 0 };
        }
        for histogram in self.reads.iter().chain(&self.writes) {
            for (count, bucket) in counts.buckets.iter_mut().zip(histogram.counts()) {
                *count += bucket;
            }
        }
        counts
    }

    /// Writes the histograms that have data, in the text format of Prometheus.
    pub(crate) fn write(&self, name: &str, text: &mut String) {
        for (kind, histograms) in
            [("read", &self.reads), ("write", &self.writes), ("forwarded", &self.forwarded)]
        {
            for (class, histogram) in CLASSES.iter().zip(histograms) {
                histogram.write(name, text, &format!("kind=\"{kind}\",status=\"{class}xx\""));
            }
        }
    }
}

fn record_in(histograms: &[Histogram; CLASSES.len()], status: StatusCode, duration: Duration) {
    if let Some(class) = CLASSES.iter().position(|class| status.as_u16() / 100 == *class) {
        histograms[class].record(duration);
    }
}

impl RequestCounts {
    /// Returns the counts since an earlier moment.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        let buckets = std::array::from_fn(|at| self.buckets[at].saturating_sub(earlier.buckets[at]));
        let total = self.total.saturating_sub(earlier.total);
        Self { buckets, total, errors: self.errors.saturating_sub(earlier.errors) }
    }

    /// Estimates a quantile of the latency. Within a bucket, it interpolates linearly, as Prometheus
    /// does. Returns `None` without requests.
    #[expect(clippy::cast_precision_loss, reason = "the buckets are coarser")]
    pub(super) fn quantile_ms(&self, quantile: f64) -> Option<f64> {
        let measured: u64 = self.buckets.iter().sum();
        let mut rank = measured as f64 * quantile;
        let mut lower_us = 0;
        for (count, upper_us) in self.buckets.iter().zip(DURATION_BOUNDS_US) {
            let count = *count as f64;
            if count > 0.0 && rank <= count {
                let us = lower_us as f64 + (upper_us - lower_us) as f64 * rank / count;
                return Some(us / 1e3);
            }
            rank -= count;
            lower_us = upper_us;
        }
        (measured > 0).then_some(lower_us as f64 / 1e3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative() {
        let latency = RequestLatency::default();
        let mut text = String::new();
        for ms in [1, 1, 3, 9_000] {
            latency.record(Purpose::Write, StatusCode::NO_CONTENT, Duration::from_millis(ms));
        }
        latency.record(Purpose::Read, StatusCode::SERVICE_UNAVAILABLE, Duration::from_micros(1));
        latency.record(Purpose::Operate, StatusCode::OK, Duration::from_micros(1));
        latency.write("playmark_request_duration_seconds", &mut text);
        for line in [
            "playmark_request_duration_seconds_bucket{kind=\"write\",status=\"2xx\",le=\"0.0005\"} 0",
            "playmark_request_duration_seconds_bucket{kind=\"write\",status=\"2xx\",le=\"0.001\"} 2",
            "playmark_request_duration_seconds_bucket{kind=\"write\",status=\"2xx\",le=\"5\"} 3",
            "playmark_request_duration_seconds_bucket{kind=\"write\",status=\"2xx\",le=\"+Inf\"} 4",
            "playmark_request_duration_seconds_sum{kind=\"write\",status=\"2xx\"} 9.005",
            "playmark_request_duration_seconds_count{kind=\"write\",status=\"2xx\"} 4",
            "playmark_request_duration_seconds_count{kind=\"read\",status=\"5xx\"} 1",
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line} is not in\n{text}");
        }
        assert_eq!(text.lines().filter(|line| line.contains("_count{")).count(), 2, "{text}");
    }

    #[test]
    fn quantiles_are_interpolated_between_two_moments() {
        let latency = RequestLatency::default();
        latency.record(Purpose::Write, StatusCode::OK, Duration::from_secs(9));
        let earlier = latency.counts();
        assert_eq!(earlier.quantile_ms(0.99), Some(5_000.0));
        for (status, ms) in [(StatusCode::OK, 15), (StatusCode::BAD_GATEWAY, 15)] {
            latency.record(Purpose::Read, status, Duration::from_millis(ms));
        }
        latency.record_forwarded(Purpose::Read, StatusCode::OK, Duration::from_secs(2));
        let counts = latency.counts().since(&earlier);
        assert_eq!((counts.total, counts.errors), (3, 1));
        assert_eq!(counts.quantile_ms(0.5), Some(15.0));
        assert_eq!(latency.counts().since(&latency.counts()).quantile_ms(0.5), None);
    }
}

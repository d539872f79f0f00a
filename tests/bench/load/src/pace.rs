//! Whether a cluster has kept up with its viewers.

use std::{fmt, time::Duration};

/// Minimum share of the wanted rate. The rest allows for the responses that arrive after the end of a run.
const RATE_SHARE_MIN: f64 = 0.9;

/// Maximum p99 of the reports. By default, the next report of a viewer is due then.
const P99_MAX: Duration = Duration::from_secs(1);

/// The rate and the latency of the regular reports in a run.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Reports a second that the viewers would have sent to idle nodes.
    pub wanted_rate: f64,
    /// Acknowledged reports a second.
    pub rate: f64,
    /// The time within which 99 % of these were acknowledged.
    pub p99: Duration,
}

impl Pace {
    /// Whether both the rate and the latency are as wanted.
    pub fn is_sufficient(&self) -> bool {
        self.rate >= RATE_SHARE_MIN * self.wanted_rate && self.p99 <= P99_MAX
    }
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "target {:.0} reports/s with a p99 of at most {} ms, achieved {:.0} with {} ms",
            self.wanted_rate,
            P99_MAX.as_millis(),
            self.rate,
            self.p99.as_millis()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needs_both_the_rate_and_the_latency() {
        for (rate, p99_ms, is_sufficient) in
            [(2_990.0, 40, true), (1_675.0, 40, false), (2_990.0, 4_200, false), (0.0, 0, false)]
        {
            let pace = Pace { wanted_rate: 3_000.0, rate, p99: Duration::from_millis(p99_ms) };
            assert_eq!(pace.is_sufficient(), is_sufficient, "{pace}");
        }
    }
}

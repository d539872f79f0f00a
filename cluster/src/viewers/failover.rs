//! Chooses the node for a device's requests.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

/// Time that a player stays with another region after a failover.
const FAILOVER_DURATION: Duration = Duration::from_secs(10);

/// A node that a device can use.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    /// Index of the node's region.
    pub(super) region: usize,
    pub(super) url: String,
}

/// The region of a device, and the one it failed over to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failover {
    /// Index of the device's region.
    pub(super) region: usize,
    failed_over_to: Option<(usize, Instant)>,
}

impl Failover {
    pub(super) fn new(region: usize) -> Self {
        Self { region, failed_over_to: None }
    }

    /// Returns the nodes in the order in which the device tries them: `nearest`, but after a recent
    /// failover that region first.
    pub(super) fn route(&self, nearest: &Arc<[Endpoint]>) -> Arc<[Endpoint]> {
        match self.failed_over_to {
            Some((fallback, since)) if since.elapsed() < FAILOVER_DURATION => {
                let (first, rest): (Vec<_>, _) =
                    nearest.iter().cloned().partition(|endpoint| endpoint.region == fallback);
                first.into_iter().chain(rest).collect()
            }
            Some(_) | None => Arc::clone(nearest),
        }
    }

    /// Records the region that responded, and stays with it for a while.
    pub(super) fn record_response(&mut self, region: usize) {
        if region == self.region {
            self.failed_over_to = None;
        } else if self
            .failed_over_to
            .is_none_or(|(fallback, since)| fallback != region || since.elapsed() >= FAILOVER_DURATION)
        {
            self.failed_over_to = Some((region, Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_the_fallback_region_until_the_own_region_responds() {
        let nearest: Arc<[Endpoint]> =
            (0..3).map(|region| Endpoint { region, url: region.to_string() }).collect();
        let mut failover = Failover::new(0);
        assert_eq!(regions(&nearest, &failover), [0, 1, 2]);
        failover.record_response(2);
        assert_eq!(regions(&nearest, &failover), [2, 0, 1]);
        failover.record_response(0);
        assert_eq!(regions(&nearest, &failover), [0, 1, 2]);
    }

    fn regions(nearest: &Arc<[Endpoint]>, failover: &Failover) -> Vec<usize> {
        failover.route(nearest).iter().map(|endpoint| endpoint.region).collect::<Vec<_>>()
    }
}

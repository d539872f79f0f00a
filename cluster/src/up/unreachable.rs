//! Waits until the nodes have noticed that a region is isolated, or that it is back.
//!
//! A node needs some seconds of silence before its reads name a region as `unreachable`. Only then do players
//! make fallback reads, so a test of an app must wait for that.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep};

use super::Controller;
use crate::{
    api::UnreachableRegion,
    topology::{CellName, NodeName, RegionName},
};

/// Nodes notice within about 5 s. The rest is for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Controller {
    /// Waits until each running node names the regions on the other side. Returns how long that took.
    pub(super) async fn wait_until_isolated(&self, isolated: &str) -> Result<Duration> {
        let regions: BTreeSet<RegionName> =
            self.cluster.nodes().iter().map(|(name, _)| name.region().clone()).collect();
        self.wait_for_warnings("noticed the partition", |node, named| {
            let is_inside = node.region().as_str() == isolated;
            let mut beyond = regions.iter().filter(|region| (region.as_str() == isolated) != is_inside);
            beyond.all(|region| named.iter().any(|each| each.region == region.as_str()))
        })
        .await
    }

    /// Waits until no running node names any region.
    pub(super) async fn wait_until_all_reachable(&self) -> Result<Duration> {
        self.wait_for_warnings("heard from all regions", |_, named| named.is_empty()).await
    }

    async fn wait_for_warnings(
        &self,
        event: &str,
        is_expected: impl Fn(&NodeName, &[UnreachableRegion]) -> bool,
    ) -> Result<Duration> {
        let started_at = Instant::now();
        for node in self.cluster.running() {
            while !self.read_warnings(&node).await.is_some_and(|named| is_expected(&node, &named)) {
                if started_at.elapsed() > TIMEOUT {
                    bail!("{node} still has not {event} after {TIMEOUT:?}");
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(started_at.elapsed())
    }

    /// Returns the regions that a node names in a read. `None` if it fails, or if another cell has answered.
    async fn read_warnings(&self, node: &NodeName) -> Option<Vec<UnreachableRegion>> {
        // A random profile, so that one of the next attempts is for the node's own cell.
        let profile = format!("probe-{}", rand::random::<u32>());
        let api = self.cluster.api().for_one_profile();
        let point = api.resume_point(&self.cluster.node_url(node), &profile, "film", None).await.ok()?;
        (api.cell() == node.cell().map(CellName::as_str)).then_some(point.unreachable)
    }
}

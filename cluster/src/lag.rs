//! Computes replication lag from the version vectors of all nodes, for the board and the console.
//!
//! A node that is isolated cannot measure its own lag, because it does not know the missing writes.
//! So the lag compares the newest write of a node with the newest one that another node has from it.

use std::collections::BTreeMap;

use crate::{api::NodeStatus, topology::NodeName};

/// The last known version vector of each node. If a node is down, others may still lack its writes.
#[derive(Default, Debug)]
pub(crate) struct LagTracker {
    nodes: BTreeMap<NodeName, KnownNode>,
    starts: OriginStarts,
}

#[derive(Debug)]
struct KnownNode {
    /// The node's latest origin.
    origin: String,
    versions: StoredVersions,
}

impl LagTracker {
    /// Records the latest status of a node.
    pub(crate) fn record(&mut self, name: &NodeName, status: &NodeStatus) {
        self.starts.record(status);
        let node = KnownNode { origin: status.origin.clone(), versions: StoredVersions::from_status(status) };
        self.nodes.insert(name.clone(), node);
    }

    /// Lag of a node behind each peer, in milliseconds of writes. Empty if it never responded.
    pub(crate) fn lags_ms(&self, name: &NodeName) -> BTreeMap<&NodeName, u64> {
        let mut lags = BTreeMap::new();
        let Some(own) = self.nodes.get(name) else { return lags };
        for (other_name, other) in &self.nodes {
            if other_name != name && other_name.replicates_with(name) {
                lags.insert(other_name, own.versions.lag_ms(&other.versions, &other.origin, &self.starts));
            }
        }
        lags
    }

    /// The largest lag of either node behind the other, over all origins. `None` if one never responded,
    /// or if they are in different cells.
    pub(crate) fn divergence_ms(&self, one: &NodeName, other: &NodeName) -> Option<u64> {
        if !one.replicates_with(other) {
            return None;
        }
        let one = self.nodes.get(one)?;
        let other = self.nodes.get(other)?;
        Some(one.versions.divergence_ms(&other.versions, &self.starts))
    }
}

/// The newest write of each origin that a node has.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct StoredVersions(BTreeMap<String, NewestWrite>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct NewestWrite {
    version: u64,
    wall_ms: u64,
}

/// When each origin started to write. A node without any of its writes is behind since then.
#[derive(Default, Debug)]
struct OriginStarts(BTreeMap<String, u64>);

impl StoredVersions {
    /// Reads the version vector from the status of a node.
    fn from_status(status: &NodeStatus) -> Self {
        let mut versions = BTreeMap::new();
        for stored in &status.vector {
            versions.insert(
                stored.origin.clone(),
                NewestWrite { version: stored.version, wall_ms: stored.wall_ms },
            );
        }
        Self(versions)
    }

    /// Divergence of two nodes: the largest lag over all origins, in milliseconds of writes. 0 if
    /// both have the same writes.
    fn divergence_ms(&self, other: &Self, starts: &OriginStarts) -> u64 {
        let mut largest = 0;
        for origin in self.0.keys().chain(other.0.keys()) {
            largest = largest.max(self.lag_ms(other, origin, starts)).max(other.lag_ms(self, origin, starts));
        }
        largest
    }

    /// Lag behind `other` on one origin, in milliseconds of writes.
    fn lag_ms(&self, other: &Self, origin: &str, starts: &OriginStarts) -> u64 {
        let Some(remote) = other.0.get(origin) else { return 0 };
        let own = self.0.get(origin);
        if own.is_some_and(|own| own.version >= remote.version) {
            return 0;
        }
        let own_ms = own.map_or_else(|| starts.get(origin), |own| own.wall_ms);
        // Writes within the same millisecond also count as a lag.
        remote.wall_ms.saturating_sub(own_ms).max(1)
    }
}

impl OriginStarts {
    /// Records when the node's current origin started.
    fn record(&mut self, status: &NodeStatus) {
        let started_ms = status.now_ms.saturating_sub(status.uptime_ms);
        self.0.entry(status.origin.clone()).or_insert(started_ms);
    }

    fn get(&self, origin: &str) -> u64 {
        // An origin that never responded counts from the start of the cluster.
        let started_ms = self.0.get(origin).or_else(|| self.0.values().min());
        started_ms.copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(stored: &[(&str, u64)]) -> StoredVersions {
        StoredVersions(stored.iter().map(|(origin, ms)| ((*origin).to_owned(), newest(*ms))).collect())
    }

    fn starts() -> OriginStarts {
        OriginStarts(BTreeMap::from([("first".to_owned(), 1_000), ("young".to_owned(), 4_000)]))
    }

    #[test]
    fn equal_versions_have_no_divergence() {
        let stored = versions(&[("a", 5_000), ("b", 6_000)]);
        assert_eq!(stored.divergence_ms(&stored, &starts()), 0);
        assert_eq!(StoredVersions::default().divergence_ms(&StoredVersions::default(), &starts()), 0);
    }

    #[test]
    fn divergence_is_the_largest_lag_on_either_side() {
        let one = versions(&[("a", 5_000), ("b", 6_000)]);
        let other = versions(&[("a", 5_300), ("b", 5_100)]);
        assert_eq!(one.divergence_ms(&other, &starts()), 900);
        assert_eq!(other.divergence_ms(&one, &starts()), 900);
        assert_eq!(one.lag_ms(&other, "a", &starts()), 300);
        assert_eq!(one.lag_ms(&other, "b", &starts()), 0);
    }

    #[test]
    fn a_missing_origin_lags_since_its_start() {
        let none = StoredVersions::default();
        assert_eq!(none.divergence_ms(&versions(&[("young", 4_700)]), &starts()), 700);
        assert_eq!(none.divergence_ms(&versions(&[("old", 4_700)]), &starts()), 3_700);
    }

    #[test]
    fn writes_within_one_millisecond_count_as_divergence() {
        let first =
            StoredVersions(BTreeMap::from([("a".to_owned(), NewestWrite { version: 1, wall_ms: 5_000 })]));
        let second =
            StoredVersions(BTreeMap::from([("a".to_owned(), NewestWrite { version: 2, wall_ms: 5_000 })]));
        assert_eq!(first.divergence_ms(&second, &starts()), 1);
    }

    fn newest(ms: u64) -> NewestWrite {
        NewestWrite { version: ms << 16, wall_ms: ms }
    }
}

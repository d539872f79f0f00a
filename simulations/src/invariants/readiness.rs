//! A node serves requests only after it has caught up.
//!
//! When an incarnation starts to serve, it covers everything that some caught-up peer covered when
//! their link came up. There are two exceptions. One is the node that initialises the cluster,
//! once. The other is a node that caught up in an earlier incarnation. It may serve after a timeout
//! without a ready peer, or if it covers what all other nodes covered. `convergence` checks that all
//! nodes serve in the end.

use std::collections::{BTreeMap, BTreeSet};

use playmark_core::{
    crdt::VersionVector,
    replica::{Readiness, StartMode},
};

use super::Violation;
use crate::network::Connection;

/// The version vectors of both ends of each link when it came up, and the ends that have caught up.
#[derive(Default, Debug)]
pub(crate) struct LinkHistory {
    vectors: BTreeMap<(Connection, usize), VersionVector>,
    caught_up: BTreeSet<(Connection, usize)>,
}

impl LinkHistory {
    /// Records that a link came up.
    pub(crate) fn record_link_up(&mut self, connection: Connection, node: usize, vector: VersionVector) {
        self.vectors.insert((connection, node), vector);
    }

    /// Records that a node has caught up. Its peers may learn this over the link.
    pub(crate) fn record_caught_up(&mut self, connection: Connection, node: usize) {
        self.caught_up.insert((connection, node));
    }

    /// The peers over these links whose vectors at that time are covered by `vector`, and whether they
    /// have caught up.
    pub(crate) fn covered_peers(
        &self,
        own_index: usize,
        links: &[Connection],
        vector: &VersionVector,
    ) -> BTreeMap<usize, bool> {
        let mut covered = BTreeMap::new();
        for &link in links {
            for (end, theirs) in self.vectors.range((link, 0)..=(link, usize::MAX)) {
                if end.1 != own_index && vector.covers_all(theirs) {
                    // A peer with a new disk has a second link until the end of its first is noticed.
                    *covered.entry(end.1).or_default() |= self.caught_up.contains(end);
                }
            }
        }
        covered
    }
}

/// The state in which an incarnation starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StartState {
    pub(crate) start_mode: StartMode,
    /// Whether the disk records that an earlier incarnation caught up.
    pub(crate) was_caught_up: bool,
    /// Whether an earlier incarnation on this disk served requests.
    pub(crate) has_served: bool,
}

/// Checks the initial readiness of an incarnation.
pub(crate) fn check_start(start_state: StartState, readiness: Readiness) -> Result<(), Violation> {
    let StartState { start_mode, was_caught_up, has_served } = start_state;
    let expected = match start_mode {
        StartMode::Standalone => Readiness::CaughtUp,
        StartMode::InitCluster if !was_caught_up => Readiness::CaughtUp,
        StartMode::InitCluster | StartMode::Join if was_caught_up => Readiness::NoReadyPeer,
        // The incarnation continues a bootstrap.
        StartMode::Join if readiness == Readiness::CatchingUp => readiness,
        StartMode::InitCluster | StartMode::Join => Readiness::Uninitialized,
    };
    let is_record_lost = has_served && !was_caught_up && start_mode != StartMode::Standalone;
    if readiness == expected && !is_record_lost {
        return Ok(());
    }
    Err(Violation::new("readiness", format!("an incarnation starts as {readiness:?}, with {start_state:?}")))
}

/// Checks an incarnation that starts to serve. `covered` are the peers whose data it has, and whether
/// they had caught up. `others` is the number of other nodes.
pub(crate) fn check_serving(
    start_state: StartState,
    is_timed_out: bool,
    covered: &BTreeMap<usize, bool>,
    others: usize,
) -> Result<(), Violation> {
    let may_serve_alone = start_state.was_caught_up && (is_timed_out || covered.len() == others);
    if may_serve_alone || covered.values().any(|&has_caught_up| has_caught_up) {
        return Ok(());
    }
    Err(Violation::new("readiness", format!("{start_state:?} serves requests, and covers only {covered:?}")))
}

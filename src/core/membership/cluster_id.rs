//! The cluster ID, which tells two clusters with the same name apart.
//!
//! Every new store draws an ID, and two nodes get a link only under a common one. If their IDs differ,
//! their [`Standing`] decides whether one adopts the other's, or both refuse:
//!
//! | this node \ peer | new | solo | copy | member |
//! |---|---|---|---|---|
//! | **new** | the older ID wins | adopts | adopts | adopts |
//! | **solo** | keeps | the older ID wins | refuses | adopts |
//! | **copy** | keeps | refuses | refuses | refuses |
//! | **member** | keeps | keeps | refuses | refuses |
//!
//! Staging and production often share a name, as do a rehearsal and the cluster that follows it.
//! Without an ID, a node seeded from the wrong backup could close live accounts in every region.
//!
//! A rollback derives a new ID instead of joining as a new store. New stores adopt their first
//! peer's ID, and that peer could be a forgotten machine with the old data.
//!
//! # Rejected alternatives
//!
//! - The CA's fingerprint: it changes with the CA, but not when a cluster starts afresh.
//! - Drawing the ID in `playmark init`: running that on all nodes at once would split the cluster.
//! - Never changing an ID: a first node without `join` would be locked out after losing its disk.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::crdt::WallTime;

/// Identifies a cluster from its first start on: a version 7 UUID (RFC 9562, 5.7), so older IDs sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(Uuid);

/// The cluster to which a store belongs, and how firmly.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ClusterIdentity {
    /// The cluster's ID.
    pub id: ClusterId,
    /// Whether the store may still adopt another ID.
    pub standing: Standing,
}

/// How firmly a store belongs to its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// The store is empty, or an operator has restored it for another cluster.
    #[default]
    New,
    /// The store has served, but never with a peer. Its node may be a member that has lost its disk.
    Solo,
    /// The store comes from a backup or a bootstrap, and has not yet served with a peer.
    Copy,
    /// The store has served with a peer.
    Member,
}

impl ClusterId {
    /// Creates an ID from the current time and random bytes.
    pub fn new(now: WallTime, random: &[u8; 10]) -> Self {
        Self(uuid::Builder::from_unix_timestamp_millis(now.as_ms(), random).into_uuid())
    }

    /// The ID that replaces this one in a rollback to this time.
    ///
    /// Every machine computes the same ID. One that missed an earlier rollback still has the mistake that
    /// it undid, and computes another.
    #[must_use]
    pub fn after_rollback(self, to: WallTime) -> Self {
        let hash = Sha256::digest(self.0.as_bytes());
        Self::new(to, &std::array::from_fn(|index| hash[index]))
    }

    /// When the first node of the cluster started, by its own clock, or the time to which it was last rolled back.
    pub fn created_at(self) -> WallTime {
        // The first 48 bits are the time.
        WallTime::from_ms(self.0.as_u64_pair().0 >> 16)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for ClusterId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse()
            .map(Self)
            .map_err(|_| "expected a UUID, such as `cluster_id` in `playmark status --json`")
    }
}

impl ClusterIdentity {
    /// Returns this node's identity once it has a link to `peer`, or `None` if it must refuse the link.
    pub fn linked_to(self, peer: Self) -> Option<Self> {
        if self.adopts_from(peer) {
            let starts_bootstrap = self.standing == Standing::New && peer.standing != Standing::New;
            let standing = if starts_bootstrap { Standing::Copy } else { self.standing };
            return Some(Self { id: peer.id, standing });
        }
        (self.id == peer.id || peer.adopts_from(self)).then_some(self)
    }

    /// Records that the node begins to catch up with a peer, whose ID it must keep from now on.
    pub fn record_catching_up(&mut self) {
        if self.standing == Standing::New {
            self.standing = Standing::Copy;
        }
    }

    /// Records that the node serves requests, with links to this number of peers.
    pub fn record_serving(&mut self, peers: usize) {
        if peers > 0 {
            self.standing = Standing::Member;
        } else if self.standing == Standing::New {
            self.standing = Standing::Solo;
        }
    }

    fn adopts_from(self, peer: Self) -> bool {
        use Standing::{Copy, Member, New, Solo};
        match (self.standing, peer.standing) {
            (New, New) | (Solo, Solo) => peer.id < self.id,
            (New, Solo | Copy | Member) | (Solo, Member) => true,
            (Solo, New | Copy) | (Copy | Member, _) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Standing::{Copy, Member, New, Solo},
        *,
    };

    fn identity(created_ms: u64, standing: Standing) -> ClusterIdentity {
        ClusterIdentity { id: ClusterId::new(WallTime::from_ms(created_ms), &[7; 10]), standing }
    }

    #[test]
    fn both_ends_of_a_link_choose_the_same_id_or_refuse() {
        for (older, winners) in [
            (New, [(New, Some(1)), (Solo, Some(2)), (Copy, Some(2)), (Member, Some(2))]),
            (Solo, [(New, Some(1)), (Solo, Some(1)), (Copy, None), (Member, Some(2))]),
            (Copy, [(New, Some(1)), (Solo, None), (Copy, None), (Member, None)]),
            (Member, [(New, Some(1)), (Solo, Some(1)), (Copy, None), (Member, None)]),
        ] {
            for (newer, winner) in winners {
                let one = identity(1, older);
                let other = identity(2, newer);
                for linked in [one.linked_to(other), other.linked_to(one)] {
                    assert_eq!(linked.map(|it| it.id.created_at().as_ms()), winner, "{older:?} {newer:?}");
                }
                assert!(one.linked_to(identity(1, newer)).is_some(), "equal IDs always link");
            }
        }
    }

    #[test]
    fn rollback_has_its_own_time_and_an_id_that_every_build_agrees_on() {
        let [old, other] = [1, 2].map(|created_ms| identity(created_ms, Member).id);
        let time = WallTime::from_ms(0x0123_4567_89ab);
        let new = old.after_rollback(time);
        assert_eq!(
            (new.created_at(), new.to_string().as_str()),
            (time, "01234567-89ab-78de-84ef-4b4155507755")
        );
        assert_ne!(new, old.after_rollback(time.plus_ms(1)));
        assert_ne!(new, other.after_rollback(time));
    }

    #[test]
    fn empty_node_does_not_carry_a_backup_into_another_cluster() {
        let mut relay = identity(3, New).linked_to(identity(1, Copy)).unwrap();
        relay.record_serving(0);
        assert_eq!(relay.linked_to(identity(2, Member)), None);
        assert_eq!(relay.linked_to(identity(2, Solo)), None);
    }
}

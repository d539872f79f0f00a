//! What one node knows about all members of its cell.
//!
//! A cell's address can lead to any of its nodes, so no resharding step may depend on a particular
//! node.
//!
//! Statuses travel between cells with the names of their fields, so these names must not change on the wire.

use serde::{Deserialize, Serialize};

use super::CellDescriptor;
use crate::{
    crdt::{ReplicaId, VersionVector},
    replica::{MemberInfo, Replica},
    store::{Store, StoreError},
};

/// The state of a cell, as one of its nodes sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CellStatus {
    /// The descriptor that this node has.
    #[serde(rename = "mark")]
    pub descriptor: CellDescriptor,
    /// This node first, then all other members.
    pub members: Vec<MemberStatus>,
    /// The names of nodes that were removed, or that had an earlier disk. Only these may have some writes.
    pub given_up: Vec<String>,
}

/// A member of a cell. Without a link to it, nothing is known, and all flags are false.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct MemberStatus {
    /// The node's name.
    pub name: String,
    /// Whether the member is connected and has caught up.
    pub is_up: bool,
    /// The info that the member last reported, or `None` if it has no layout.
    #[serde(rename = "note")]
    pub info: Option<MemberInfo>,
    /// Whether the member has synced the descriptor.
    #[serde(rename = "has_mark")]
    pub has_descriptor: bool,
    /// Whether the member has synced the writes that the caller asks about.
    pub has_writes: bool,
    /// Whether the member has a layout and has synced the descriptor, and this node holds all that
    /// it held before the descriptor, including the heartbeats that it had deferred.
    pub is_drained: bool,
}

impl CellStatus {
    /// Reads the status of a replica with this `name`. `others` are the other members, each with its replica if
    /// it is known. [`MemberStatus::has_writes`] refers to `writes`.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn read<S: Store>(
        replica: &Replica<S>,
        name: String,
        others: Vec<(String, Option<ReplicaId>)>,
        writes: &VersionVector,
    ) -> Result<Self, StoreError> {
        let descriptor_dot = replica.current_dot(&CellDescriptor::key())?;
        let covers_descriptor = |vector: &VersionVector| descriptor_dot.is_none_or(|dot| vector.covers(dot));
        let is_up = replica.readiness().is_caught_up();
        let has_descriptor = covers_descriptor(replica.synced());
        let mut members = vec![MemberStatus {
            name,
            is_up,
            info: replica.member_info(),
            has_descriptor,
            has_writes: replica.synced().covers_all(writes),
            is_drained: is_up && has_descriptor && !replica.member_info().is_some_and(|info| info.may_defer),
        }];
        for (name, id) in others {
            let Some(peer) = id.and_then(|id| replica.peers().get(&id)) else {
                members.push(MemberStatus { name, ..MemberStatus::default() });
                continue;
            };
            let has_descriptor = covers_descriptor(&peer.synced);
            members.push(MemberStatus {
                name,
                is_up: !peer.is_catching_up,
                info: peer.info,
                has_descriptor,
                has_writes: peer.synced.covers_all(writes),
                is_drained: has_descriptor
                    // Acks raise `synced` between two statuses. So the vector may be from before the descriptor.
                    && covers_descriptor(&peer.vector)
                    // A peer acknowledges a write that it already holds, even if its vector does
                    // not cover the write. A peer without a layout also acknowledges a stalled
                    // write after the descriptor.
                    && peer.is_covered
                    && replica.vector().covers_all(&peer.vector),
            });
        }
        Ok(Self {
            descriptor: CellDescriptor::read(replica.store().reader())?,
            members,
            given_up: Vec::new(),
        })
    }

    /// Whether the cell is retired, and this node holds every write that its members have ever acknowledged.
    ///
    /// A member with a layout acknowledges only what it has committed before the descriptor.
    pub fn is_drained(&self) -> bool {
        self.descriptor.state == super::CellState::Retired
            && self.members.iter().all(|member| member.is_drained)
    }
}

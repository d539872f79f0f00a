//! What one node knows about all members of its cell.
//!
//! The address of a cell leads to any of its nodes. So no step of a change may need a certain one.

use serde::{Deserialize, Serialize};

use super::CellMark;
use crate::{
    crdt::{ReplicaId, VersionVector},
    replica::{CellNote, Replica},
    store::{Store, StoreError},
};

/// The state of a cell, as one of its nodes sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CellStatus {
    /// The mark that this node has.
    pub mark: CellMark,
    /// This node first, then all other members.
    pub members: Vec<MemberStatus>,
    /// The names of nodes that were removed, or that had an earlier disk. Only these may have some writes.
    pub given_up: Vec<String>,
}

/// A member of a cell. Without a link to it, nothing is known, and all flags are false.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct MemberStatus {
    /// Its name.
    pub name: String,
    /// Whether it has a link, and has caught up.
    pub is_up: bool,
    /// What it has said last. `None` if it has no layout.
    pub note: Option<CellNote>,
    /// Whether it has synced the mark.
    pub has_mark: bool,
    /// Whether it has synced the writes that the caller asks about.
    pub has_writes: bool,
    /// Whether it has a layout and has synced the mark, and this node holds all that it held before the mark,
    /// including the heartbeats that it had deferred.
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
        let mark_dot = replica.current_dot(&CellMark::key())?;
        let covers_mark = |vector: &VersionVector| mark_dot.is_none_or(|dot| vector.covers(dot));
        let is_up = replica.readiness().is_caught_up();
        let has_mark = covers_mark(replica.synced());
        let mut members = vec![MemberStatus {
            name,
            is_up,
            note: replica.note(),
            has_mark,
            has_writes: replica.synced().covers_all(writes),
            is_drained: is_up && has_mark && !replica.note().is_some_and(|note| note.may_defer),
        }];
        for (name, id) in others {
            let Some(peer) = id.and_then(|id| replica.peers().get(&id)) else {
                members.push(MemberStatus { name, ..MemberStatus::default() });
                continue;
            };
            let has_mark = covers_mark(&peer.synced);
            members.push(MemberStatus {
                name,
                is_up: !peer.is_catching_up,
                note: peer.note,
                has_mark,
                has_writes: peer.synced.covers_all(writes),
                is_drained: has_mark
                    // Acks raise `synced` between two statuses. So the vector may be from before the mark.
                    && covers_mark(&peer.vector)
                    // It acknowledges a write that it already holds, even if its vector does not cover that. And
                    // without a layout, it acknowledges a stalled write after the mark.
                    && peer.is_covered
                    && replica.vector().covers_all(&peer.vector),
            });
        }
        Ok(Self { mark: CellMark::read(replica.store().reader())?, members, given_up: Vec::new() })
    }

    /// Whether the cell is retired, and this node holds every write that its members have ever acknowledged.
    ///
    /// A member with a layout acknowledges only what it has committed before the mark.
    pub fn is_drained(&self) -> bool {
        self.mark.state == super::CellState::Retired && self.members.iter().all(|member| member.is_drained)
    }
}

//! Decides how a node starts, from what it knows about its peers.

use playmark_core::{membership::Members, replica::StartMode, store::StoreError};

use crate::Options;

const RESTORED_WITHOUT_PEERS: &str = "it was restored and must catch up with a peer, but this node has no \
    `replication` section: add one, or restore the backup again with `--last-copy`";

/// What a starting node knows about other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PeerSetup {
    /// The configuration has no `replication` section.
    NoReplication,
    /// The node knows no member and no address to dial, but others can dial in.
    Listening,
    /// The node has addresses to dial, but knows no member.
    Dialling,
    /// The node knows other members.
    Member,
}

impl PeerSetup {
    pub(super) fn new(options: &Options, members: &Members) -> Self {
        match &options.replication {
            None => Self::NoReplication,
            Some(_) if !options.other_members(members).is_empty() => Self::Member,
            Some(replication) if replication.peers.is_empty() && replication.join.is_empty() => {
                Self::Listening
            }
            Some(_) => Self::Dialling,
        }
    }

    /// Whether the node expects no peer.
    pub(super) fn is_standalone(self) -> bool {
        matches!(self, Self::NoReplication | Self::Listening)
    }

    /// Whether some other node is known to hold what a damaged store has lost.
    pub(super) fn can_repair_damage(self) -> bool {
        self == Self::Member
    }

    /// Whether the disk may be a snapshot from before the first peer joined. No member could reveal that.
    pub(super) fn may_hide_a_rollback(self) -> bool {
        matches!(self, Self::Listening | Self::Dialling)
    }
}

/// Decides whether a replica serves immediately, or first catches up with a peer.
///
/// # Errors
/// [`StoreError::CannotOpen`] if it must catch up, but cannot have a peer.
pub(super) fn start_mode(peers: PeerSetup, is_restored: bool) -> Result<StartMode, StoreError> {
    if !is_restored {
        return Ok(if peers.is_standalone() { StartMode::Standalone } else { StartMode::Join });
    }
    // Alone, it would serve the backup with all that was erased since. A backup has no list of members.
    if peers == PeerSetup::NoReplication {
        return Err(StoreError::CannotOpen(RESTORED_WITHOUT_PEERS.into()));
    }
    Ok(StartMode::Join)
}

#[cfg(test)]
mod tests {
    use super::{
        PeerSetup::{Dialling, Listening, Member, NoReplication},
        StartMode::{Join, Standalone},
        *,
    };

    #[test]
    fn peers_decide_how_a_node_starts() {
        for (peers, usual_mode, mode_after_restore, can_repair_damage, may_hide_a_rollback) in [
            (NoReplication, Standalone, None, false, false),
            (Listening, Standalone, Some(Join), false, true),
            (Dialling, Join, Some(Join), false, true),
            (Member, Join, Some(Join), true, false),
        ] {
            assert_eq!(start_mode(peers, false).ok(), Some(usual_mode), "{peers:?}");
            assert_eq!(start_mode(peers, true).ok(), mode_after_restore, "{peers:?}");
            assert_eq!(peers.can_repair_damage(), can_repair_damage, "{peers:?}");
            assert_eq!(peers.may_hide_a_rollback(), may_hide_a_rollback, "{peers:?}");
        }
    }
}

//! The parts of a node, each with the state that it may use.

use playmark_core::{admission::Quota, playback::Policy};

use crate::{
    CellMember, Changes, DeferredHeartbeats, Gate, Handle, Ingest, Operator, ProfileReader,
    backup::BackupSource,
};

impl Handle {
    /// Returns the node's write path, which applies `policy` and `quota`.
    pub fn ingest<'a>(&'a self, policy: &'a Policy, quota: Quota) -> Ingest<'a> {
        Ingest {
            node: self,
            large_profiles: &self.shared.parts.large_profiles,
            arrivals: &self.shared.parts.arrivals,
            policy,
            quota,
            meter: None,
        }
    }

    /// Returns the heartbeats that wait in front of the driver.
    pub fn deferred(&self) -> DeferredHeartbeats<'_> {
        DeferredHeartbeats { node: self, deferrals: &self.shared.parts.deferrals }
    }

    /// Reads viewers' data.
    pub fn profiles(&self) -> ProfileReader<'_> {
        ProfileReader { node: self, large_reads: &self.shared.parts.large_reads }
    }

    /// Follows changes.
    pub fn changes(&self) -> Changes<'_> {
        Changes { node: self, subscribers: &self.shared.parts.subscribers }
    }

    /// Acts as a member of a cell.
    pub fn cell(&self) -> CellMember<'_> {
        CellMember {
            node: self,
            descriptor: &self.shared.published.descriptor,
            health: &self.shared.instruments.health,
        }
    }

    /// Tells whether a restore keeps players out, and lets them in.
    pub const fn gate(&self) -> Gate<'_> {
        Gate { node: self }
    }

    /// Reports the status, and runs the commands of operators.
    pub fn operator(&self) -> Operator<'_> {
        let parts = &self.shared.parts;
        Operator {
            node: self,
            health: &self.shared.instruments.health,
            purges: &parts.purges,
            damage: &parts.damage,
            members_file: &parts.members_file,
            outages: &parts.outages,
        }
    }

    /// What a backup needs besides the store.
    pub(crate) fn backup_source(&self) -> &BackupSource {
        &self.shared.parts.backup_source
    }
}

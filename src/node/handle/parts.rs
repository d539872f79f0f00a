//! The parts of a node, each with the state that it may use.

use playmark_core::{admission::Quota, playback::Policy};

use super::PartStates;
use crate::{
    CellMember, Changes, DeferredHeartbeats, Gate, Handle, Ingest, Operator, ProfileReader,
    backup::BackupSource,
};

impl Handle {
    /// Returns the node's write path, which applies `policy` and `quota`.
    pub fn ingest<'a>(&'a self, policy: &'a Policy, quota: Quota) -> Ingest<'a> {
        Ingest::new(self, &self.shared.parts.large_profiles, &self.shared.parts.arrivals, policy, quota)
    }

    /// Returns the heartbeats that wait in front of the driver.
    pub fn deferred(&self) -> DeferredHeartbeats<'_> {
        DeferredHeartbeats::new(self, &self.shared.parts.deferrals)
    }

    /// Reads viewers' data.
    pub fn profiles(&self) -> ProfileReader<'_> {
        ProfileReader::new(self, &self.shared.parts.large_reads)
    }

    /// Follows changes.
    pub fn changes(&self) -> Changes<'_> {
        Changes::new(self, &self.shared.parts.subscribers)
    }

    /// Acts as a member of a cell.
    pub fn cell(&self) -> CellMember<'_> {
        CellMember::new(self, &self.shared.published.descriptor, &self.shared.instruments.health)
    }

    /// Tells whether a restore keeps players out, and lets them in.
    pub const fn gate(&self) -> Gate<'_> {
        Gate::new(self)
    }

    /// Reports the status, and runs the commands of operators.
    pub fn operator(&self) -> Operator<'_> {
        let PartStates { purges, damage, members_file, outages, .. } = &self.shared.parts;
        Operator::new(self, &self.shared.instruments.health, purges, damage, members_file, outages)
    }

    /// What a backup needs besides the store.
    pub(crate) fn backup_source(&self) -> &BackupSource {
        &self.shared.parts.backup_source
    }
}

//! The queries and commands that operators send to a node.

mod members;
mod shards;
mod status;

pub use status::{NodeStatus, OriginView};

use playmark_core::playback::Write;

use crate::{
    DurabilityLevel, Handle, PurgeStatus, WriteError, WriteResponse,
    health::Health,
    lifecycle::damage::DamageNotice,
    members::{MembersFile, RegionOutages},
    purge::schedule::PurgeSchedule,
    runner::Commits,
};

/// The part of a node for its operators: the status, purges and members.
#[derive(Clone, Copy, Debug)]
pub struct Operator<'a> {
    node: &'a Handle,
    health: &'a Health,
    purges: &'a PurgeSchedule,
    damage: &'a DamageNotice,
    members_file: &'a MembersFile,
    outages: &'a RegionOutages,
}

impl<'a> Operator<'a> {
    pub(crate) const fn new(
        node: &'a Handle,
        health: &'a Health,
        purges: &'a PurgeSchedule,
        damage: &'a DamageNotice,
        members_file: &'a MembersFile,
        outages: &'a RegionOutages,
    ) -> Self {
        Self { node, health, purges, damage, members_file, outages }
    }

    /// Commits registers as they are, and waits until they have this durability. No rule checks them.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn write(
        &self,
        writes: Vec<Write>,
        durability: DurabilityLevel,
    ) -> Result<WriteResponse, WriteError> {
        self.node.write_if_in_cell(Commits::new(writes), durability).await
    }

    /// Starts a purge, after the one that is running. Returns the status before it starts.
    pub fn request_purge(&self) -> PurgeStatus {
        self.purges.request()
    }

    /// Rejects new requests from now on, and closes all subscriptions. Running requests continue.
    pub fn stop_accepting(&self) {
        self.node.begin_shutdown();
    }

    /// Lets no further heartbeat wait, and commits those that do. Call it before the node leaves its cluster.
    pub async fn drain_deferred(&self) {
        self.node.deferred().drain().await;
    }
}

//! The state that a handle keeps for the parts of a node. All of it outlives incarnations.

use std::sync::Arc;

use crate::{
    backup::BackupSource,
    changes::Subscribers,
    deferral::Deferrals,
    health::arrivals::Arrivals,
    ingest::LargeProfiles,
    lifecycle::damage::DamageNotice,
    members::{MembersFile, RegionOutages},
    profiles::LargeReads,
    purge::schedule::PurgeSchedule,
};

/// The state of each part. The node's threads and tasks share the fields that have an `Arc`.
pub(crate) struct PartStates {
    pub(crate) large_profiles: Arc<LargeProfiles>,
    pub(crate) arrivals: Arc<Arrivals>,
    pub(crate) deferrals: Arc<Deferrals>,
    pub(crate) large_reads: LargeReads,
    pub(crate) subscribers: Arc<Subscribers>,
    pub(crate) backup_source: BackupSource,
    pub(crate) purges: Arc<PurgeSchedule>,
    pub(crate) damage: Arc<DamageNotice>,
    pub(crate) members_file: MembersFile,
    pub(crate) outages: Arc<RegionOutages>,
}

//! What outlives the incarnations of a node.

use std::sync::Arc;

use parking_lot::Mutex;
use playmark_core::{
    cells::{CellMark, CellState},
    crdt::Origin,
};
use playmark_util::clock::Clock;

use super::{
    Counters, arrivals::Arrivals, backup::ErasureLog, changes::Subscribers, damage::DamageNotice,
    deferral::Deferrals, health::Health, mark::PublishedMark, members::MembersFile,
    purge_schedule::PurgeSchedule,
};

/// State that all incarnations, and all handles, share.
#[derive(Debug)]
pub(super) struct NodeContext {
    pub(super) clock: Clock,
    pub(super) counters: Arc<Counters>,
    pub(super) health: Arc<Health>,
    pub(super) damage: DamageNotice,
    /// `None` without a directory for backups.
    pub(super) erasures: Option<Arc<ErasureLog>>,
    pub(super) arrivals: Arrivals,
    pub(super) purges: PurgeSchedule,
    pub(super) subscribers: Arc<Subscribers>,
    /// The origin of the replica's writes.
    pub(super) origin: Mutex<Origin>,
    pub(super) mark: PublishedMark,
    pub(super) members_file: MembersFile,
    pub(super) deferrals: Deferrals,
}

impl NodeContext {
    /// Publishes the mark of the cell, as it is committed.
    pub(super) fn publish_mark(&self, mark: CellMark) {
        let is_retired = mark.state == CellState::Retired;
        self.mark.store(mark);
        if is_retired {
            self.deferrals.table.close();
            // Nothing changes here any more. Clients connect again, and reach the successor.
            self.subscribers.close();
        }
    }
}

//! A heartbeat waits only if it continues the stored position, and only for a limited time.
//!
//! Until a commit covers it, it is in the table and in the log. The times here are those that
//! `docs/evidence/guarantees.md` promises, not the constants of the core.

use std::time::Duration;

use playmark_core::{
    crdt::ProfileId,
    deferral::{Entry, Table, Window},
    playback::{Event, Sample, TitleState},
};

use super::Violation;
use crate::{
    disk::DiskImage,
    ledger::{Ledger, WriteRecord},
    model,
    node::Node,
    time::SimTime,
};

/// Time for which a heartbeat may still wait after a later one would have filled the window.
const GRACE: Duration = Duration::from_secs(2);

/// Time without faults from when a heartbeat is due until all nodes have it. With the full window, that is less
/// than 13 s after its acknowledgement.
pub(crate) const SPREAD_TIME: Duration = Duration::from_secs(1);

/// A deferred heartbeat that was acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct Waiting {
    position: WriteRecord,
    acknowledged_at: SimTime,
    /// Any later sweep must commit it.
    pub(crate) due_at: SimTime,
}

/// The heartbeats that one machine has acknowledged, and that its store lacks.
#[derive(Default, Debug)]
pub(crate) struct WaitingHeartbeats(Vec<Waiting>);

impl WaitingHeartbeats {
    pub(crate) fn add(&mut self, waiting: Waiting) {
        self.0.push(waiting);
    }

    /// Takes those that the store accounts for.
    pub(super) fn take_committed(&mut self, image: &DiskImage) -> Vec<WriteRecord> {
        let committed = self.0.extract_if(.., |waiting| model::accounts_for(image, &waiting.position));
        committed.map(|waiting| waiting.position).collect()
    }

    /// Forgets those of an entry whose register was erased or pruned.
    pub(crate) fn release(&mut self, entry: &Entry) {
        self.0.retain(|waiting| !is_covered_by(&waiting.position, entry));
    }

    /// Checks that the table of a process, or the one that its log yields, has them all.
    pub(crate) fn check_kept(&self, table: &Table, name: &str) -> Result<(), Violation> {
        for Waiting { position, .. } in &self.0 {
            let entries = table.of_profile(&position.key.title.profile);
            if !entries.iter().any(|entry| is_covered_by(position, entry)) {
                let details = format!("{} was acknowledged, but the {name} lacks it", describe(position));
                return Err(Violation::new("acknowledged", details));
            }
        }
        Ok(())
    }

    /// Checks a sweep after its commit.
    pub(crate) fn check_sweep(&self, began_at: SimTime) -> Result<(), Violation> {
        let Some(late) = self.0.iter().find(|waiting| waiting.due_at < began_at) else { return Ok(()) };
        let details = format!("{} was due at {}, but still waits", describe(&late.position), late.due_at);
        Err(Violation::new("deferred", details))
    }

    /// Checks that a request for a profile sees the heartbeats that its node had acknowledged before.
    pub(crate) fn check_read(&self, profile: &ProfileId, arrived_at: SimTime) -> Result<(), Violation> {
        for Waiting { position, acknowledged_at, .. } in &self.0 {
            if position.key.title.profile == *profile && *acknowledged_at < arrived_at {
                let details = format!("a request for its profile misses {}", describe(position));
                return Err(Violation::new("deferred", details));
            }
        }
        Ok(())
    }
}

/// Checks a heartbeat that a node has just deferred, and computes when it is due.
pub(crate) fn check_continuation(
    position: WriteRecord,
    state: &TitleState,
    window: Window,
    now: SimTime,
) -> Result<Waiting, Violation> {
    let Some(ahead) = find_lead(&position, state).filter(|_| window != Window::OFF) else {
        let details = format!("{} waits with {window:?}, but the title is {state:?}", describe(&position));
        return Err(Violation::new("deferred", details));
    };
    let room = window.length().saturating_sub(ahead);
    let due_at = if room.is_zero() { now } else { now.plus(room + GRACE) };
    Ok(Waiting { position, acknowledged_at: now, due_at })
}

/// Checks that all nodes have a heartbeat, [`SPREAD_TIME`] after it was due.
pub(crate) fn check_spread(waiting: &Waiting, nodes: &[Node], ledger: &Ledger) -> Result<(), Violation> {
    let Waiting { position, acknowledged_at, .. } = waiting;
    if ledger.is_dropped(&position.key, position.stamp) {
        return Ok(());
    }
    let Some(node) = nodes.iter().find(|node| !model::accounts_for(&node.disk.image(), position)) else {
        return Ok(());
    };
    let details = format!("n{} lacks {}, acknowledged at {acknowledged_at}", node.index, describe(position));
    Err(Violation::new("deferred", details))
}

/// How far a position is ahead of the stored one. `None` if it does not continue the title.
fn find_lead(position: &WriteRecord, state: &TitleState) -> Option<Duration> {
    let stored = state.register(position.key.slot)?;
    let before = Sample::decode(&stored.value).ok()?;
    let after = Sample::decode(&position.value).ok()?;
    let is_latest = state.registers.iter().all(|(_, other)| other.stamp.time <= stored.stamp.time);
    if !is_latest || before.event != Event::Playing || after.event != Event::Playing {
        return None;
    }
    let moved_ms = after.position_ms.checked_sub(before.position_ms)?;
    Some(Duration::from_millis(moved_ms.max(position.stamp.time.ms_since(stored.stamp.time))))
}

fn is_covered_by(position: &WriteRecord, entry: &Entry) -> bool {
    *entry.key() == position.key && entry.stamp() >= position.stamp
}

fn describe(position: &WriteRecord) -> String {
    format!("{:?} at {}", position.stamp, model::describe_key(&position.key))
}

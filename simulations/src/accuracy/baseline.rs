//! The baselines: one position per title, and the last writer wins.
//!
//! They receive the same reports as Playmark, at the same nodes and over the same links. Reports
//! count only after three seconds of playback, and a node ignores older reports of its current
//! session. Between nodes only the stamp decides, because other rules do not converge. Each is a
//! conditional write, which Redis (with a script), Cassandra and PostgreSQL all offer. They
//! differ in the clock of the stamp, and have no deletions or marks.
//!
//! Their app does what is easy with the catalogue. It drops the reports of advertisements and
//! notices, and starts a title from the beginning if the stored position is near its end.

use std::collections::BTreeMap;

use playmark_core::{
    crdt::{TitleId, WallTime},
    playback::SessionId,
};

use super::{catalogue::Programme, distributions::DeviceTime};

/// Position from which the app takes a title without a marker for finished, in percent of its length.
const END_PERCENT: u64 = 95;

/// The clock that orders positions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OrderingClock {
    /// The clock of the node that received the report.
    Arrival,
    /// The device's clock at the player's last movement, but at most the time of arrival.
    DeviceClock,
    /// Like [`Self::DeviceClock`], but corrected by the `Date` header of earlier responses. Needs no token.
    CorrectedClock,
    /// The clock of a server when the session began, plus the time that the player has counted since.
    ///
    /// This is how Playmark timestamps reports. The baseline gets the times of Playmark's tokens, also for
    /// sessions that began offline.
    ServerAndElapsed,
}

/// Which reports a baseline stores, and how it orders them.
#[derive(Clone, Copy, Debug)]
pub(super) struct BaselineRule {
    clock: OrderingClock,
    /// Lower positions are ignored unless the viewer chose them, because the title may run by mistake.
    position_min_ms: u64,
}

/// The baselines, in the order of [`SYSTEMS`](super::SYSTEMS). The first two are the best that we could
/// build with one row per title.
pub(super) const BASELINE_RULES: [BaselineRule; 5] = [
    BaselineRule { clock: OrderingClock::ServerAndElapsed, position_min_ms: 90_000 },
    BaselineRule { clock: OrderingClock::CorrectedClock, position_min_ms: 90_000 },
    BaselineRule { clock: OrderingClock::ServerAndElapsed, position_min_ms: 0 },
    BaselineRule { clock: OrderingClock::DeviceClock, position_min_ms: 0 },
    BaselineRule { clock: OrderingClock::Arrival, position_min_ms: 0 },
];

/// The part of a report that the baselines use.
#[derive(Clone, Copy, Debug)]
pub(super) struct BaselineReport {
    pub(super) session: SessionId,
    pub(super) seq: u32,
    pub(super) position_ms: u64,
    /// Whether the viewer chose a position in this session.
    pub(super) is_deliberate: bool,
    /// When the player last moved, by the device's clock.
    pub(super) device_time: DeviceTime,
    /// The server's time in the token plus the elapsed time, if the report has both.
    pub(super) time_by_token: Option<WallTime>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct StoredPosition {
    stamp: WallTime,
    /// The node that accepted it. Breaks ties between equal stamps.
    node: usize,
    seq: u32,
    session: SessionId,
    position_ms: u64,
}

/// The positions that a node stores.
#[derive(Debug)]
pub(super) struct BaselinePositions {
    rule: BaselineRule,
    node: usize,
    entries: BTreeMap<TitleId, StoredPosition>,
}

impl BaselinePositions {
    pub(super) fn new(rule: BaselineRule, node: usize) -> Self {
        Self { rule, node, entries: BTreeMap::new() }
    }

    pub(super) fn handle_report(&mut self, title: &TitleId, report: BaselineReport, now: WallTime) {
        if report.position_ms < self.rule.position_min_ms && !report.is_deliberate {
            return;
        }
        let stamp = match self.rule.clock {
            OrderingClock::Arrival => now,
            OrderingClock::DeviceClock => report.device_time.raw.min(now),
            OrderingClock::CorrectedClock => report.device_time.corrected.min(now),
            OrderingClock::ServerAndElapsed => report.time_by_token.map_or(now, |time| time.min(now)),
        };
        let BaselineReport { session, seq, position_ms, .. } = report;
        let current = self.entries.get(title).filter(|current| current.session == session);
        if current.is_none_or(|current| seq > current.seq) {
            self.merge(title, StoredPosition { stamp, node: self.node, seq, session, position_ms });
        }
    }

    /// Merges another node's position of a title.
    pub(super) fn merge_title(&mut self, other: &Self, title: &TitleId) {
        if let Some(&entry) = other.entries.get(title) {
            self.merge(title, entry);
        }
    }

    /// Merges all positions of another node.
    pub(super) fn merge_all(&mut self, other: &Self) {
        for (title, &entry) in &other.entries {
            self.merge(title, entry);
        }
    }

    fn merge(&mut self, title: &TitleId, new: StoredPosition) {
        let current = self.entries.entry(title.clone()).or_insert(new);
        *current = new.max(*current);
    }

    /// Where the app starts a title, after it has asked these nodes. The greatest stamp wins.
    pub(super) fn start_ms<'a>(nodes: impl Iterator<Item = &'a Self>, programme: &Programme) -> u64 {
        let Some(stored) = nodes.filter_map(|node| node.entries.get(&programme.title)).max() else {
            return 0;
        };
        let end_ms = programme.marker_ms().unwrap_or(programme.length_ms * END_PERCENT / 100);
        if stored.position_ms >= end_ms { 0 } else { stored.position_ms }
    }
}

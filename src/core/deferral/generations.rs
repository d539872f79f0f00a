//! Decides when the deferral log's files may be deleted.

use super::WAIT_MAX;
use crate::crdt::Monotonic;

/// The generations of the deferral log. Each file belongs to one, and records are appended only to
/// the current one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Generations {
    current: u64,
    began_at: Monotonic,
}

impl Generations {
    /// Begins after the latest generation that an earlier process has left, if any.
    pub fn after(latest: Option<u64>, now: Monotonic) -> Self {
        Self { current: latest.map_or(0, |latest| latest.saturating_add(1)), began_at: now }
    }

    /// The number of the current generation.
    pub const fn current(self) -> u64 {
        self.current
    }

    /// The time by which all entries of the earlier generations are due.
    pub fn earlier_due_at(self) -> Monotonic {
        self.began_at.plus(WAIT_MAX)
    }

    /// Whether the files of the earlier generations may be deleted, after a sweep has promoted *all* entries that
    /// were due at `swept_up_to`.
    pub fn may_delete(self, swept_up_to: Monotonic) -> bool {
        swept_up_to >= self.earlier_due_at()
    }

    /// Begins the next generation. Read `now` after the last append to the current one.
    pub fn advance(&mut self, now: Monotonic) {
        *self = Self::after(Some(self.current), now);
    }
}

//! The per-profile quota: a full profile refuses new titles, and keeps all that it has.
//!
//! The quota applies when a node admits a request, and never in a merge. Replication and restores can
//! therefore take a profile beyond it.
//!
//! Erasing a title makes room for another, but leaves a tombstone. A second limit, twice as high,
//! includes those. Only erasing the profile or its old history removes them.
//!
//! Counting reads the whole profile, so a node counts only for a random sample of new titles, and
//! keeps a running count only for profiles that are half full. Rejected alternatives:
//!
//! - Caching all counts: a viewer starts one title a day, so her count would have been evicted.
//! - Storing the count: every replica would have to update it with each merge and erasure.
//! - Sampling by the title's hash: a client could choose ids that are never counted.

use std::{num::NonZeroUsize, ops::Add};

use crate::playback::{RejectReason, TitleState, Write, slot::TOMBSTONE};

/// How many times, on average, a profile is counted while it grows by one quota. It grows from half to full
/// without a count once in 270,000 cases, or more rarely.
const COUNTS_PER_QUOTA: usize = 25;

/// Maximum for the average number of new titles between two counts.
const TITLES_PER_COUNT_MAX: usize = 400;

/// The number of titles that a profile may hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quota(pub NonZeroUsize);

/// What a profile or a title holds, or what a request adds.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Usage {
    /// Titles with any activity.
    pub titles: usize,
    /// Those titles, and the erased ones that still have a tombstone.
    pub entries: usize,
}

impl Default for Quota {
    /// Seven titles a day for ten years. Every list reads the whole profile, which limits it.
    fn default() -> Self {
        Self(NonZeroUsize::new(25_000).expect("it is not zero"))
    }
}

impl Quota {
    /// Whether a new title makes the node count a profile that it does not know to be [large](Self::is_large).
    ///
    /// A count reads the whole profile, so few titles can pay for one. `random` must be unpredictable to clients.
    pub fn is_sampled(self, random: u64) -> bool {
        random.is_multiple_of((self.0.get() / COUNTS_PER_QUOTA).clamp(1, TITLES_PER_COUNT_MAX) as u64)
    }

    /// Whether a profile has reached half of either limit. A node then keeps count of it.
    pub const fn is_large(self, usage: Usage) -> bool {
        2 * usage.titles >= self.0.get() || usage.entries >= self.0.get()
    }

    /// Checks that a profile has room for an addition.
    ///
    /// # Errors
    /// The profile is full of titles, or of tombstones.
    pub const fn check(self, usage: Usage, added: Usage) -> Result<(), RejectReason> {
        let limit = self.0.get();
        if added.titles > 0 && usage.titles >= limit {
            return Err(RejectReason::TooManyTitles { limit });
        }
        if added.entries > 0 && usage.entries >= 2 * limit {
            return Err(RejectReason::TooManyEntries { limit: 2 * limit });
        }
        Ok(())
    }
}

impl Usage {
    /// What one title holds.
    pub fn of_title(state: &TitleState) -> Self {
        Self { titles: state.has_activity().into(), entries: (!state.registers.is_empty()).into() }
    }

    /// What writes add to the profile of a title with this state. Most add nothing.
    pub fn added_by(writes: &[Write], state: &TitleState) -> Self {
        let Some(write) = writes.last().filter(|write| !write.key.title.is_profile_entry()) else {
            return Self::default();
        };
        let is_new_title = write.key.slot != TOMBSTONE && !state.has_activity();
        Self { titles: is_new_title.into(), entries: state.registers.is_empty().into() }
    }
}

impl Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { titles: self.titles + other.titles, entries: self.entries + other.entries }
    }
}

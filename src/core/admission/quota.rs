//! The per-profile quota: a full profile keeps its latest titles and drops everything older.
//!
//! A single profile tombstone erases the older data. A node writes that tombstone only if it knows
//! of a full quota of later titles, so partitioned nodes never erase one of the latest titles,
//! whichever writes each has received.
//!
//! Counting a profile's titles can take 30 ms, so a node counts them for only one new title in 400,
//! chosen at random. Sampling needs no state, and a client cannot evade it by switching nodes.

use std::{collections::BTreeMap, num::NonZeroUsize};

use crate::{
    crdt::{ContentId, ProfileId, Stamp},
    playback::{RejectReason, Tombstone, Write},
};

/// How many times, on average, a profile is counted while it grows by one quota.
const COUNTS_PER_QUOTA: usize = 25;

/// Expected number of counts between a profile becoming full and exceeding its quota by 10 %. The
/// chance that no count happens by then is 1 in 7, and by another 10 % it is 1 in 90.
const SPARE_COUNTS: usize = 2;

/// The number of titles that a profile keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quota(pub NonZeroUsize);

/// Tracks a profile's remaining capacity while one request adds titles.
#[derive(Debug)]
pub struct Room {
    quota: Quota,
    /// Number of titles that still fit. `None` until the stored ones are counted.
    free: Option<usize>,
    /// The latest stamp of each title that the request adds to the store.
    added: BTreeMap<ContentId, Stamp>,
}

/// Whether a profile has room for a title.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Fit {
    /// The title fits without an erasure.
    Fits,
    /// The title fits only after [`Room::erase_oldest`].
    Full,
}

impl Quota {
    /// The number of titles at which a profile is full. This limit exceeds the quota, so that one
    /// erasure makes room for many titles.
    pub fn titles_max(self) -> usize {
        let tenth = self.0.get() / 10;
        self.0.get().saturating_add(tenth - SPARE_COUNTS * (self.titles_per_count() - 1))
    }

    /// Average number of new titles between two counts. With a quota below 50, a node counts each time.
    fn titles_per_count(self) -> usize {
        (self.0.get() / COUNTS_PER_QUOTA).max(1)
    }

    /// Returns the tombstone that reduces a profile to its latest titles.
    ///
    /// `titles` holds the latest stamp of each title. Returns `None` if the profile is within its
    /// quota.
    pub fn erase_oldest(self, profile: &ProfileId, mut titles: Vec<Stamp>) -> Option<Write> {
        titles.sort_unstable();
        let excess = titles.len().checked_sub(self.0.get() + 1)?;
        Some(Tombstone::at(titles[excess]).to_write(&profile.profile_entry()))
    }

    /// Checks that new data survives the tombstone that made room for it.
    ///
    /// # Errors
    /// The data is older than everything that the profile keeps.
    pub fn check_kept(self, data: Stamp, tombstone: Stamp) -> Result<(), RejectReason> {
        if data > tombstone { Ok(()) } else { Err(RejectReason::BeyondQuota { titles: self.0.get() }) }
    }

    /// Infers from a profile's number of titles why its tombstone covers old data: either the
    /// profile is full, or it was erased.
    pub const fn explain_tombstone(self, titles: usize) -> RejectReason {
        if titles >= self.0.get() {
            RejectReason::BeyondQuota { titles: self.0.get() }
        } else {
            RejectReason::ProfileErased
        }
    }
}

impl Room {
    /// Starts tracking a profile whose titles have not been counted yet.
    pub const fn new(quota: Quota) -> Self {
        Self { quota, free: None, added: BTreeMap::new() }
    }

    /// Whether the stored titles must be counted before `content` is [added](Self::add). `random`
    /// must be unpredictable to clients.
    pub fn needs_count(&self, content: &ContentId, random: u64) -> bool {
        self.free.is_none()
            && !self.added.contains_key(content)
            && random.is_multiple_of(self.quota.titles_per_count() as u64)
    }

    /// Records the number of stored titles. Counting may stop at [`Quota::titles_max`].
    pub fn set_count(&mut self, stored_titles: usize) {
        self.free = Some(self.quota.titles_max().saturating_sub(stored_titles + self.added.len()));
    }

    /// Accounts for a write to a title that is not stored yet.
    pub fn add(&mut self, content: &ContentId, stamp: Stamp) -> Fit {
        if let Some(latest) = self.added.get_mut(content) {
            *latest = stamp.max(*latest);
            return Fit::Fits;
        }
        self.added.insert(content.clone(), stamp);
        if self.free == Some(0) {
            return Fit::Full;
        }
        self.free = self.free.map(|free| free - 1);
        Fit::Fits
    }

    /// Returns the tombstone that makes room again. `stored` are the latest stamps of the stored titles.
    pub fn erase_oldest(
        &mut self,
        profile: &ProfileId,
        mut stored: BTreeMap<ContentId, Stamp>,
    ) -> Option<Write> {
        self.free = Some(self.quota.titles_max() - self.quota.0.get());
        // An added title may have been stored meanwhile. Counted twice, it would push out one that fits.
        for (content, &stamp) in &self.added {
            let latest = stored.entry(content.clone()).or_insert(stamp);
            *latest = stamp.max(*latest);
        }
        self.quota.erase_oldest(profile, stored.into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn title_that_is_stored_during_the_count_counts_once() {
        let [old, new] = ["old", "new"].map(|id| ContentId::parse(id).unwrap());
        let mut room = Room::new(Quota(NonZeroUsize::new(2).unwrap()));
        room.set_count(2);
        assert_eq!(room.add(&new, Stamp::default()), Fit::Full);
        let stored = [(old, Stamp::default()), (new, Stamp::default())].into();
        assert_eq!(room.erase_oldest(&ProfileId::parse("ada").unwrap(), stored), None);
    }

    #[test]
    fn rare_counts_keep_a_profile_near_its_quota() {
        let quota = Quota(NonZeroUsize::new(10_000).unwrap());
        let mut stored = 0;
        let mut counts = 0;
        // Each title comes in its own request, so nothing remembers an earlier count.
        for number in 0..100_000_u64 {
            let content = ContentId::parse(&format!("film {number}")).unwrap();
            let mut room = Room::new(quota);
            if room.needs_count(&content, xxh3_64(&number.to_le_bytes())) {
                counts += 1;
                room.set_count(stored);
            }
            stored += 1;
            if room.add(&content, Stamp::default()) == Fit::Full {
                assert!(stored > quota.0.get());
                stored = quota.0.get();
            }
            assert!(stored <= 13_000);
        }
        assert!((200..300).contains(&counts), "{counts} counts");
    }
}

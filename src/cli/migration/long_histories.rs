//! Finds a profile that may have more titles than a node keeps, in a file of any size and order.
//!
//! A node counts a profile's titles only now and then, so its responses do not name every row that it drops.

use playmark_core::crdt::{ProfileId, TitleId};
use playmark_http::server::limits::LimitOptions;
use xxhash_rust::xxh3::xxh3_64;

/// Number of counters: 16 MB. Profiles share them by hash, which adds about 240 to a count per billion rows.
const COUNTERS: usize = 1 << 22;

/// An upper bound for the number of titles of each profile. A title counts again if its rows are apart.
pub(super) struct LongHistories {
    counts: Vec<u32>,
    previous: Option<TitleId>,
    limit: u32,
    first_over_limit: Option<ProfileId>,
}

impl Default for LongHistories {
    fn default() -> Self {
        let limit = LimitOptions::default().titles_per_profile;
        Self { counts: vec![0; COUNTERS], previous: None, limit, first_over_limit: None }
    }
}

impl LongHistories {
    /// Counts the title of the next row.
    pub(super) fn add(&mut self, title: &TitleId) {
        let is_repeated = self.previous.as_ref() == Some(title);
        if is_repeated || title.is_profile_entry() || self.first_over_limit.is_some() {
            return;
        }
        self.previous = Some(title.clone());
        let hash = (xxh3_64(title.profile.as_str().as_bytes()) >> 32) as usize;
        let count = &mut self.counts[hash % COUNTERS];
        *count += 1;
        if *count > self.limit {
            self.first_over_limit = Some(title.profile.clone());
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let profile = self.first_over_limit.as_ref()?.as_str();
        let limit = self.limit;
        Some(format!(
            "profile `{profile}` has over {limit} rows. By default, a profile keeps its latest {limit} \
             titles and drops older ones, even those reported as stored. To keep more, raise \
             `limits.titles_per_profile` before the first import"
        ))
    }
}

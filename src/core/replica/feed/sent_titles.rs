//! Remembers which titles a feed has already sent.
//!
//! A title can have several entries: one of each origin, and more until a purge. One copy serves
//! every entry that was committed before it was sent, because it contains either the entry's write
//! or what replaced it. Later entries need a new copy.

use std::collections::HashSet;

use quick_cache::DefaultHashBuilder;

use crate::crdt::{Dot, TitleId, VersionVector};

/// Maximum number of remembered titles: 2 MiB with the longest ids. When full, all are forgotten,
/// and sent again if needed.
const TITLES_MAX: usize = 4_096;

/// The titles sent in one subscription.
#[derive(Debug, Default, Clone)]
pub(super) struct SentTitles {
    /// The version vector when the first of these titles was sent.
    since: VersionVector,
    titles: HashSet<TitleId, DefaultHashBuilder>,
}

impl SentTitles {
    /// Records a title as sent. Returns whether it must be sent for this entry.
    pub(super) fn insert(&mut self, title: &TitleId, entry: Dot, vector: &VersionVector) -> bool {
        if !self.since.covers(entry) || self.titles.len() >= TITLES_MAX {
            self.since = vector.clone();
            self.titles.clear();
        }
        self.titles.insert(title.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crdt::{Origin, Version};

    fn dot(version: u64) -> Dot {
        Dot { origin: Origin::from_random(1), version: Version::from_u64(version) }
    }

    fn vector_up_to(version: u64) -> VersionVector {
        let mut vector = VersionVector::default();
        vector.advance(dot(version).origin, dot(version).version);
        vector
    }

    #[test]
    fn full_set_is_cleared_and_titles_are_sent_again() {
        let mut sent_titles = SentTitles::default();
        for number in 0..TITLES_MAX {
            assert!(sent_titles.insert(&title(number), dot(1), &vector_up_to(1)));
        }
        assert!(sent_titles.insert(&title(TITLES_MAX), dot(1), &vector_up_to(1)));
        assert!(
            sent_titles.titles.len() <= TITLES_MAX && sent_titles.insert(&title(0), dot(1), &vector_up_to(1))
        );
    }

    fn title(number: usize) -> TitleId {
        TitleId::parse("ada", &format!("film {number}")).unwrap()
    }
}

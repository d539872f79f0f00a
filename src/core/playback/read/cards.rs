//! Selects the *card* of each series: the one item that represents it.
//!
//! The card is normally the latest item, but the event times of marks say nothing about episode
//! order. An app that marks a season sends its requests in any order, and another store may give
//! all of a day's episodes the same time. All marks since the viewer last played the series
//! therefore count as simultaneous, and among simultaneous items the furthest episode wins.
//!
//! Nodes have no catalogue, so "furthest" goes by the ids. If those are opaque, the choice is arbitrary but stable.
//! It matters only if the marks leave a gap, because a marked episode offers none that is marked too.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, HashMap},
};

use quick_cache::DefaultHashBuilder;

use crate::{
    crdt::{ContentId, Stamp, WallTime},
    playback::{ContinueWatchingItem, RowEntry, Series},
};

/// The activity in each of a profile's series.
pub(super) struct Cards(HashMap<Series, Show, DefaultHashBuilder>);

/// When the viewer last did something with a series.
#[derive(Default)]
struct Show {
    /// The event time of its latest position or end.
    played_at: WallTime,
    /// When the viewer completed a title that no other title of the series follows.
    finished_at: Option<WallTime>,
    dismissed_until: Option<Stamp>,
}

impl Cards {
    /// Summarises each series. The entries must be [linked](super::row_entry::link).
    pub(super) fn new(entries: &[RowEntry]) -> Self {
        let mut shows = HashMap::<Series, Show, _>::default();
        for entry in entries {
            let Some(series) = &entry.series else { continue };
            let show = shows.entry(series.clone()).or_default();
            let reported_at = entry.position.as_ref().map(|position| position.stamp.time);
            show.played_at = show.played_at.max(reported_at.max(entry.played_at).unwrap_or_default());
            show.dismissed_until = show.dismissed_until.max(entry.dismissed_until);
            // After the last episode, `next` may recommend another show.
            let is_last = entry.next.is_none()
                || entry.next_index.is_some_and(|next| entries[next].series != entry.series);
            if is_last {
                show.finished_at = show.finished_at.max(entry.completed_by.map(|stamp| stamp.time));
            }
        }
        Self(shows)
    }

    /// Returns the card of each series, and all items without a series.
    pub(super) fn select(&self, items: Vec<ContinueWatchingItem>) -> Vec<ContinueWatchingItem> {
        let mut cards = BTreeMap::<&Series, ContinueWatchingItem>::new();
        let mut ungrouped = Vec::new();
        for item in items {
            let Some((series, show)) = item.series.as_ref().and_then(|series| self.0.get_key_value(series))
            else {
                ungrouped.push(item);
                continue;
            };
            if show.allows(&item) && cards.get(series).is_none_or(|card| show.compare(card, &item).is_lt()) {
                cards.insert(series, item);
            }
        }
        ungrouped.extend(cards.into_values());
        ungrouped
    }
}

impl Show {
    /// Whether the viewer has neither dismissed nor finished the series after an item.
    fn allows(&self, item: &ContinueWatchingItem) -> bool {
        let stamp = item.stamp;
        !stamp.is_covered_by(self.dismissed_until)
            && self.finished_at.is_none_or(|finished_at| self.rank(finished_at) <= self.rank(stamp.time))
    }

    /// The greater item is the better card.
    fn compare(&self, one: &ContinueWatchingItem, other: &ContinueWatchingItem) -> Ordering {
        let by_time = self.rank(one.stamp.time).cmp(&self.rank(other.stamp.time));
        by_time.then_with(|| compare_ids(&one.content, &other.content))
    }

    /// Makes all event times after the last playback equal.
    fn rank(&self, time: WallTime) -> WallTime {
        time.min(self.played_at.plus_ms(1))
    }
}

/// Compares ids as people do: `s1e9` precedes `s1e10`, and that precedes `s2e1`.
fn compare_ids(one: &ContentId, other: &ContentId) -> Ordering {
    split_id(one).cmp(split_id(other)).then_with(|| one.cmp(other))
}

/// Splits an id into numbers and the texts between them. A number begins with its count of digits.
fn split_id(id: &ContentId) -> impl Iterator<Item = (usize, &[u8])> {
    let parts = id.as_str().as_bytes().chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit());
    parts.map(|part| (if part[0].is_ascii_digit() { part.len() } else { 0 }, part))
}

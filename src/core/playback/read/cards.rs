//! Selects the *card* of each series: the one item that represents it.
//!
//! The card is normally the latest item, but the event times of marks say nothing about episode
//! order. An app that marks a season sends its requests in any order, and another store may give
//! all of a day's episodes the same time. The last playback of a series and all marks
//! since therefore count as simultaneous, and among simultaneous items the furthest episode wins.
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
    /// Whether the viewer has since marked the title that follows that one, and so has moved on.
    has_moved_on: bool,
    /// The furthest completed title that no other title of the series follows, and when it was completed.
    finale: Option<(WallTime, ContentId)>,
    dismissed_until: Option<Stamp>,
}

impl Cards {
    /// Summarises each series. The entries must be [linked](super::row_entry::link).
    pub(super) fn new(entries: &[RowEntry]) -> Self {
        let mut shows = HashMap::<Series, Show, _>::default();
        for entry in entries {
            let Some(series) = &entry.series else { continue };
            let show = shows.entry(series.clone()).or_default();
            show.dismissed_until = show.dismissed_until.max(entry.dismissed_until);
            let played_at = find_played_at(entry);
            if played_at > show.played_at {
                show.played_at = played_at;
                let next_completed_by = entry.next_index.and_then(|next| entries[next].completed_by);
                show.has_moved_on = next_completed_by.is_some_and(|stamp| stamp.time > played_at);
            }
        }
        for entry in entries {
            // After the last episode, `next` may recommend another show.
            let is_last = entry.next.is_none()
                || entry.next_index.is_some_and(|next| entries[next].series != entry.series);
            if is_last
                && let Some(Stamp { time, .. }) = entry.completed_by
                && let Some(show) = entry.series.as_ref().and_then(|series| shows.get_mut(series))
                && show
                    .finale
                    .as_ref()
                    .is_none_or(|(at, id)| show.compare((*at, id), (time, &entry.content)).is_lt())
            {
                show.finale = Some((time, entry.content.clone()));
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
            if show.allows(&item)
                && cards.get(series).is_none_or(|card| show.compare(key(card), key(&item)).is_lt())
            {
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
        let time = item.stamp.time;
        let is_finished = self.finale.as_ref().is_some_and(|(finished_at, finale)| {
            // Marks may leave a gap before the finale.
            *finished_at > time
                && time <= self.played_at
                && self.compare((*finished_at, finale), key(item)).is_gt()
        });
        !is_finished && !item.stamp.is_covered_by(self.dismissed_until)
    }

    /// The greater one is the better card.
    fn compare(&self, one: (WallTime, &ContentId), other: (WallTime, &ContentId)) -> Ordering {
        let latest = self.played_at.plus_ms(self.has_moved_on.into());
        one.0.min(latest).cmp(&other.0.min(latest)).then_with(|| compare_ids(one.1, other.1))
    }
}

fn key(item: &ContinueWatchingItem) -> (WallTime, &ContentId) {
    (item.stamp.time, &item.content)
}

/// When the viewer last played a title. A player that runs on after an end or a mark does not count.
fn find_played_at(entry: &RowEntry) -> WallTime {
    let played_at = entry.played_at.unwrap_or_default();
    entry.completed_by.map_or(played_at, |stamp| played_at.min(stamp.time))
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

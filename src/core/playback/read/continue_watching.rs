//! The continue-watching row: titles that the viewer has begun, and what follows the finished ones.

use std::{collections::BTreeMap, sync::Arc};

use super::{cards::Cards, row_entry::link};
use crate::{
    crdt::{ContentId, Stamp},
    playback::{Device, PageItem, RowEntry, RowStatus, Series, SessionPosition, TitleFilter, TitleStatus},
};

/// A title in the continue-watching row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContinueWatchingItem {
    /// The content to continue.
    pub content: ContentId,
    /// Orders the row: the stamp of the position, or of the end or mark after which the title is offered.
    pub stamp: Stamp,
    /// Position to resume from, unless the title starts at 0. Boxed, because a row moves thousands of items.
    pub position: Option<Box<SessionPosition>>,
    /// The viewer's progress. An offered title has the event time of the offer, unless its own is later.
    pub status: TitleStatus,
    /// The title that follows this one.
    pub next: Option<ContentId>,
    /// Key of the title's series, which may come from the title before it.
    pub series: Option<Series>,
    /// The player's text of the title before this one, if this one has none.
    pub inherited_state: Option<Arc<str>>,
    /// The device that played the title before this one, if this one has no position.
    pub inherited_device: Option<Device>,
    /// The finished title that this one follows, if it is offered for that reason.
    pub follows: Option<ContentId>,
}

impl PageItem for ContinueWatchingItem {
    fn key(&self) -> (Stamp, &ContentId) {
        (self.stamp, &self.content)
    }
}

/// How the row groups titles.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Grouping {
    /// One item per title.
    #[default]
    Titles,
    /// One item per series: its card, unless the viewer has finished or dismissed the series.
    Series,
}

/// Returns the items of the row in any order, from the entries of all titles.
///
/// The filter applies to the items, not to the entries: a title of another kind may offer one of this kind.
pub fn continue_watching(
    mut entries: Vec<RowEntry>,
    grouping: Grouping,
    filter: &TitleFilter,
) -> Vec<ContinueWatchingItem> {
    link(&mut entries);
    match grouping {
        Grouping::Titles => linked_items(entries, filter),
        Grouping::Series => {
            let cards = Cards::new(&entries);
            cards.select(linked_items(entries, filter))
        }
    }
}

/// Returns one item for each title that is begun or offered. The entries must be [linked](link).
pub(super) fn linked_items(entries: Vec<RowEntry>, filter: &TitleFilter) -> Vec<ContinueWatchingItem> {
    let mut offered = BTreeMap::<ContentId, ContinueWatchingItem>::new();
    for entry in &entries {
        let next = entry.next_index.map(|index| &entries[index]);
        let Some(item) = offer_next(entry, next) else { continue };
        if offered.get(&item.content).is_none_or(|other| other.key() < item.key()) {
            offered.insert(item.content.clone(), item);
        }
    }

    let mut items = Vec::new();
    for entry in entries {
        if entry.row == RowStatus::Shown
            && filter.allows(&entry.content, entry.series.as_ref())
            && !offered.contains_key(&entry.content)
            && let Some(position) = entry.position
        {
            items.push(ContinueWatchingItem {
                content: entry.content,
                stamp: position.stamp,
                position: Some(position),
                status: entry.status,
                next: entry.next,
                series: entry.series,
                inherited_state: entry.state.filter(|_| entry.inherits_state),
                inherited_device: None,
                follows: None,
            });
        }
    }
    items.extend(offered.into_values().filter(|item| filter.allows(&item.content, item.series.as_ref())));
    items
}

/// Offers the title that follows `previous`, if that is completed. `next` is the offered
/// title's entry, if it has one.
fn offer_next(previous: &RowEntry, next: Option<&RowEntry>) -> Option<ContinueWatchingItem> {
    let content = previous.next.as_ref()?;
    let end = previous.completed_by?;
    if end.is_covered_by(previous.dismissed_until)
        || next.is_some_and(|next| is_unwanted(next, previous, end))
    {
        return None;
    }
    let mut item = ContinueWatchingItem {
        content: content.clone(),
        stamp: end,
        position: None,
        status: TitleStatus { latest: Some(end.time), ..TitleStatus::default() },
        next: None,
        series: previous.series.clone(),
        inherited_state: previous.state.clone(),
        inherited_device: previous.position.as_ref().and_then(|position| position.sample.device.clone()),
        follows: Some(previous.content.clone()),
    };
    let Some(next) = next else { return Some(item) };
    item.status = TitleStatus { latest: next.status.latest.max(item.status.latest), ..next.status };
    item.next.clone_from(&next.next);
    item.series = next.series.clone().or(item.series);
    item.inherited_state = next.state.clone().filter(|_| next.inherits_state);
    // A title that starts over has a position too, but the viewer does not resume there.
    if let Some(position) = &next.position
        && position.sample.position_ms == next.status.resume_position_ms
    {
        item.position = Some(position.clone());
        item.inherited_device = None;
        if position.stamp > end {
            // The viewer has begun it since.
            item.stamp = position.stamp;
            item.follows = None;
        }
    }
    Some(item)
}

/// Whether the viewer does not want `next` after completing `previous` at `end`.
///
/// The viewer wants a watched title only when watching the show again. A mark does not say that.
fn is_unwanted(next: &RowEntry, previous: &RowEntry, end: Stamp) -> bool {
    let is_watched_since = next
        .completed_by
        .is_some_and(|seen| previous.played_at.is_none_or(|played_at| seen.time >= played_at));
    let is_dismissed_since = next.dismissed_until.is_some_and(|until| until > end);
    is_watched_since || is_dismissed_since || next.row == RowStatus::Hidden
}

//! What continue watching and a show's page need to know of each title.
//!
//! Each of the two views depends on several titles, because `next` links an episode to the
//! following one.

use std::{collections::HashMap, sync::Arc};

use quick_cache::DefaultHashBuilder;
use strum::IntoStaticStr;

use crate::{
    crdt::{ContentId, Stamp, WallTime},
    playback::{ResumePoint, Series, SessionPosition, TitleState, TitleStatus},
};

/// Whether a title is in the continue-watching row, or why not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum RowStatus {
    /// The title is in the row.
    Shown,
    /// No position counts, or the viewer has marked the finished title as unwatched.
    NotStarted,
    /// The viewer has finished the title or marked it as watched, and has not played it since.
    Completed,
    /// The viewer dismissed the title and has not played it since.
    Dismissed,
    /// A client keeps the title out of the row.
    Hidden,
}

impl RowStatus {
    /// The status's name in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Determines the status of a title from its resume point.
    pub fn from_resume_point(point: &ResumePoint) -> Self {
        if point.completed {
            Self::Completed
        } else if point.starts_over || !point.position.as_ref().is_some_and(|position| position.counts) {
            Self::NotStarted
        } else if point.is_dismissed() {
            Self::Dismissed
        } else if point.is_hidden() {
            Self::Hidden
        } else {
            Self::Shown
        }
    }
}

/// The summary of a title.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowEntry {
    pub(super) content: ContentId,
    pub(super) row: RowStatus,
    /// Boxed, because a row moves thousands of entries.
    pub(super) position: Option<Box<SessionPosition>>,
    pub(super) status: TitleStatus,
    pub(super) latest: Stamp,
    pub(super) series: Option<Series>,
    /// The player's text. The titles that follow inherit it, even if it is empty.
    pub(super) state: Option<Arc<str>>,
    /// Whether `state` comes from a title before this one.
    pub(super) inherits_state: bool,
    /// The end or mark that completed the title, if it is completed.
    pub(super) completed_by: Option<Stamp>,
    /// When the viewer last played the title: the event time of its latest end, or position that counts.
    pub(super) played_at: Option<WallTime>,
    /// The last stamp that the dismissal covers.
    pub(super) dismissed_until: Option<Stamp>,
    pub(super) next: Option<ContentId>,
    /// The index of the entry of `next`, once the entries are [linked](link).
    pub(super) next_index: Option<usize>,
}

impl RowEntry {
    /// Summarises a title. Returns `None` if the viewer has done nothing with it.
    pub fn from_title(content: ContentId, title: &TitleState, now: WallTime) -> Option<Self> {
        let point = title.resume();
        let state = point.position.as_ref().and_then(|position| position.state.as_ref());
        let state = state.map(|state| Arc::clone(&state.text));
        let position = point.position.as_ref().filter(|position| position.counts);
        let ended_at = point.ends.iter().map(|end| end.stamp.time).max();
        Some(Self {
            content,
            row: RowStatus::from_resume_point(&point),
            status: TitleStatus::new(&point, now),
            latest: point.latest?,
            series: point.series().cloned(),
            state,
            inherits_state: false,
            completed_by: point.end_or_mark.filter(|_| point.completed).map(|milestone| milestone.stamp),
            played_at: position.map(|position| position.stamp.time).max(ended_at),
            dismissed_until: point.dismissed_until,
            next: point.next,
            next_index: None,
            position: point.position.map(Box::new),
        })
    }
}

/// Sorts the entries of a profile, finds each one's `next`, and passes series and states along these links.
///
/// An episode that was only marked names no series, and one that has just begun has no `state`. Each has that of
/// the episode before it, until it has its own.
pub(super) fn link(entries: &mut [RowEntry]) {
    entries.sort_unstable_by(|one, other| one.content.cmp(&other.content));
    // Several titles may name the same next one. It inherits from the latest.
    let mut previous: Vec<Option<usize>> = vec![None; entries.len()];
    for (index, next) in find_next_indexes(entries).into_iter().enumerate() {
        let Some(next) = next else { continue };
        entries[index].next_index = Some(next);
        if previous[next].is_none_or(|other| entries[other].latest < entries[index].latest) {
            previous[next] = Some(index);
        }
    }

    pass_on(entries, &previous, |from, heir| {
        let inherits = heir.series.is_none() && from.series.is_some();
        if inherits {
            heir.series.clone_from(&from.series);
        }
        inherits
    });
    pass_on(entries, &previous, |from, heir| {
        // After the last episode, `next` may recommend another show, which has other tracks.
        let inherits = heir.state.is_none() && from.state.is_some() && heir.series == from.series;
        if inherits {
            heir.state.clone_from(&from.state);
            heir.inherits_state = true;
        }
        inherits
    });
}

/// Returns the index of each entry's `next`, if that title has an entry.
fn find_next_indexes(entries: &[RowEntry]) -> Vec<Option<usize>> {
    let mut indexes = HashMap::with_capacity_and_hasher(entries.len(), DefaultHashBuilder::default());
    indexes.extend(entries.iter().enumerate().map(|(index, entry)| (&entry.content, index)));
    entries.iter().map(|entry| indexes.get(entry.next.as_ref()?).copied()).collect()
}

/// Follows the links from each entry for as long as `inherit` fills a gap.
///
/// Each gap is filled once, so this takes linear time and terminates even if the links form a
/// cycle.
fn pass_on(
    entries: &mut [RowEntry],
    previous: &[Option<usize>],
    inherit: fn(&RowEntry, &mut RowEntry) -> bool,
) {
    for start in 0..entries.len() {
        let mut index = start;
        while let Some(next) = entries[index].next_index
            && previous[next] == Some(index)
            // `get_disjoint_mut` fails if a title names itself as `next`.
            && let Ok([from, heir]) = entries.get_disjoint_mut([index, next])
            && inherit(from, heir)
        {
            index = next;
        }
    }
}

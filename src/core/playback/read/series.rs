//! A show's page: the viewer's progress in each episode, and where to go on.

use super::{cards::Cards, continue_watching::linked_items, row_entry::link};
use crate::{
    crdt::ContentId,
    playback::{
        ContinueWatchingItem, RowEntry, RowStatus, Series, SessionPosition, TitleFilter, TitleStatus,
    },
};

/// The viewer's progress in a series.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeriesProgress {
    /// The titles of the series that the viewer has played, marked or dismissed, in the order of their ids.
    pub titles: Vec<SeriesTitle>,
    /// Where the viewer goes on. `None` if no title is begun, or the last one is finished.
    pub up_next: Option<ContinueWatchingItem>,
}

/// What the list of episodes shows of a title.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeriesTitle {
    /// The title's content.
    pub content: ContentId,
    /// The viewer's progress.
    pub status: TitleStatus,
    /// The winning position.
    pub position: Option<Box<SessionPosition>>,
    /// The title that follows this one.
    pub next: Option<ContentId>,
}

/// Returns the progress in a series, from the entries of all titles of the profile.
pub fn series_progress(mut entries: Vec<RowEntry>, series: &Series) -> SeriesProgress {
    link(&mut entries);
    let mut titles = Vec::new();
    for entry in &mut entries {
        // The viewer has opened the show's page. A dismissal from the home screen does not matter here.
        entry.dismissed_until = None;
        if matches!(entry.row, RowStatus::Dismissed | RowStatus::Hidden) {
            entry.row = RowStatus::Shown;
        }
        if entry.series.as_ref() == Some(series) {
            titles.push(SeriesTitle {
                content: entry.content.clone(),
                status: entry.status,
                position: entry.position.clone(),
                next: entry.next.clone(),
            });
        }
    }
    let filter = TitleFilter::new("", Some(series.clone()));
    let cards = Cards::new(&entries);
    let up_next = cards.select(linked_items(entries, &filter)).pop();
    SeriesProgress { titles, up_next }
}

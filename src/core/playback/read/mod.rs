//! Reads registers: resume points, lists, and explanations.

mod cards;
mod continue_watching;
mod ends;
mod explain;
mod filter;
mod glances;
mod grace;
mod history;
mod list;
mod outdated;
mod resume;
mod row_entry;
mod series;
mod status;
mod title;
mod version;

pub use continue_watching::{ContinueWatchingItem, Grouping, continue_watching};
pub use explain::{SessionExplanation, Verdict, explain};
pub use filter::TitleFilter;
pub use history::{EndItem, HistoryItem};
pub use list::{InvalidCursor, PAGE_DEFAULT, PAGE_MAX, Page, PageBuilder, PageCursor, PageItem};
pub use resume::{Milestone, ResumePoint, SessionPosition, resume};
pub use row_entry::{RowEntry, RowStatus};
pub use series::{SeriesProgress, SeriesTitle, series_progress};
pub use status::TitleStatus;
pub use title::{ProfileState, TitleState};
pub use version::AnswerVersion;

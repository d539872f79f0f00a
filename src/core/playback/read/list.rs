//! Sorts and pages a profile's titles, latest activity first.
//!
//! A cursor contains the sort key of a page's last title, not its index. A title that is played
//! while a client pages moves to the front, and shifts no other title. So no title appears twice. A
//! client can only miss titles that were played meanwhile, and they come first in a new list.

use std::cmp::Ordering;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};

use crate::crdt::{ContentId, Stamp, decode, encode};

/// Format version of the cursors that this build writes.
const FORMAT: u8 = 1;

/// Default number of titles on a page.
pub const PAGE_DEFAULT: usize = 20;
/// Maximum number of titles on a page. More than any screen shows.
pub const PAGE_MAX: usize = 100;

/// Sort key of a title in a list: its latest activity, then its content.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct PageCursor {
    /// The stamp of the latest activity.
    pub latest: Stamp,
    /// Orders titles with equal stamps.
    pub content: ContentId,
}

impl PageCursor {
    /// Parses the cursor of an earlier page.
    ///
    /// # Errors
    /// The text is not a cursor.
    pub fn parse(text: &str) -> Result<Self, InvalidCursor> {
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| InvalidCursor)?;
        decode(FORMAT, &bytes).map_err(|_| InvalidCursor)
    }

    /// Encodes the cursor for clients.
    pub fn to_text(&self) -> String {
        URL_SAFE_NO_PAD.encode(encode(FORMAT, self))
    }
}

/// The client sent a text that is not a cursor.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a cursor: send a page's `cursor` unchanged")]
pub struct InvalidCursor;

/// An item of a list.
pub trait PageItem {
    /// The item's sort key: its latest activity, then its content.
    fn key(&self) -> (Stamp, &ContentId);

    /// The cursor for the items after this one.
    fn cursor(&self) -> PageCursor {
        let (latest, content) = self.key();
        PageCursor { latest, content: content.clone() }
    }
}

/// A page of a list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page<T> {
    /// The items, latest activity first.
    pub items: Vec<T>,
    /// Cursor for the next page, or `None` on the last one.
    pub next: Option<PageCursor>,
}

/// Selects a page from the items of a list, which come in any order.
///
/// The builder buffers only a small multiple of the page size.
#[derive(Debug)]
pub struct PageBuilder<'a, T> {
    after: Option<&'a PageCursor>,
    limit: usize,
    items: Vec<T>,
    has_more: bool,
}

impl<'a, T: PageItem> PageBuilder<'a, T> {
    /// Begins a page of at most `limit` items after the cursor.
    pub fn new(after: Option<&'a PageCursor>, limit: usize) -> Self {
        Self { after, limit, items: Vec::new(), has_more: false }
    }

    /// Sorts the items of the page, the latest activity first.
    pub fn finish(mut self) -> Page<T> {
        self.drop_excess();
        self.items.sort_unstable_by(latest_first);
        let next = if self.has_more { self.items.last().map(PageItem::cursor) } else { None };
        Page { items: self.items, next }
    }

    fn drop_excess(&mut self) {
        if self.items.len() > self.limit {
            self.items.select_nth_unstable_by(self.limit, latest_first);
            self.items.truncate(self.limit);
            self.has_more = true;
        }
    }
}

impl<T: PageItem> Extend<T> for PageBuilder<'_, T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        for item in items {
            if self.after.is_none_or(|after| item.key() < (after.latest, &after.content)) {
                self.items.push(item);
            }
            if self.items.len() >= 4 * self.limit {
                self.drop_excess();
            }
        }
    }
}

fn latest_first<T: PageItem>(one: &T, other: &T) -> Ordering {
    other.key().cmp(&one.key())
}

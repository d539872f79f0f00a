//! Schedules the flushing of dirty changes to the tables.
//!
//! A *flush* visits all dirty titles and index entries, a few per commit, and writes those that
//! have not changed since the previous flush began:
//!
//! ```text
//! journal   ───── a ─────┼───── b ─────┼───── c ─────┼────▶ time
//!                     flush 1       flush 2       flush 3
//!                                   writes a      writes b, removes a
//! ```

use std::time::Duration;

use crate::{
    crdt::{Dot, Monotonic},
    store::RecordNumber,
};

/// Time between two flushes. Players report at least every 10 s, so a timed flush never writes a
/// title that is playing. A longer interval slows down crash recovery, which replays the journal.
const FLUSH_INTERVAL: Duration = Duration::from_secs(15);

/// The schedule of the flushes.
#[derive(Clone, Debug)]
pub(super) struct Flushes {
    /// Journal growth that triggers a flush before the interval has elapsed.
    journal_bytes_max: usize,
    bytes_since_flush: usize,
    flush_began_at: Monotonic,
    /// The next flush writes the remaining dirty changes from records before this one.
    next_before: RecordNumber,
    /// The tables have the changes of all records before this one.
    flushed_before: RecordNumber,
    current: Option<Flush>,
}

/// The progress of a flush. It visits the titles, then the index entries.
#[derive(Clone, Debug)]
pub(super) struct Flush {
    /// The flush writes the remaining dirty changes from records before this one.
    pub(super) before: RecordNumber,
    pub(super) titles_left: usize,
    /// The last index entry visited, or `None` once all have been visited.
    pub(super) entries_after: Option<Dot>,
}

impl Flushes {
    pub(super) const fn new(journal_bytes_max: usize) -> Self {
        Self {
            journal_bytes_max,
            bytes_since_flush: 0,
            flush_began_at: Monotonic::since_start(Duration::ZERO),
            next_before: RecordNumber::FIRST,
            flushed_before: RecordNumber::FIRST,
            current: None,
        }
    }

    /// The flush that is running.
    pub(super) fn current(&mut self) -> Option<&mut Flush> {
        self.current.as_mut()
    }

    /// Whether the changes from all records before `record` have reached the tables.
    pub(super) fn has_flushed_before(&self, record: RecordNumber) -> bool {
        self.flushed_before >= record
    }

    /// Counts a new record of `bytes` bytes. If a flush is due, begins one that visits `titles` titles.
    pub(super) fn handle_record(
        &mut self,
        record: RecordNumber,
        bytes: usize,
        now: Monotonic,
        titles: usize,
    ) {
        self.bytes_since_flush = self.bytes_since_flush.saturating_add(bytes);
        let is_large = self.bytes_since_flush >= self.journal_bytes_max;
        let is_due = is_large || now.since(self.flush_began_at) >= FLUSH_INTERVAL;
        if is_due && self.current.is_none() {
            self.begin(self.next_before, titles);
            self.bytes_since_flush = 0;
            self.flush_began_at = now;
            self.next_before = record.next();
        }
    }

    /// Begins a flush of the records before `before`, replacing any flush in progress.
    pub(super) fn begin(&mut self, before: RecordNumber, titles: usize) {
        self.next_before = self.next_before.max(before);
        self.current = Some(Flush { before, titles_left: titles, entries_after: Some(Dot::default()) });
    }

    /// Ends the flush if it has visited everything. Then returns the first record that the journal must keep.
    pub(super) fn end_if_complete(&mut self) -> Option<RecordNumber> {
        let flush = self.current.take_if(|flush| flush.titles_left == 0 && flush.entries_after.is_none())?;
        // A power cut can still lose this flush, so free only the previous one's records.
        let first_needed = self.flushed_before;
        self.flushed_before = flush.before;
        Some(first_needed)
    }
}

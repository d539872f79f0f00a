//! Commits the heartbeats or rows of one request together, and tells each what became of its writes.

use std::{collections::HashMap, mem};

use playmark_core::{
    crdt::{TitleId, WriteResult},
    playback::Write,
};
use playmark_util::fairness::next_slice;
use quick_cache::DefaultHashBuilder;

use crate::{COMMIT_WRITES_MAX, DurabilityLevel, Handle, WriteError, WriteOutcome, runner::Commits};

/// The writes of one heartbeat or row, all to the same title, and then what became of them.
#[derive(Debug)]
pub(super) struct ItemWrites {
    /// The writes, until they are handed to the driver.
    writes: Vec<Write>,
    count: usize,
    outcome: Option<ItemOutcome>,
}

/// What became of the writes of one heartbeat, command or row.
#[derive(Clone, Copy, Debug)]
pub(super) struct ItemOutcome {
    /// The outcome of the last write. A client that waits for its dot sees all of the item's
    /// writes.
    pub(super) last: WriteOutcome,
    /// Whether any of the writes was stored.
    pub(super) has_changed: bool,
}

impl ItemWrites {
    pub(super) const fn new(writes: Vec<Write>) -> Self {
        Self { count: writes.len(), writes, outcome: None }
    }

    /// Number of writes, even after they were handed to the driver.
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// `None` before the commit, and without writes.
    pub(super) const fn outcome(&self) -> Option<ItemOutcome> {
        self.outcome
    }

    fn title(&self) -> &TitleId {
        &self.writes.first().expect("an item without writes is not committed").key.title
    }
}

impl ItemOutcome {
    /// Sums up the outcomes of an item's writes. `None` if it has none.
    pub(super) fn new(outcomes: &[WriteOutcome]) -> Option<Self> {
        Some(Self {
            last: *outcomes.last()?,
            has_changed: outcomes.iter().any(|outcome| outcome.result == WriteResult::Stored),
        })
    }
}

/// Commits a request's items, none of which may be empty, and records their outcomes. Returns
/// the durability that all have reached.
pub(super) async fn commit_items(
    node: &Handle,
    items: &mut [&mut ItemWrites],
    durability: DurabilityLevel,
) -> Result<DurabilityLevel, WriteError> {
    let count = items.iter().map(|item| item.count).sum();
    let commits = if count > COMMIT_WRITES_MAX {
        // Sorting hundreds of items takes a whole slice.
        next_slice().await;
        group_by_title(items);
        Commits::of_groups(items.iter_mut().map(|item| mem::take(&mut item.writes)), COMMIT_WRITES_MAX)
    } else {
        let mut writes = Vec::with_capacity(count);
        for item in &mut *items {
            writes.append(&mut item.writes);
        }
        Commits::One(writes)
    };
    let written = node.write_if_in_cell(commits, durability).await?;
    // The driver answers in the order of the writes.
    let mut outcomes = written.outcomes.as_slice();
    for item in items {
        item.outcome = ItemOutcome::new(outcomes.split_off(..item.count).expect("each write has an outcome"));
    }
    Ok(written.durability)
}

/// Makes the items of each title neighbours, so that they share a commit, and only the latest is written. Titles stay
/// in the order in which they first occur.
fn group_by_title(items: &mut [&mut ItemWrites]) {
    let mut ranks = HashMap::with_capacity_and_hasher(items.len(), DefaultHashBuilder::default());
    for item in items.iter() {
        let next_rank = ranks.len();
        ranks.entry(item.title().clone()).or_insert(next_rank);
    }
    // The sort is stable, which preserves the order within a title.
    items.sort_by_cached_key(|item| ranks[item.title()]);
}

#[cfg(test)]
mod tests {
    use playmark_core::{crdt::Stamp, playback::slot::TOMBSTONE};

    use super::*;

    #[test]
    fn writes_are_grouped_by_title_in_order_of_first_occurrence() {
        let mut items = [("z", 0), ("a", 1), ("z", 2), ("b", 3), ("a", 4)].map(|(content, counter)| {
            let key = TitleId::parse("ada", content).unwrap().key(TOMBSTONE);
            ItemWrites::new(vec![Write {
                key,
                stamp: Stamp { counter, ..Stamp::default() },
                value: [].into(),
            }])
        });
        let mut items = items.each_mut();
        group_by_title(&mut items);
        assert_eq!(items.map(|item| item.writes[0].stamp.counter), [0, 2, 1, 4, 3]);
    }
}

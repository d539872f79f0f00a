//! Coalesces the writes of a turn.
//!
//! Players report up to once a second. Several heartbeats of a session arrive together if a client
//! drains its queue or the node has fallen behind. Each register keeps only the greatest one, so
//! the others need no write. Completions have their own slot, so none is lost. The stored registers
//! and all results are the same as if every write had been applied in order.

use std::collections::HashMap;

use quick_cache::DefaultHashBuilder;

use crate::{
    crdt::{Key, Stamp, WriteResult},
    playback::Write,
};

/// Applies the greatest write of each key, and returns a result for every write, in their order.
///
/// # Errors
/// Returns the first error of `write_one`. Earlier writes have been applied.
pub fn coalesce<'a, E>(
    writes: &[&'a Write],
    mut write_one: impl FnMut(&'a Write) -> Result<WriteResult, E>,
) -> Result<Vec<WriteResult>, E> {
    let (turn, winners) = find_winners(writes);
    let mut results = vec![WriteResult::Stored; writes.len()];
    // Winners keep their order, because a heartbeat's position must get its greatest dot.
    for (index, write) in turn.iter().enumerate() {
        if winners[write.key_index] == index {
            results[index] = write_one(writes[index])?;
        }
    }
    // A write that a later one replaced shares the winner's result. A late write changed nothing.
    for (index, write) in turn.iter().enumerate() {
        let winner = winners[write.key_index];
        results[index] = if write.is_late && results[winner] == WriteResult::Stored {
            WriteResult::Superseded { by: writes[winner].stamp }
        } else {
            results[winner]
        };
    }
    Ok(results)
}

/// How a write relates to the other writes of its turn.
struct TurnWrite {
    /// The index of its key among the turn's keys, so that each key is hashed only once.
    key_index: usize,
    /// Whether an earlier write to its key is at least as great.
    is_late: bool,
}

/// Describes each write, and returns the index of each key's greatest write. The first wins a tie.
fn find_winners(writes: &[&Write]) -> (Vec<TurnWrite>, Vec<usize>) {
    let mut turn = Vec::with_capacity(writes.len());
    let mut winners = Vec::<usize>::with_capacity(writes.len());
    let mut key_indexes = HashMap::with_capacity_and_hasher(writes.len(), DefaultHashBuilder::default());
    for (index, write) in writes.iter().enumerate() {
        let Key { title, slot } = &write.key;
        let key_index = *key_indexes.entry((title, slot.id, slot.kind)).or_insert(winners.len());
        let mut is_late = false;
        match winners.get_mut(key_index) {
            None => winners.push(index),
            Some(winner) if rank(write) > rank(writes[*winner]) => *winner = index,
            Some(_) => is_late = true,
        }
        turn.push(TurnWrite { key_index, is_late });
    }
    (turn, winners)
}

fn rank(write: &Write) -> (Stamp, &[u8]) {
    (write.stamp, &write.value)
}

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

/// Makes the necessary writes of a turn in order, and returns a result for each write.
///
/// # Errors
/// The first error of `write_one`. Earlier writes have been applied.
///
/// # Panics
/// Never: each key has a greatest write.
pub fn coalesce<E>(
    writes: &[&Write],
    mut write_one: impl FnMut(&Write) -> Result<WriteResult, E>,
) -> Result<Vec<WriteResult>, E> {
    // Writes with the same key form a group.
    let mut groups = HashMap::with_capacity_and_hasher(writes.len(), DefaultHashBuilder::default());
    // For each group, the index of its greatest write, or of the first of equal ones.
    let mut greatest = Vec::<usize>::new();
    let mut grouped = Vec::with_capacity(writes.len());
    for (index, write) in writes.iter().enumerate() {
        let Key { title, slot } = &write.key;
        let group = *groups.entry((title, slot.id, slot.kind)).or_insert(greatest.len());
        let is_greater = greatest.get(group).is_none_or(|&earlier| rank(writes[earlier]) < rank(write));
        if group == greatest.len() {
            greatest.push(index);
        } else if is_greater {
            greatest[group] = index;
        }
        grouped.push(GroupedWrite { group, was_greatest: is_greater });
    }

    // In the order of the writes, not of the groups: a heartbeat's position must get its greatest dot.
    let mut applied = vec![None; greatest.len()];
    for (index, &GroupedWrite { group, .. }) in grouped.iter().enumerate() {
        if greatest[group] == index {
            applied[group] = Some(write_one(writes[index])?);
        }
    }

    let mut results = Vec::with_capacity(writes.len());
    for GroupedWrite { group, was_greatest } in grouped {
        let result = applied[group].expect("the greatest write was applied");
        // A write that a later one replaced has its result. One that came too late has changed nothing.
        let is_late = result == WriteResult::Stored && !was_greatest;
        results.push(if is_late {
            WriteResult::Superseded { by: writes[greatest[group]].stamp }
        } else {
            result
        });
    }
    Ok(results)
}

/// What is known about a write after the first pass.
struct GroupedWrite {
    group: usize,
    /// Whether it was greater than all writes of its group before it.
    was_greatest: bool,
}

fn rank(write: &Write) -> (Stamp, &[u8]) {
    (write.stamp, &write.value)
}

//! At rest, the size of the change index follows its keys and origins, and not the number of writes.
//!
//! A leak changes no answer, so no other invariant sees it.

use std::collections::BTreeMap;

use playmark_core::{
    crdt::{EntryKey, EntryKind, WallTime},
    playback::slot::TOMBSTONE,
    store::Read,
};

use super::Violation;
use crate::{model, node::Node};

/// Checks that an origin has one entry for each key, and one more for each of the `interruptions` at most.
///
/// A replica forgets displaced entries if it restarts, if a span never ends, and if a register expires.
/// A new replica copies them. Only a
/// purge merges the entries of tombstones and of whole titles.
pub(crate) fn check(node: &Node, interruptions: u64) -> Result<(), Violation> {
    check_counts(node, 1 + interruptions, |key| {
        ![EntryKind::Register(TOMBSTONE), EntryKind::WholeTitle].contains(&key.kind)
    })
}

/// Checks after a purge with enough memory that an origin has one entry for each title or register.
pub(crate) fn check_merged(node: &Node) -> Result<(), Violation> {
    check_counts(node, 1, |key| key.register().is_none_or(|key| node.disk.image().register(&key).is_some()))
}

fn check_counts(
    node: &Node,
    count_max: u64,
    is_checked: impl Fn(&EntryKey) -> bool,
) -> Result<(), Violation> {
    let image = node.disk.image();
    let mut counts = BTreeMap::<_, u64>::new();
    for (origin, _, key) in image.store().entries() {
        if is_checked(key) {
            *counts.entry((origin, key)).or_default() += 1;
        }
    }
    let Some(((origin, key), count)) = counts.into_iter().find(|&(_, count)| count > count_max) else {
        return Ok(());
    };
    let key = model::describe_entry(key);
    let details =
        format!("n{} has {count} entries of {origin:?} for {key}, more than {count_max}", node.index);
    Err(Violation::new("index_size", details))
}

/// Checks after a purge that no entry names a title that is gone, or a register that a title has pruned.
pub(crate) fn check_purged(node: &Node) -> Result<(), Violation> {
    let image = node.disk.image();
    for (origin, version, key) in image.store().entries() {
        let registers = image.store().title(&key.title).expect("memory can be read");
        let is_tombstone = key.kind == EntryKind::Register(TOMBSTONE);
        let has_title = registers.iter().any(|(slot, _)| *slot != TOMBSTONE || is_tombstone);
        let is_pruned = !is_tombstone && key.register().is_some_and(|key| image.register(&key).is_none());
        let is_needed = has_title && !is_pruned;
        // The tombstone of a profile may still arrive, unless it is too old.
        let horizon = image.horizon();
        let may_arrive =
            key.title.is_profile_entry() && (horizon == WallTime::default() || version.wall() >= horizon);
        if !is_needed && !may_arrive {
            let key = model::describe_entry(key);
            let details =
                format!("after a purge, n{} still has {origin:?}:{version:?} for {key}", node.index);
            return Err(Violation::new("index_size", details));
        }
    }
    Ok(())
}

//! Answers entries of the change index for a feed.
//!
//! ```text
//! register of the entry's key                      answer
//! stored                                           that register, of any origin
//! stored, and a later entry has the same origin    none: the later entry answers both
//! pruned, or deleted by a tombstone                the profile's tombstone, then the title
//! ```
//!
//! The title comes last. The receiver logs the version with each item and keeps the last key, from
//! which it can produce the whole answer again.

use super::sent_titles::SentTitles;
use crate::{
    crdt::{Dot, Key, Version},
    replica::{Item, core::Core},
    store::StoreError,
};

/// Answers an entry of a span that ends at `up_to` with the current registers.
///
/// Returns `None` if a later entry of the same origin and key in the same span answers both.
pub(super) fn read_entry(
    core: &Core,
    sent: &mut SentTitles,
    entry: Dot,
    key: Key,
    up_to: Version,
) -> Result<Option<Vec<Item>>, StoreError> {
    let Some(register) = core.store.reader().register(&key)? else {
        return read_pruned(core, sent, entry, key).map(Some);
    };
    let Dot { origin, version } = register.dot;
    // Beyond `up_to`, the later entry is in another span. Skipping this one would then leave a hole.
    if origin == entry.origin && entry.version < version && version <= up_to {
        return Ok(None);
    }
    let registers = vec![(key.slot, register)];
    Ok(Some(vec![Item { version: entry.version, key, registers }]))
}

/// Answers an entry whose register was pruned or deleted.
///
/// Only registers that the title kept can have pruned it. Only the tombstone of its title, which the
/// title keeps too, or of its profile can have deleted it.
fn read_pruned(core: &Core, sent: &mut SentTitles, entry: Dot, key: Key) -> Result<Vec<Item>, StoreError> {
    let version = entry.version;
    if !sent.insert(&key.title, entry, core.vector()) {
        return Ok(vec![Item { version, key, registers: Vec::new() }]);
    }
    let mut items = Vec::new();
    let tombstone_key = key.title.profile.profile_entry().key(core.options.retain_rule.tombstone);
    if let Some(tombstone) = core.store.reader().register(&tombstone_key)? {
        let registers = vec![(tombstone_key.slot, tombstone)];
        items.push(Item { version, key: tombstone_key, registers });
    }
    let registers = core.store.reader().title(&key.title)?;
    items.push(Item { version, key, registers });
    Ok(items)
}

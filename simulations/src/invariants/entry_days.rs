//! At rest, no index entry's day is after its title's latest stamp, or after the tombstone that deleted the title.
//!
//! A purge would skip such an entry, and so leave the id of an erased title on the disk.

use playmark_core::crdt::{Day, Origin};

use super::{Violation, index_size::settled_entries};
use crate::{model, node::Node};

pub(crate) fn check(node: &Node, running_fork: Option<Origin>) -> Result<(), Violation> {
    let image = node.disk.image();
    for (origin, version, entry) in settled_entries(image.store(), running_fork) {
        let title = &entry.key.title;
        let latest = image.title(title).iter().map(|(_, register)| register.stamp).max();
        let bound = latest.or(image.deletion_bounds(title).profile_tombstone);
        if entry.day > bound.map(|stamp| Day::of(stamp.time)) {
            let key = model::describe_entry(&entry.key);
            let details = format!(
                "n{} has {origin:?}:{version:?} for {key} with {:?}, which is after {bound:?}",
                node.index, entry.day
            );
            return Err(Violation::new("entry_days", details));
        }
    }
    Ok(())
}

//! A title holds no deleted registers, and no more registers of a kind than the limit.
//!
//! Pruned and deleted registers never come back.

use super::{CommitContext, Violation};
use crate::model;

pub(super) fn check(context: &CommitContext<'_>) -> Result<(), Violation> {
    let mut last = None;
    for change in &context.commit.changes {
        let title = &change.key.title;
        if last.replace(title) == Some(title) {
            continue;
        }
        let stamps: Vec<_> =
            context.image.title(title).iter().map(|(slot, register)| (*slot, register.stamp)).collect();
        let bounds = context.image.deletion_bounds(title);
        for &(slot, stamp) in &stamps {
            // The scrub removes expired registers gradually.
            if !model::is_expired(bounds.horizon, slot, stamp)
                && model::must_remove(&stamps, bounds, &title.key(slot), stamp)
            {
                let key = model::describe_key(&title.key(slot));
                return Err(Violation::new("pruned", format!("{stamp:?} is at {key}, but must be removed")));
            }
        }
    }
    Ok(())
}

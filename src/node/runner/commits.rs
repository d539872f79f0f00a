//! Divides the writes of a request into commits, so that a long request delays no heartbeat.

use std::slice;

use playmark_core::playback::Write;

use super::inbox::COMMIT_WRITES_MAX;

/// The writes of one request, in their order.
#[derive(Debug)]
pub(crate) enum Commits {
    /// A short request, or a promotion that must not be divided. It shares the driver's next turn with all others.
    One(Vec<Write>),
    /// A long request, which takes turns with the other long ones.
    Several(Vec<Vec<Write>>),
}

impl Commits {
    /// Makes one commit, unless there are more than [`COMMIT_WRITES_MAX`] writes.
    pub(crate) fn new(writes: Vec<Write>) -> Self {
        if writes.len() <= COMMIT_WRITES_MAX {
            Self::One(writes)
        } else {
            Self::of_titles(&writes, COMMIT_WRITES_MAX)
        }
    }

    /// Makes commits of about `writes_max`, and keeps neighbours of the same title together.
    pub(crate) fn of_titles(writes: &[Write], writes_max: usize) -> Self {
        let titles = writes.chunk_by(|one, other| one.key.title == other.key.title);
        Self::of_groups(titles.map(<[Write]>::to_vec), writes_max)
    }

    /// Makes commits of about `writes_max`. No group is split.
    pub(crate) fn of_groups(groups: impl Iterator<Item = Vec<Write>>, writes_max: usize) -> Self {
        let mut batches: Vec<Vec<Write>> = Vec::new();
        for group in groups {
            match batches.last_mut() {
                Some(batch) if fits(batch, &group, writes_max) => batch.extend(group),
                Some(_) | None => batches.push(group),
            }
        }
        Self::Several(batches)
    }

    /// The writes of all commits.
    pub(crate) fn writes(&self) -> impl Iterator<Item = &Write> {
        self.batches().iter().flatten()
    }

    fn batches(&self) -> &[Vec<Write>] {
        match self {
            Self::One(writes) => slice::from_ref(writes),
            Self::Several(batches) => batches,
        }
    }
}

/// Whether a commit may take the next group. A full one still takes writes to its keys, which the driver coalesces.
fn fits(batch: &[Write], group: &[Write], writes_max: usize) -> bool {
    let is_coalesced = |write: &Write| batch.iter().rev().any(|earlier| earlier.key == write.key);
    batch.len() < writes_max || group.iter().all(is_coalesced)
}

#[cfg(test)]
mod tests {
    use playmark_core::{
        crdt::{Stamp, TitleId},
        playback::{SessionId, slot},
    };

    use super::*;

    #[test]
    fn items_of_a_title_share_a_commit_only_while_they_coalesce() {
        let title = TitleId::parse("ada", "film").unwrap();
        let item = |number| {
            let session = SessionId::from_random(number);
            let slots = [slot::state(session), slot::completed(session), slot::session(session)];
            slots
                .map(|slot| Write { key: title.key(slot), stamp: Stamp::default(), value: [].into() })
                .to_vec()
        };
        let sizes = |commits: Commits| commits.batches().iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(sizes(Commits::of_groups((0..30).map(|_| item(0)), 32)), [90]);
        assert_eq!(sizes(Commits::of_groups((0..30).map(item), 32)), [33, 33, 24], "no item is split");
    }
}

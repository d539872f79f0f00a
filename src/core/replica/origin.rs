//! Selects the origin of a replica when it starts.
//!
//! Each origin is an entry in the version vector of every replica, for ever. So a replica keeps its
//! origin if its store still has everything that it wrote:
//!
//! - after a restart on a running machine, because the operating system has all committed writes
//! - after a clean shutdown, because everything was synced
//!
//! In any other case, the replica may have lost writes that peers hold. It must not use their
//! versions again, so it starts a new origin.
//!
//! A data directory that was copied or rolled back looks like one of the first two. So before the
//! replica writes under a continued origin, [`ForkDetector`] compares it with what all members hold.
//!
//! [`ForkDetector`]: super::safety::ForkDetector
//!
//! # Rejected alternatives
//!
//! - One vector entry per node, with a start counter: a peer may hold writes that the node has lost,
//!   and finding the last common version takes a second protocol.
//! - Removing a finished origin once all nodes agree on its version: a node that was away for months
//!   would still request it.
//! - Recognising a copy by a file's inode or change time: a volume snapshot preserves both.

use super::options::ReplicaOptions;
use crate::{
    crdt::Origin,
    store::{Batch, CommitMode, Store, StoreError},
};

/// Metadata key: the origin, then the boot ID of the machine on which its writes may be unsynced.
const ORIGIN_KEY: &str = "origin";

/// Returns the origin under which a replica writes, and saves it. Also syncs the store.
///
/// Continues the saved origin if none of its writes can have been lost, and otherwise uses the new
/// one from `options`.
pub(super) fn select_origin(options: &ReplicaOptions, store: &mut impl Store) -> Result<Origin, StoreError> {
    let saved = store.reader().metadata(ORIGIN_KEY)?.unwrap_or_default();
    let origin = continued_origin(&saved, options.boot_id).unwrap_or(options.origin);
    let (key, value) = running_origin(&ReplicaOptions { origin, ..options.clone() });
    // Synced, because a power cut must not bring back the record of a clean shutdown.
    let batch = Batch { metadata: [(key.into(), value)].into(), ..Batch::default() };
    store.commit(&batch, CommitMode::Synced)?;
    Ok(origin)
}

/// The metadata while a replica runs: some of its writes may be unsynced.
pub(super) fn running_origin(options: &ReplicaOptions) -> (&'static str, Vec<u8>) {
    let mut value = Vec::new();
    if let Some(boot_id) = options.boot_id {
        value.extend(options.origin.as_bytes());
        value.extend(boot_id.to_be_bytes());
    }
    (ORIGIN_KEY, value)
}

/// The saved origin, if no write can be lost.
fn continued_origin(saved: &[u8], boot_id: Option<u128>) -> Option<Origin> {
    let (origin, saved_boot_id) = saved.split_first_chunk::<16>()?;
    let is_complete = saved_boot_id.is_empty() || boot_id.is_some_and(|id| id.to_be_bytes() == saved_boot_id);
    is_complete.then(|| Origin::from_bytes(*origin))
}

/// The metadata that records a clean shutdown. Commit it last, and synced.
pub(super) fn clean_shutdown(origin: Origin) -> (&'static str, Vec<u8>) {
    (ORIGIN_KEY, origin.as_bytes().to_vec())
}

/// Forgets the origin of a copied store, because the original may still write under it.
pub fn forget_origin(batch: &mut Batch) {
    batch.metadata.insert(ORIGIN_KEY.into(), Vec::new());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_continues_only_if_no_write_can_be_lost() {
        let origin = Origin::from_random(7);
        let this_boot = 1_u128;
        let earlier_boot = 2;
        let running = [*origin.as_bytes(), this_boot.to_be_bytes()].concat();
        assert_eq!(continued_origin(&running, Some(this_boot)), Some(origin));
        assert_eq!(continued_origin(&running, Some(earlier_boot)), None, "the machine was down");
        assert_eq!(continued_origin(&running, None), None, "the machine may have been down");
        let (_, closed) = clean_shutdown(origin);
        assert_eq!(continued_origin(&closed, Some(earlier_boot)), Some(origin));
        assert_eq!(continued_origin(&[], Some(this_boot)), None);
    }
}

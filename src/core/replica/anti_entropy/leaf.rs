//! Compares a leaf register by register.

use std::collections::BTreeMap;

use crate::{crdt::Key, replica::wire::Leaf};

/// Size of a register's stamp and checksum.
const ITEM_BYTES: usize = 64;

/// Keys that differ: those in which this replica is ahead, and those in which its peer is.
#[derive(Debug, Default)]
pub(super) struct Differences {
    pub(super) ahead: Vec<Key>,
    pub(super) behind: Vec<Key>,
}

impl Leaf {
    /// A leaf without registers yet, from the key after `after`.
    pub(super) fn new(shard: u16, leaf: u8, after: Option<Key>) -> Self {
        Self { shard, leaf, after, up_to: None, items: Vec::new() }
    }

    /// Returns an empty leaf with the same key range.
    pub(super) fn range(&self) -> Self {
        Self { up_to: self.up_to.clone(), ..Self::new(self.shard, self.leaf, self.after.clone()) }
    }

    /// Approximate size of a register in a message.
    pub(super) fn item_bytes(key: &Key) -> usize {
        key.title.profile.as_str().len() + key.title.content.as_str().len() + ITEM_BYTES
    }

    /// Whether the range of the leaf contains a key.
    pub(super) fn contains(&self, key: &Key) -> bool {
        self.after.as_ref().is_none_or(|after| after < key)
            && self.up_to.as_ref().is_none_or(|up_to| key <= up_to)
    }

    /// Compares this replica's registers with those of a peer, if both ranges contain them.
    pub(super) fn compare(&self, remote: &Self, differences: &mut Differences) {
        let mut remote_items = BTreeMap::new();
        for (key, stamp, checksum) in &remote.items {
            if self.contains(key) && remote.contains(key) {
                remote_items.insert(key, (stamp, checksum));
            }
        }
        for (key, stamp, checksum) in &self.items {
            if !self.contains(key) || !remote.contains(key) {
                continue;
            }
            match remote_items.remove(key) {
                Some((_, remote)) if remote == checksum => {}
                Some((remote, _)) if remote > stamp => differences.behind.push(key.clone()),
                // Values decide between equal stamps, and were not sent. Both sides reissue, and
                // merge.
                Some((remote, _)) if remote == stamp => {
                    differences.ahead.push(key.clone());
                    differences.behind.push(key.clone());
                }
                Some(_) | None => differences.ahead.push(key.clone()),
            }
        }
        differences.behind.extend(remote_items.into_keys().cloned());
    }
}

//! Digests of a replica's registers, updated with every commit.
//!
//! A digest is the sum of a hash of each register. A commit subtracts the old hash and adds the new
//! one, in any order. Two replicas with equal digests hold the same registers, with an error
//! probability of 2^-64. The hash is made from the register's checksum, which depends on its key,
//! stamp and value.
//!
//! There is a digest for each [shard](crate::crdt::SHARDS) and for each of its 64 *leaves*: 8 MiB
//! if every shard has registers. So a comparison reads only the leaves that differ.

use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    crdt::{Key, Register, SHARDS, VersionVector},
    replica::wire::{SetDigest, ShardSet},
};

/// Number of leaves in a shard.
pub(super) const LEAVES_PER_SHARD: u8 = 64;

/// Number of shards in a group, the step between the total and single shards.
pub(super) const SHARDS_PER_GROUP: u16 = 64;

/// The leaf of its shard that contains a key.
pub(super) fn leaf_index(key: &Key) -> usize {
    let Key { title, slot } = key;
    let mut bytes = SmallVec::<u8, 128>::new();
    for part in [
        title.profile.as_str().as_bytes(),
        &[0],
        title.content.as_str().as_bytes(),
        &[0, slot.kind],
        &slot.id,
    ] {
        bytes.extend_from_slice_copy(part);
    }
    usize::try_from(xxh3_64(&bytes) % u64::from(LEAVES_PER_SHARD)).expect("a remainder is small")
}

/// The digests of a shard's leaves. A shard without registers takes no memory.
#[derive(Clone, Debug, Default)]
pub(super) struct LeafDigests(Vec<SetDigest>);

impl LeafDigests {
    /// Updates the sum for a register that was added, replaced or removed.
    pub(super) fn update(&mut self, key: &Key, before: Option<&Register>, after: Option<&Register>) {
        self.0.resize(usize::from(LEAVES_PER_SHARD), SetDigest::default());
        self.0[leaf_index(key)].replace(before, after);
    }

    /// The digests of all leaves, including empty ones.
    pub(super) fn all(&self) -> Vec<SetDigest> {
        if self.0.is_empty() {
            vec![SetDigest::default(); usize::from(LEAVES_PER_SHARD)]
        } else {
            self.0.clone()
        }
    }

    fn total(&self) -> SetDigest {
        self.0.iter().copied().sum()
    }
}

impl PartialEq for LeafDigests {
    fn eq(&self, other: &Self) -> bool {
        if self.0.len() == other.0.len() { self.0 == other.0 } else { self.all() == other.all() }
    }
}

impl Eq for LeafDigests {}

/// Hash of a version vector.
pub(super) fn hash_vector(vector: &VersionVector) -> u64 {
    let mut bytes = Vec::with_capacity(vector.len() * 24);
    for (origin, version) in vector {
        bytes.extend(origin.as_bytes());
        bytes.extend(version.as_u64().to_be_bytes());
    }
    xxh3_64(&bytes)
}

/// The digests of all shards and of their leaves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DigestTree {
    // Invariant: the root of a shard is the total of its leaves.
    shard_digests: ShardDigests,
    leaves: Vec<LeafDigests>,
}

impl Default for DigestTree {
    fn default() -> Self {
        Self {
            shard_digests: ShardDigests::default(),
            leaves: vec![LeafDigests::default(); usize::from(SHARDS)],
        }
    }
}

impl DigestTree {
    pub(super) fn shard_digests(&self) -> &ShardDigests {
        &self.shard_digests
    }

    pub(super) fn leaves(&self, shard: u16) -> &LeafDigests {
        &self.leaves[usize::from(shard)]
    }

    pub(super) fn set(&mut self, shard: u16, leaves: LeafDigests) {
        self.shard_digests.0[usize::from(shard)] = leaves.total();
        self.leaves[usize::from(shard)] = leaves;
    }

    /// Updates the digests for a register that was added, replaced or removed.
    pub(super) fn update(&mut self, key: &Key, before: Option<&Register>, after: Option<&Register>) {
        let shard = usize::from(key.title.profile.shard());
        self.shard_digests.0[shard].replace(before, after);
        self.leaves[shard].update(key, before, after);
        debug_assert_eq!(self.shard_digests.0[shard], self.leaves[shard].total());
    }
}

/// A sum for each shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShardDigests(Vec<SetDigest>);

impl Default for ShardDigests {
    fn default() -> Self {
        Self(vec![SetDigest::default(); usize::from(SHARDS)])
    }
}

impl ShardDigests {
    pub(super) fn shard(&self, shard: u16) -> SetDigest {
        self.0[usize::from(shard)]
    }

    /// The sum of all shards that are not left out.
    pub(super) fn total(&self, excluded: &ShardSet) -> SetDigest {
        (0..SHARDS).filter(|&shard| !excluded.contains(shard)).map(|shard| self.shard(shard)).sum()
    }

    /// The sum of each group's shards, without the excluded ones.
    pub(super) fn groups(&self, excluded: &ShardSet) -> Vec<SetDigest> {
        (0..SHARDS / SHARDS_PER_GROUP).map(|group| self.group(group, excluded).into_iter().sum()).collect()
    }

    /// The sum of each shard in a group, empty for those left out.
    pub(super) fn group(&self, group: u16, excluded: &ShardSet) -> Vec<SetDigest> {
        let shards = group * SHARDS_PER_GROUP..(group + 1) * SHARDS_PER_GROUP;
        shards
            .map(|shard| if excluded.contains(shard) { SetDigest::default() } else { self.shard(shard) })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crdt::{Dot, Slot, Stamp, TitleId, WallTime};

    fn register(profile: &str, ms: u64) -> (Key, Register) {
        let key = TitleId::parse(profile, "film").unwrap().key(Slot::FIRST);
        let stamp = Stamp { time: WallTime::from_ms(ms), counter: 0, writer: [1; 16] };
        let register = Register::new(&key, stamp, Dot::default(), b"here".as_slice().into());
        (key, register)
    }

    #[test]
    fn digest_does_not_depend_on_the_order_of_changes() {
        let (key, one) = register("ann", 1);
        let (_, two) = register("ann", 2);
        let (other_key, other) = register("bob", 1);
        let mut ours = DigestTree::default();
        let mut theirs = DigestTree::default();
        ours.update(&key, None, Some(&one));
        ours.update(&key, Some(&one), Some(&two));
        ours.update(&other_key, None, Some(&other));
        theirs.update(&other_key, None, Some(&other));
        theirs.update(&key, None, Some(&two));
        assert_eq!(ours, theirs);
        assert_eq!(ours.shard_digests().total(&ShardSet::default()).count(), 2);
        ours.update(&key, Some(&two), Some(&one));
        assert_ne!(ours, theirs, "another stamp is another register");
        ours.update(&key, Some(&one), None);
        ours.update(&other_key, Some(&other), None);
        assert_eq!(ours, DigestTree::default());
    }

    #[test]
    fn totals_match_groups_and_leaves_without_excluded_shards() {
        let registers: Vec<_> = (0..500).map(|number| register(&format!("viewer {number}"), 1)).collect();
        let mut digests = DigestTree::default();
        for (key, register) in &registers {
            digests.update(key, None, Some(register));
        }
        let shard_digests = digests.shard_digests();
        let mut excluded = ShardSet::default();
        for shard in [None, Some(registers[0].0.title.profile.shard()), Some(0), Some(SHARDS - 1)] {
            if let Some(shard) = shard {
                excluded.insert(shard);
            }
            assert_eq!(shard_digests.total(&excluded), digest_without(&registers, &excluded));
            assert_eq!(
                shard_digests.groups(&excluded).into_iter().sum::<SetDigest>(),
                digest_without(&registers, &excluded)
            );
            assert!(shard.is_none_or(|shard| excluded.contains(shard)));
        }
        for (shard, leaves) in (0..).zip(&digests.leaves) {
            assert_eq!(leaves.total(), shard_digests.shard(shard));
        }
    }

    fn digest_without(registers: &[(Key, Register)], excluded: &ShardSet) -> SetDigest {
        let included = registers.iter().filter(|(key, _)| !excluded.contains(key.title.profile.shard()));
        included.map(|(_, register)| SetDigest::from_register(register)).sum::<SetDigest>()
    }
}

//! Messages of anti-entropy.

use std::{
    fmt,
    ops::{AddAssign, SubAssign},
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::crdt::{Key, Register, SHARDS, Stamp, VersionVector};

/// A step of a comparison.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Comparison {
    /// Number of the comparison, assigned by the replica that started it.
    #[serde(rename = "1")]
    pub round: u64,
    /// Whether the sender started the comparison.
    #[serde(rename = "2")]
    pub is_initiator: bool,
    /// The step.
    #[serde(rename = "3")]
    pub step: Step,
}

/// A step of a comparison, with the sender's data. `docs/design/replication.md` shows their order.
/// Either side ends it with `Skipped` if the data was written since the start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Step {
    /// Starts a comparison.
    #[serde(rename = "1")]
    Begin {
        /// Hash of the version vector.
        #[serde(rename = "1")]
        hash: u64,
        /// Sum of all registers, unless there are uncovered writes or the first scrub is not complete.
        #[serde(rename = "2")]
        total: Option<SetDigest>,
        /// The version vector, if it probably differs from the receiver's.
        #[serde(rename = "3")]
        vector: Option<VersionVector>,
    },
    /// Nothing differs.
    #[serde(rename = "2")]
    Equal,
    /// Requests `Begin` with the version vector.
    #[serde(rename = "3")]
    RequestVector,
    /// Excludes shards.
    #[serde(rename = "4")]
    InFlight {
        /// The version vector.
        #[serde(rename = "1")]
        vector: VersionVector,
        /// Shards with writes that the receiver's vector does not cover, or without a digest yet.
        #[serde(rename = "2")]
        shards: ShardSet,
    },
    /// The sum of the other shards.
    #[serde(rename = "5")]
    Total {
        /// Shards with writes that the receiver's vector does not cover, or without a digest yet.
        #[serde(rename = "1")]
        shards: ShardSet,
        /// Sum of the shards that neither side excludes.
        #[serde(rename = "2")]
        total: SetDigest,
    },
    /// The totals differ: a sum for each group of shards.
    #[serde(rename = "6")]
    Groups(Vec<SetDigest>),
    /// The groups that differ, with a sum for each of their shards.
    #[serde(rename = "7")]
    Shards(Vec<(u16, Vec<SetDigest>)>),
    /// The shards that differ, with a sum for each of their leaves.
    #[serde(rename = "8")]
    Leaves(Vec<(u16, Vec<SetDigest>)>),
    /// The leaves that differ, with all their registers.
    #[serde(rename = "9")]
    Items(Vec<Leaf>),
    /// Keys in which the receiver is ahead.
    #[serde(rename = "10")]
    Request(Vec<Key>),
    /// The data was written since the start, or cannot be compared now.
    #[serde(rename = "11")]
    Skipped,
}

/// The registers of a replica in a leaf, or in a range of it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leaf {
    /// The shard of the leaf.
    #[serde(rename = "1")]
    pub shard: u16,
    /// Index of the leaf in its shard.
    #[serde(rename = "2")]
    pub leaf: u8,
    /// The range starts after this key, or at the first one.
    #[serde(rename = "3")]
    pub after: Option<Key>,
    /// The range ends with this key, or with the last one.
    #[serde(rename = "4")]
    pub up_to: Option<Key>,
    /// Key, stamp and checksum of each register.
    #[serde(rename = "5")]
    pub items: Vec<(Key, Stamp, u64)>,
}

/// Number of registers, and the sum of their hashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SetDigest(u64, u128);

impl SetDigest {
    /// The sum of one register.
    pub(in crate::replica) fn from_register(register: &Register) -> Self {
        Self(1, xxh3_128(&register.checksum.to_be_bytes()))
    }

    /// The sum of several registers, in any order.
    pub fn from_registers<'a>(registers: impl IntoIterator<Item = &'a Register>) -> Self {
        registers.into_iter().map(Self::from_register).sum()
    }

    /// Updates the sum for a register that was added, replaced or removed.
    pub(in crate::replica) fn replace(&mut self, before: Option<&Register>, after: Option<&Register>) {
        *self -= before.map_or_default(Self::from_register);
        *self += after.map_or_default(Self::from_register);
    }

    /// Number of registers.
    pub fn count(self) -> u64 {
        self.0
    }
}

/// The sum of the hashes, as 32 hexadecimal digits.
impl fmt::Display for SetDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.1)
    }
}

impl AddAssign for SetDigest {
    fn add_assign(&mut self, other: Self) {
        self.0 = self.0.wrapping_add(other.0);
        self.1 = self.1.wrapping_add(other.1);
    }
}

impl SubAssign for SetDigest {
    fn sub_assign(&mut self, other: Self) {
        self.0 = self.0.wrapping_sub(other.0);
        self.1 = self.1.wrapping_sub(other.1);
    }
}

impl std::iter::Sum for SetDigest {
    fn sum<I: Iterator<Item = Self>>(digests: I) -> Self {
        let mut all = Self::default();
        digests.for_each(|sum| all += sum);
        all
    }
}

/// A set of shards, as a bitmap.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "serde_bytes::ByteBuf", into = "serde_bytes::ByteBuf")]
pub struct ShardSet(Vec<u8>);

const BITMAP_BYTES: usize = SHARDS as usize / 8;

impl Default for ShardSet {
    fn default() -> Self {
        Self(vec![0; BITMAP_BYTES])
    }
}

impl ShardSet {
    pub(in crate::replica) fn insert(&mut self, shard: u16) {
        self.0[usize::from(shard / 8)] |= 1 << (shard % 8);
    }

    pub(in crate::replica) fn contains(&self, shard: u16) -> bool {
        self.0[usize::from(shard / 8)] & (1 << (shard % 8)) != 0
    }

    /// Adds the shards of `other`.
    pub(in crate::replica) fn merge(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(ours, theirs)| *ours |= theirs);
    }
}

impl TryFrom<serde_bytes::ByteBuf> for ShardSet {
    type Error = String;

    fn try_from(bytes: serde_bytes::ByteBuf) -> Result<Self, String> {
        let bytes = bytes.into_vec();
        if bytes.len() == BITMAP_BYTES {
            Ok(Self(bytes))
        } else {
            Err(format!("invalid shard set length: {} bytes", bytes.len()))
        }
    }
}

impl From<ShardSet> for serde_bytes::ByteBuf {
    fn from(shards: ShardSet) -> Self {
        Self::from(shards.0)
    }
}

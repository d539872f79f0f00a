//! Ranges of shards.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::crdt::{ProfileId, SHARDS};

/// Consecutive shards, at least one. Its text is `0-2047`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ShardRange {
    // Invariant: first <= last < SHARDS.
    first: u16,
    last: u16,
}

impl ShardRange {
    /// All shards.
    pub const ALL: Self = Self { first: 0, last: SHARDS - 1 };

    /// Creates the range from `first` to `last`, both included. `None` if it is empty or beyond the last shard.
    pub const fn new(first: u16, last: u16) -> Option<Self> {
        if first <= last && last < SHARDS { Some(Self { first, last }) } else { None }
    }

    /// The lowest shard.
    pub const fn first(self) -> u16 {
        self.first
    }

    /// The highest shard.
    pub const fn last(self) -> u16 {
        self.last
    }

    /// Whether the range contains `shard`.
    pub const fn contains(self, shard: u16) -> bool {
        self.first <= shard && shard <= self.last
    }

    /// Whether a cell with these shards stores a profile.
    pub fn has_profile(self, profile: &ProfileId) -> bool {
        // Most services have one cell, and need no hash.
        self == Self::ALL || self.contains(profile.shard())
    }

    /// Whether both ranges have a shard in common.
    pub const fn overlaps(self, other: Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }
}

impl FromStr for ShardRange {
    type Err = InvalidShards;

    fn from_str(text: &str) -> Result<Self, InvalidShards> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        if let Ok(first) = first.trim().parse()
            && let Ok(last) = last.trim().parse()
            && let Some(range) = Self::new(first, last)
        {
            return Ok(range);
        }
        Err(InvalidShards(text.to_owned()))
    }
}

impl TryFrom<String> for ShardRange {
    type Error = InvalidShards;

    fn try_from(text: String) -> Result<Self, InvalidShards> {
        text.parse()
    }
}

impl From<ShardRange> for String {
    fn from(range: ShardRange) -> Self {
        range.to_string()
    }
}

impl fmt::Display for ShardRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

/// The text is not a valid shard range.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("\"{0}\" must be a shard range between 0 and 4095, such as \"0-2047\"")]
pub struct InvalidShards(String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_profile_have_one_shard() {
        let composed = ProfileId::parse_normalized("zo\u{eb}").unwrap();
        let decomposed = ProfileId::parse_normalized("zoe\u{308}").unwrap();
        assert_eq!(composed.shard(), decomposed.shard());
    }

    /// The shard function must never change: existing cells have placed their profiles by it.
    #[test]
    fn shard_of_a_profile_never_changes() {
        assert_eq!(ProfileId::parse("ada").unwrap().shard(), 47);
    }

    #[test]
    fn parses_ranges_and_single_shards() {
        assert_eq!("0-4095".parse(), Ok(ShardRange::ALL));
        assert_eq!("7".parse().ok(), ShardRange::new(7, 7));
        for text in ["", "0-4096", "9-8", "-1", "0-", "a-b", "0-1-2"] {
            assert!(text.parse::<ShardRange>().is_err(), "{text}");
        }
    }
}

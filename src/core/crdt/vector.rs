//! Version vectors: which writes of each origin a replica holds.

use std::collections::{BTreeMap, btree_map};

use serde::{Deserialize, Deserializer, Serialize};

use crate::crdt::{Dot, Origin, Version};

/// Maps each origin to the version up to which a replica holds all its writes.
///
/// An overwritten write counts as held if its successor is stored. Vectors do not order writes.
/// Versions come from hybrid logical clocks, so a vector also shows in milliseconds how far a replica lags.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct VersionVector {
    // Invariant: contains no `Version::ZERO`, because zero means the same as absent.
    #[serde(deserialize_with = "deserialize_without_zeros")]
    versions: BTreeMap<Origin, Version>,
}

/// A half-open range `(after, up_to]` of one origin's writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Span {
    /// The origin of the writes.
    pub origin: Origin,
    /// The last version before the range.
    pub after: Version,
    /// The last version in the range.
    pub up_to: Version,
}

impl VersionVector {
    /// The version up to which all writes of `origin` are held, or zero if none are.
    pub fn get(&self, origin: Origin) -> Version {
        self.versions.get(&origin).copied().unwrap_or_default()
    }

    /// Returns whether the write, or a later one that replaced it, is held.
    pub fn covers(&self, dot: Dot) -> bool {
        dot.version <= self.get(dot.origin)
    }

    /// Returns whether this vector covers everything that `other` covers.
    pub fn covers_all(&self, other: &Self) -> bool {
        other.versions.iter().all(|(&origin, &version)| version <= self.get(origin))
    }

    /// Raises the version of `origin` to `version`. Never lowers it.
    pub fn advance(&mut self, origin: Origin, version: Version) {
        if version > Version::ZERO {
            let current = self.versions.entry(origin).or_default();
            *current = version.max(*current);
        }
        debug_assert_ne!(self.versions.get(&origin), Some(&Version::ZERO));
    }

    /// Merges another vector: the greater version of each origin.
    ///
    /// Only valid if this replica holds the data of both vectors. Receiving a vector is not enough.
    pub fn merge(&mut self, other: &Self) {
        for (&origin, &version) in &other.versions {
            self.advance(origin, version);
        }
    }

    /// The ranges that this vector covers and `other` does not.
    pub fn missing_in(&self, other: &Self) -> Vec<Span> {
        let newer = self.versions.iter().filter(|&(&origin, &version)| version > other.get(origin));
        newer.map(|(&origin, &up_to)| Span { origin, after: other.get(origin), up_to }).collect()
    }

    /// The entries of this vector that `other` does not cover.
    #[must_use]
    pub fn ahead_of(&self, other: &Self) -> Self {
        self.missing_in(other).into_iter().map(|span| (span.origin, span.up_to)).collect()
    }

    /// The vector of the writes that both cover.
    #[must_use]
    pub fn common_with(&self, other: &Self) -> Self {
        let mut common = Self::default();
        for (&origin, &version) in self {
            common.advance(origin, version.min(other.get(origin)));
        }
        common
    }

    /// Iterates over origins and their versions, ordered by origin.
    pub fn iter(&self) -> btree_map::Iter<'_, Origin, Version> {
        self.versions.iter()
    }

    /// Number of origins.
    pub fn len(&self) -> usize {
        self.versions.len()
    }

    /// Returns whether the vector covers nothing.
    pub fn is_empty(&self) -> bool {
        self.versions.is_empty()
    }
}

impl<'a> IntoIterator for &'a VersionVector {
    type Item = (&'a Origin, &'a Version);
    type IntoIter = btree_map::Iter<'a, Origin, Version>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl FromIterator<(Origin, Version)> for VersionVector {
    fn from_iter<I: IntoIterator<Item = (Origin, Version)>>(entries: I) -> Self {
        let mut vector = Self::default();
        for (origin, version) in entries {
            vector.advance(origin, version);
        }
        vector
    }
}

/// Vectors also come from clients and peers, which may send zeros.
fn deserialize_without_zeros<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Origin, Version>, D::Error> {
    let mut versions = BTreeMap::deserialize(deserializer)?;
    versions.retain(|_, version| *version != Version::ZERO);
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crdt::{decode, encode};

    #[test]
    fn zero_from_the_wire_means_absent() {
        let [absent, held] = [1, 2].map(Origin::from_random);
        let sent = BTreeMap::from([(absent, Version::ZERO), (held, Version::from_u64(7))]);
        let expected = VersionVector::from_iter([(held, Version::from_u64(7))]);
        assert_eq!(decode(1, &encode(1, &sent)), Ok(expected));
    }
}

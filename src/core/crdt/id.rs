//! Identifiers of replicas, their logs and regions.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Identifies a replica. It is created with the data directory and stored there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ReplicaId(Uuid);

impl ReplicaId {
    /// Creates an id from 128 random bits, as a version 4 UUID (RFC 9562, 5.4).
    pub fn from_random(bits: u128) -> Self {
        Self(uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid())
    }

    /// The 16 bytes of the UUID.
    pub fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for ReplicaId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        Uuid::parse_str(text).map(Self).map_err(|_| IdError::InvalidReplicaId)
    }
}

/// Identifies a replica's log of writes by 128 random bits.
///
/// A replica that may have lost its latest writes starts a new log. No stored counter has to be
/// trusted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(from = "serde_bytes::ByteArray<16>", into = "serde_bytes::ByteArray<16>")]
pub struct Origin([u8; 16]);

impl Origin {
    /// Creates an origin from 128 random bits.
    pub const fn from_random(bits: u128) -> Self {
        Self(bits.to_be_bytes())
    }

    /// Creates an origin from its stored bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// The 16 bytes, as stored and sent.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// The least origin above this one. After the greatest comes the least.
    pub(crate) const fn wrapping_successor(self) -> Self {
        Self(u128::from_be_bytes(self.0).wrapping_add(1).to_be_bytes())
    }
}

impl From<serde_bytes::ByteArray<16>> for Origin {
    fn from(bytes: serde_bytes::ByteArray<16>) -> Self {
        Self(bytes.into_array())
    }
}

impl From<Origin> for serde_bytes::ByteArray<16> {
    fn from(origin: Origin) -> Self {
        Self::new(origin.0)
    }
}

impl fmt::Display for Origin {
    /// Encodes the digits directly: responses have an origin, and `write!` is 10× slower.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let digits = self.0.iter().flat_map(|&byte| [byte >> 4, byte & 0xf]);
        let mut text = [0; 32];
        for (character, digit) in text.iter_mut().zip(digits) {
            *character = DIGITS[usize::from(digit)];
        }
        f.write_str(str::from_utf8(&text).expect("digits are text"))
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u128::from_be_bytes(self.0) >> 96)
    }
}

impl FromStr for Origin {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(IdError::InvalidOrigin);
        }
        let bits = u128::from_str_radix(text, 16).map_err(|_| IdError::InvalidOrigin)?;
        Ok(Self(bits.to_be_bytes()))
    }
}

/// A region's name: 1 to 32 lower-case letters, digits and inner hyphens.
///
/// The region is one label of a certificate's name, so it follows the rule for DNS labels (RFC
/// 1123, 2.1).
///
/// ```
/// use playmark_core::crdt::Region;
///
/// assert!("eu-west-1".parse::<Region>().is_ok());
/// assert!("EU".parse::<Region>().is_err());
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Region(Box<str>);

impl Region {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Region {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let has_valid_characters =
            text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        let has_only_inner_hyphens = !text.starts_with('-') && !text.ends_with('-');
        if (1..=32).contains(&text.len()) && has_valid_characters && has_only_inner_hyphens {
            Ok(Self(text.into()))
        } else {
            Err(IdError::InvalidRegion)
        }
    }
}

impl TryFrom<String> for Region {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, IdError> {
        text.parse()
    }
}

impl From<Region> for String {
    fn from(region: Region) -> Self {
        region.0.into()
    }
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A text is not a valid identifier.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IdError {
    /// The replica id is not a UUID.
    #[error("a replica id must be a UUID, such as 0190b7f2-6c1d-4a4e-9d3b-1f2e3d4c5b6a")]
    InvalidReplicaId,
    /// The origin is not 32 hexadecimal digits.
    #[error("an origin must be 32 hexadecimal digits")]
    InvalidOrigin,
    /// The region name breaks the rule given for [`Region`].
    #[error("a region must be 1 to 32 lower-case letters, digits and inner hyphens")]
    InvalidRegion,
    /// The id is empty, too long, or contains control characters.
    #[error("{kind} must be 1 to {max} bytes with no control characters")]
    InvalidId {
        /// The kind of id.
        kind: &'static str,
        /// Maximum length in bytes.
        max: usize,
    },
}

//! Encoding for stored and transmitted values: MessagePack after a version byte.
//!
//! ```text
//! ┌─────────┬──────────────────────┐
//! │ version │ MessagePack          │
//! └─────────┴──────────────────────┘
//! ```

use rmp_serde::decode::Error;
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

/// Initial capacity. Nearly all values fit, so encoding allocates once.
const INITIAL_CAPACITY: usize = 192;

/// Encodes a value after a version byte.
pub fn encode<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    encode_with_capacity(version, value, INITIAL_CAPACITY)
}

/// Like [`encode`], but preallocates `capacity` bytes for a large value.
///
/// # Panics
/// If the value fails to serialize, which no type in this crate does: their map keys can be
/// encoded, and writing to a `Vec` cannot fail.
pub fn encode_with_capacity<T: Serialize>(version: u8, value: &T, capacity: usize) -> Vec<u8> {
    let mut bytes = new_buffer(version, capacity);
    rmp_serde::encode::write(&mut bytes, value).expect("a vector takes every byte it is given");
    bytes
}

/// Encodes a value as a map with field names, so that later builds can add fields.
///
/// [`decode`] reads both forms and skips unknown names.
///
/// # Panics
/// If the value fails to serialize, which no type in this crate does.
pub fn encode_named<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    let mut bytes = new_buffer(version, INITIAL_CAPACITY);
    rmp_serde::encode::write_named(&mut bytes, value).expect("a vector takes every byte it is given");
    bytes
}

fn new_buffer(version: u8, capacity: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(capacity);
    bytes.push(version);
    bytes
}

/// Decodes a value of a known format version.
///
/// Never panics. Allocates at most a small multiple of the input, because it does not trust encoded
/// lengths beyond the bytes that follow.
///
/// # Errors
/// Fails on an unknown version, invalid bytes and trailing bytes.
pub fn decode<T: DeserializeOwned>(version: u8, bytes: &[u8]) -> Result<T, DecodeError> {
    let (&found, body) = bytes.split_first().ok_or(DecodeError::Empty)?;
    if found != version {
        return Err(DecodeError::Version { found, expected: version });
    }
    decode_unversioned(body)
}

/// Decodes a value without a version.
///
/// # Errors
/// Fails on invalid bytes and trailing bytes.
pub fn decode_unversioned<T: DeserializeOwned>(body: &[u8]) -> Result<T, DecodeError> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(body);
    let value = T::deserialize(&mut reader).map_err(|error| DecodeError::from_body(error.to_string()))?;
    // The reader does not say how much is left. It finds no further value only at the end.
    match IgnoredAny::deserialize(&mut reader) {
        Err(Error::InvalidMarkerRead(_)) => Ok(value),
        Ok(_) | Err(_) => Err(DecodeError::TrailingBytes),
    }
}

/// Bytes cannot be decoded, because they are corrupt or have another format.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The input is empty.
    #[error("empty input")]
    Empty,
    /// This build does not know the format version.
    #[error("unknown format version {found}: this build reads version {expected}")]
    Version {
        /// The version in the input.
        found: u8,
        /// The expected version.
        expected: u8,
    },
    /// A variant of an enum that this build does not know. Later builds can add some.
    #[error("{0}")]
    UnknownVariant(String),
    /// The body is not MessagePack, or encodes a different type.
    #[error("{0}")]
    Body(String),
    /// Bytes follow the value.
    #[error("trailing bytes after the value")]
    TrailingBytes,
}

impl DecodeError {
    fn from_body(error: String) -> Self {
        // serde reports an unknown variant only in the error message.
        if error.starts_with("unknown variant") { Self::UnknownVariant(error) } else { Self::Body(error) }
    }
}

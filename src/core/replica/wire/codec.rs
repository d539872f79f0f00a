//! Encodes and decodes messages.
//!
//! A frame is a MessagePack map with one entry, from the number of the message's kind to its body.
//! Structures are maps with one-digit keys, so a build skips fields that it does not know. Links
//! compress whole streams, so frames are not compressed.
//!
//! Messages longer than a frame are sent in [fragments](super::fragment). Decoding never panics, and
//! allocates at most a small multiple of [`MESSAGE_BYTES_MAX`].

use serde::Serialize;

use super::{Message, fragment::MESSAGE_BYTES_MAX};
use crate::crdt::{DecodeError, decode_unversioned};

/// Maximum length of a frame.
pub const FRAME_BYTES_MAX: usize = 64 * 1024;

/// Initial capacity: most frames are shorter, so encoding them allocates once.
const INITIAL_CAPACITY: usize = 512;

/// Encodes a message.
///
/// # Panics
/// Never: writing to a `Vec` cannot fail.
pub fn encode(message: &Message) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    let mut serializer = rmp_serde::Serializer::new(&mut bytes).with_struct_map();
    message.serialize(&mut serializer).expect("a vector takes every byte it is given");
    bytes
}

/// Decodes a message.
///
/// # Errors
/// The message exceeds [`MESSAGE_BYTES_MAX`], or is not valid.
pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
    if bytes.len() > MESSAGE_BYTES_MAX {
        let length = bytes.len();
        return Err(DecodeError::Body(format!(
            "the message is {length} bytes; the limit is {MESSAGE_BYTES_MAX}"
        )));
    }
    decode_unversioned(bytes)
}

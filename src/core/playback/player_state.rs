//! Text that a player stores with its position, such as its subtitles or the page of a book.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::crdt::{DecodeError, RegisterValue, decode, encode};

/// Maximum length of the text in bytes.
pub const STATE_BYTES_MAX: usize = 1_024;

/// Format version of the values that this build writes.
const FORMAT: u8 = 1;

/// A player's text, and the position at which the player sent it.
///
/// The encoding is an array without field names, so older nodes cannot decode an added field. Add
/// it to [`Sample`](super::Sample) instead.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PlayerState {
    /// The position in milliseconds.
    pub position_ms: u64,
    /// Opaque text. An empty one clears the title's text.
    pub text: Arc<str>,
}

impl PlayerState {
    /// Encodes the register's value.
    pub fn encode(&self) -> RegisterValue {
        encode(FORMAT, self).into()
    }

    /// Decodes a register's value.
    ///
    /// # Errors
    /// See [`decode`]: a later build wrote the value, or it is corrupt.
    pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        decode(FORMAT, value)
    }
}

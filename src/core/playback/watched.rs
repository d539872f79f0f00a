//! The value of the slot `watched`: the viewer's mark, and what was known when it was set.

use serde::{Deserialize, Serialize};

use crate::{
    crdt::{DecodeError, RegisterValue, decode, encode_named},
    playback::Series,
};

/// Format version of the values that this build writes.
const FORMAT: u8 = 2;

/// A mark as watched or unwatched.
///
/// The encoding is a version byte and a MessagePack map, as for a [`Sample`](super::Sample).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Watched {
    /// Whether the viewer marked the title as watched.
    #[serde(rename = "w")]
    pub watched: bool,
    /// Where the title stood at the mark, in milliseconds. `None` if a device that was offline did not say.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub position_ms: Option<u64>,
    /// Key of the title's series. A title that was never played has no report that names it.
    #[serde(rename = "k", default, skip_serializing_if = "Option::is_none")]
    pub series: Option<Series>,
}

impl Watched {
    /// A mark without further details.
    pub const fn new(watched: bool) -> Self {
        Self { watched, position_ms: None, series: None }
    }

    /// Encodes the register's value.
    pub fn encode(&self) -> RegisterValue {
        encode_named(FORMAT, self).into()
    }

    /// Decodes a register's value.
    ///
    /// # Errors
    /// See [`decode`]: a later build wrote the value, or it is corrupt.
    pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        decode(FORMAT, value)
    }
}

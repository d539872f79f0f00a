//! The value of the slot `completed`: how a session reached the end of a title.
//!
//! Lengths grow while a programme is recorded or streamed live. So the register stores the length at
//! which the title ended. A later, longer one takes back an end that was not certain.

use crate::crdt::{DecodeError, RegisterValue};

/// How a session reached the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Completion {
    /// Whether the player reported the end, or has passed the start of the credits.
    pub is_certain: bool,
    /// Length at which the title ended, in milliseconds. Less than 2^63.
    pub length_ms: u64,
}

/// The highest bit. All lengths are far below it.
const CERTAIN: u64 = 1 << 63;

impl Completion {
    /// Encodes the register's value.
    ///
    /// `stopped` may have the date of the `ended` before it. The greater value stays, which is the
    /// certain end.
    pub fn encode(&self) -> RegisterValue {
        let certain = if self.is_certain { CERTAIN } else { 0 };
        (certain | self.length_ms).to_be_bytes().into()
    }

    /// Decodes a register's value.
    ///
    /// # Errors
    /// The value has another length than eight bytes.
    pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        let bytes = value.try_into().map_err(|_| DecodeError::Body("not eight bytes".into()))?;
        let number = u64::from_be_bytes(bytes);
        Ok(Self { is_certain: number & CERTAIN != 0, length_ms: number & !CERTAIN })
    }

    /// Whether it is still an end, although the title was later `length_ms` long. Advertisements change
    /// the length a little.
    pub(super) fn is_valid(&self, length_ms: u64) -> bool {
        self.is_certain || length_ms <= self.length_ms + self.length_ms / 10
    }
}

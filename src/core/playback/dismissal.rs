//! The value of the slot `dismissed`.

use crate::crdt::RegisterValue;

/// The removal of a title from the continue-watching row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Dismissal {
    /// Where the title stood, in milliseconds. `None` for an import, and for a device that was offline.
    pub position_ms: Option<u64>,
}

impl Dismissal {
    /// Encodes the register's value: eight bytes, or none.
    pub fn encode(&self) -> RegisterValue {
        self.position_ms.map_or_else(RegisterValue::default, |position_ms| position_ms.to_be_bytes().into())
    }

    /// Decodes a register's value. Any other value is a dismissal without a position.
    pub fn decode(value: &[u8]) -> Self {
        Self { position_ms: value.try_into().ok().map(u64::from_be_bytes) }
    }
}

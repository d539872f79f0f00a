//! The value of the slot `dismissed`.

use crate::crdt::RegisterValue;

/// The value of [`Dismissal::Undone`].
const UNDONE: &[u8] = &[0];

/// The removal of a title from the continue-watching row, or its undo.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dismissal {
    /// The viewer has removed the title.
    Dismissed {
        /// Where the title stood, in milliseconds. `None` for an import, and for a device that was offline.
        position_ms: Option<u64>,
    },
    /// The viewer has undone the dismissal.
    Undone,
}

impl Dismissal {
    /// Encodes the register's value: eight bytes for a position, one for an undo, or none.
    pub fn encode(&self) -> RegisterValue {
        match self {
            Self::Dismissed { position_ms: Some(position_ms) } => position_ms.to_be_bytes().into(),
            Self::Dismissed { position_ms: None } => RegisterValue::default(),
            Self::Undone => UNDONE.into(),
        }
    }

    /// Decodes a register's value. Any other value is a dismissal without a position.
    pub fn decode(value: &[u8]) -> Self {
        if value == UNDONE {
            return Self::Undone;
        }
        Self::Dismissed { position_ms: value.try_into().ok().map(u64::from_be_bytes) }
    }
}

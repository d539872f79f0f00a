//! Items: entries of the change index, with their current registers.

use crate::crdt::{Day, EntryKey, IndexEntry, Key, Origin, Register, Slot, Version};

/// Encoded size of a register without its value.
const REGISTER_OVERHEAD_BYTES: usize = 104;

/// One entry of the change index, as it is sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    /// The entry's version in the delta's origin. The receiver always logs it.
    pub version: Version,
    /// What was written at that version.
    pub key: EntryKey,
    /// The entry's [day](IndexEntry::day).
    pub day: Option<Day>,
    /// The current registers that the key stands for. Empty if the receiver already has them.
    pub registers: Vec<(Slot, Register)>,
}

impl Item {
    /// Creates an item for an index entry, without registers.
    pub fn new(version: Version, IndexEntry { key, day }: IndexEntry) -> Self {
        Self { version, key, day, registers: Vec::new() }
    }

    /// The index entry that the receiver logs.
    pub(in crate::replica) fn entry(&self) -> IndexEntry {
        IndexEntry { key: self.key.clone(), day: self.day }
    }

    /// Approximate size before compression.
    pub(in crate::replica) fn size(&self) -> usize {
        let title = &self.key.title;
        let key_bytes = title.profile.as_str().len() + title.content.as_str().len() + 40;
        let registers =
            self.registers.iter().map(|(_, register)| REGISTER_OVERHEAD_BYTES + register.value.len());
        key_bytes + registers.sum::<usize>()
    }

    /// The registers with their keys.
    pub(in crate::replica) fn keyed_registers(&self) -> impl Iterator<Item = (Key, Register)> + '_ {
        self.registers.iter().map(|(slot, register)| (self.key.title.key(*slot), register.clone()))
    }
}

/// Verifies the checksums of a peer's registers.
pub(in crate::replica) fn verify_checksums(origin: Origin, items: &[Item]) -> Result<(), InvalidMessage> {
    for item in items {
        let mut registers = item.registers.iter();
        let is_valid =
            registers.all(|(slot, register)| register.has_valid_checksum(&item.key.title.key(*slot)));
        if !is_valid {
            return Err(InvalidMessage::BadChecksum { origin, version: item.version });
        }
    }
    Ok(())
}

/// A protocol violation by a peer. Nothing has changed here. Close its link.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidMessage {
    /// A span that ends before it starts.
    #[error("a span of {origin:?} ends at {up_to} but starts after {after}")]
    SpanReversed {
        /// Origin of the span.
        origin: Origin,
        /// Start of the span.
        after: Version,
        /// End of the span.
        up_to: Version,
    },
    /// A register with a wrong checksum, corrupted at the peer or in memory.
    #[error("checksum mismatch in the register at {version} of {origin:?}")]
    BadChecksum {
        /// Origin of the delta, or the peer's own in a bootstrap chunk.
        origin: Origin,
        /// Version of the item.
        version: Version,
    },
}

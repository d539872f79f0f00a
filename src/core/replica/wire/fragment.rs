//! Splits messages that are longer than a frame into fragments.
//!
//! ```text
//! ┌─────────┬──────────┬─────────┬───────────────────────────────┐
//! │ c1      │ index u8 │ last u8 │ next bytes of the message     │
//! └─────────┴──────────┴─────────┴───────────────────────────────┘
//! ```
//!
//! A version vector has an entry for each replica, and for each time that one lost power. With about
//! 2,000 entries it exceeds a frame. If a fragment is lost, so is its message.

use bytes::Bytes;

use super::FRAME_BYTES_MAX;

/// Maximum length of a message: 16 frames, or a version vector with 38,000 origins.
pub const MESSAGE_BYTES_MAX: usize = FRAGMENTS_MAX * FRAGMENT_BYTES;

const FRAGMENTS_MAX: usize = 16;
const HEADER_BYTES: usize = 3;
const FRAGMENT_BYTES: usize = FRAME_BYTES_MAX - HEADER_BYTES;
/// The first byte of a fragment. No MessagePack value starts with it.
const FRAGMENT: u8 = 0xc1;

/// Splits an encoded message into frames. Most messages fit into one.
///
/// Returns `None` if the message exceeds [`MESSAGE_BYTES_MAX`].
pub fn split(message: Vec<u8>) -> Option<Vec<Bytes>> {
    if message.len() <= FRAME_BYTES_MAX {
        return Some(vec![message.into()]);
    }
    let count = message.len().div_ceil(FRAGMENT_BYTES);
    if count > FRAGMENTS_MAX {
        return None;
    }
    let last = u8::try_from(count - 1).ok()?;
    let mut fragments = Vec::with_capacity(count);
    for (index, rest) in (0..).zip(message.chunks(FRAGMENT_BYTES)) {
        fragments.push([&[FRAGMENT, index, last], rest].concat().into());
    }
    Some(fragments)
}

/// Reassembles the messages of one stream.
#[derive(Debug, Default)]
pub struct Reassembler {
    message: Vec<u8>,
    next: u8,
}

impl Reassembler {
    /// Adds a frame. Returns the encoded message that it completes.
    pub fn push(&mut self, frame: Bytes) -> Option<Bytes> {
        let &[FRAGMENT, index, last, ref rest @ ..] = &*frame else { return Some(frame) };
        if index == 0 {
            *self = Self::default();
        }
        if index != self.next || index > last || usize::from(last) >= FRAGMENTS_MAX {
            return None;
        }
        self.message.extend_from_slice(rest);
        self.next += 1;
        (index == last).then(|| std::mem::take(self).message.into())
    }
}

//! The value of the slot `completed`: how a session reached the end of a title.
//!
//! Lengths grow while a programme is recorded or streamed live. So the register stores the length at
//! which the title ended. A later, longer one takes back an end that was not certain.
//!
//! ```text
//! bit 63     62 and 61     60 to 0      8 more bytes, only for a seek
//! certain    EndReport     length_ms    position_ms
//! ```

use crate::{
    crdt::{DecodeError, RegisterValue},
    playback::Event,
};

/// How a session reached the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Completion {
    /// Whether the player reported the end, or has passed the start of the credits.
    pub is_certain: bool,
    /// Length at which the title ended, in milliseconds. Less than 2^61.
    pub length_ms: u64,
    /// What the player reported there. It tells an end from a slip of the finger.
    pub report: EndReport,
}

/// The kind of report that is an end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EndReport {
    /// The viewer jumped there.
    Seeked {
        /// Target of the seek in milliseconds.
        position_ms: u64,
    },
    /// The title played to its last frame.
    Ended,
    /// The viewer left the player there.
    Stopped,
    /// Any other report, a command or an import.
    Other,
}

// All lengths are far below these bits.
const CERTAIN: u64 = 1 << 63;
const STOPPED: u64 = 1 << 62;
const ENDED: u64 = 1 << 61;

impl Completion {
    /// Encodes the register's value.
    ///
    /// `paused` and `stopped` may have the event time of the report before them. The greater value stays: the
    /// certain end, and then the one at which the viewer left.
    pub fn encode(&self) -> RegisterValue {
        let number = if self.is_certain { CERTAIN | self.length_ms } else { self.length_ms };
        match self.report {
            EndReport::Seeked { position_ms } => {
                [number.to_be_bytes(), position_ms.to_be_bytes()].concat().into()
            }
            EndReport::Ended => (number | ENDED).to_be_bytes().into(),
            EndReport::Stopped => (number | STOPPED).to_be_bytes().into(),
            EndReport::Other => number.to_be_bytes().into(),
        }
    }

    /// Decodes a register's value.
    ///
    /// # Errors
    /// The value has an unknown length or kind of report.
    pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        let invalid = || DecodeError::Body("not an end".into());
        let (number, rest) = value.split_first_chunk().ok_or_else(invalid)?;
        let number = u64::from_be_bytes(*number);
        let report = match (number & (STOPPED | ENDED), rest) {
            (0, []) => EndReport::Other,
            (ENDED, []) => EndReport::Ended,
            (STOPPED, []) => EndReport::Stopped,
            (0, position) => {
                let position = position.try_into().map_err(|_| invalid())?;
                EndReport::Seeked { position_ms: u64::from_be_bytes(position) }
            }
            _ => return Err(invalid()),
        };
        let length_ms = number & !(CERTAIN | STOPPED | ENDED);
        Ok(Self { is_certain: number & CERTAIN != 0, length_ms, report })
    }

    /// Whether this end still counts, given that the title's length was later reported as
    /// `length_ms`. Ads change the length slightly.
    pub(super) fn is_valid(&self, length_ms: u64) -> bool {
        self.is_certain || length_ms <= self.length_ms + self.length_ms / 10
    }
}

impl EndReport {
    /// The kind of a heartbeat with this event and position.
    pub const fn new(event: Event, position_ms: u64) -> Self {
        match event {
            Event::Seeked => Self::Seeked { position_ms },
            Event::Ended => Self::Ended,
            Event::Stopped => Self::Stopped,
            Event::Playing | Event::Paused | Event::Failed | Event::Restarted => Self::Other,
        }
    }

    /// The event of the heartbeat, if the register keeps it.
    pub const fn event(self) -> Option<Event> {
        match self {
            Self::Seeked { .. } => Some(Event::Seeked),
            Self::Ended => Some(Event::Ended),
            Self::Stopped => Some(Event::Stopped),
            Self::Other => None,
        }
    }

    /// Target of the seek in milliseconds, if it is one.
    pub const fn seek_ms(self) -> Option<u64> {
        match self {
            Self::Seeked { position_ms } => Some(position_ms),
            Self::Ended | Self::Stopped | Self::Other => None,
        }
    }
}

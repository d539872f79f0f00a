//! The value of a session's register: the position that a player reported.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, de::Error};

use crate::{
    crdt::{DecodeError, IdError, RegisterValue, Text, decode, encode_named, is_text},
    playback::{Event, Series},
};

/// Format version of the values that this build writes.
const FORMAT: u8 = 1;

/// Catalogues round lengths, and a title without credits has its length as the marker.
const MARKER_TOLERANCE_MS: u64 = 1_000;

/// Minimum length that a marker proves. Below it, the SDK derives the marker from the length, also for an
/// advertisement that a page calls the title.
const MARKED_LENGTH_MS_MIN: u64 = 90_000;

/// Maximum rest of a title at its very end.
pub(super) const VERY_END_MS: u64 = 1_000;

/// A device's name: 1 to 64 characters without control characters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Device(Text);

/// Maximum length of a device's name in characters, of up to four bytes each.
pub const DEVICE_CHARS_MAX: usize = 64;

impl Device {
    /// Parses a device's name.
    ///
    /// # Errors
    /// The text is empty, too long or contains control characters.
    pub fn parse(text: &str) -> Result<Self, IdError> {
        // A name with few bytes also has few characters, and lists parse thousands of names.
        let fits = text.len() <= DEVICE_CHARS_MAX || text.chars().count() <= DEVICE_CHARS_MAX;
        if fits && is_text(text, usize::MAX) {
            Ok(Self(text.into()))
        } else {
            Err(IdError::InvalidId { kind: "a device name", max: DEVICE_CHARS_MAX })
        }
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl<'de> Deserialize<'de> for Device {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::parse(&Text::deserialize(from)?).map_err(Error::custom)
    }
}

impl fmt::Debug for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// A position, as stored in the slots `start`, `session` and `clip`.
///
/// The encoding is a version byte and a MessagePack map. Absent keys have their default, and
/// unknown ones are ignored. The bytes depend only on the request and its token. So every node writes
/// the same register for a heartbeat.
///
/// To add a field, follow the recipe in `docs/CONTRIBUTING.md`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sample {
    /// Position of the playhead in milliseconds.
    #[serde(rename = "p")]
    pub position_ms: u64,
    /// Length of the title in milliseconds.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// What the player was doing.
    #[serde(rename = "e")]
    pub event: Event,
    /// Playback rate in thousandths. 1000 is normal, negative is backwards.
    #[serde(rename = "r", default = "normal_rate", skip_serializing_if = "is_normal_rate")]
    pub rate_thousandths: i32,
    /// Name of the device.
    #[serde(rename = "v", default, skip_serializing_if = "Option::is_none")]
    pub device: Option<Device>,
    /// Key of the title's series.
    #[serde(rename = "k", default, skip_serializing_if = "Option::is_none")]
    pub series: Option<Series>,
    /// Whether the title may appear in the continue-watching row, if the client said so.
    #[serde(rename = "w", default, skip_serializing_if = "Option::is_none")]
    pub row: Option<bool>,
    /// Whether the title's credits marker lies within `duration_ms`, which is then the length of the title itself.
    #[serde(rename = "m", default, skip_serializing_if = "std::ops::Not::not")]
    pub has_marker: bool,
    /// Playing time in milliseconds, if the viewing is a glance: short, and not chosen by the viewer.
    #[serde(rename = "g", default, skip_serializing_if = "Option::is_none")]
    pub glance_ms: Option<u64>,
    /// Whether the viewer has chosen a position in this viewing.
    #[serde(rename = "o", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_chosen: bool,
}

impl Sample {
    /// The playback rate of normal speed, in thousandths.
    pub const NORMAL_RATE: i32 = 1_000;

    /// Creates a position without further details, for tests and simulations.
    ///
    /// A node's own code lists all fields, so that the compiler asks what a new one should be.
    pub fn new(position_ms: u64, event: Event) -> Self {
        Self {
            position_ms,
            duration_ms: None,
            event,
            rate_thousandths: Self::NORMAL_RATE,
            device: None,
            series: None,
            row: None,
            has_marker: false,
            glance_ms: None,
            is_chosen: false,
        }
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

    /// Notes whether the start of the credits, if it is known, lies within the length.
    #[must_use]
    pub(super) fn with_credits(self, credits_ms: Option<u64>) -> Self {
        let is_long = self.duration_ms.is_some_and(|duration_ms| duration_ms >= MARKED_LENGTH_MS_MIN);
        Self { has_marker: is_long && self.has_own_credits(credits_ms), ..self }
    }

    /// Whether the sample comes from the title itself, because the title's credits lie within its length.
    ///
    /// An advertisement under the id of a film has the film's marker, which is far beyond its own end.
    pub(super) fn has_own_credits(&self, credits_ms: Option<u64>) -> bool {
        let length_ms = self.duration_ms.unwrap_or(self.position_ms);
        credits_ms.is_some_and(|credits_ms| credits_ms <= length_ms + MARKER_TOLERANCE_MS)
    }

    /// Position at which a glance began.
    pub(super) fn glance_start_ms(&self) -> u64 {
        let played_ms = self.glance_ms.unwrap_or_default();
        self.position_ms.saturating_sub(played_ms.saturating_mul(self.forward_rate()) / 1_000)
    }

    /// The rate in thousandths at which the title has advanced. Some players report 0 while they are paused.
    pub(super) fn forward_rate(&self) -> u64 {
        let rate = if self.rate_thousandths == 0 { Self::NORMAL_RATE } else { self.rate_thousandths };
        rate.try_into().unwrap_or_default()
    }

    /// Time until the end in milliseconds, if the length is known.
    pub(super) fn rest_ms(&self) -> Option<u64> {
        self.duration_ms.map(|duration_ms| duration_ms.saturating_sub(self.position_ms))
    }

    /// Whether at most a second of the title is left.
    pub(super) fn is_at_very_end(&self) -> bool {
        self.rest_ms().is_some_and(|rest_ms| rest_ms <= VERY_END_MS)
    }
}

fn normal_rate() -> i32 {
    Sample::NORMAL_RATE
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_normal_rate(rate: &i32) -> bool {
    *rate == normal_rate()
}

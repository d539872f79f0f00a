//! A viewer's settings for a profile: whether to record, and when a title is completed.
//!
//! Settings apply when a node accepts a heartbeat, never in a merge. So replicas converge even if one has
//! not received the settings yet.

use serde::{Deserialize, Serialize};

use crate::{
    crdt::{DecodeError, RegisterValue, decode, encode_named},
    playback::Policy,
};

/// Format version of the values that this build writes.
const FORMAT: u8 = 1;

/// Settings of a profile. The node's own policy applies to everything that is not set.
///
/// The encoding is a version byte and a MessagePack map. Absent keys have their default, and
/// unknown ones are ignored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// Whether recording is paused. Heartbeats are then acknowledged, but not stored.
    #[serde(rename = "p", default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Percentage of a title's length from which it counts as completed.
    #[serde(rename = "c", default, skip_serializing_if = "Option::is_none")]
    pub completed_percent: Option<u8>,
}

impl Settings {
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

    /// Percentage of a title's length from which it counts as completed: the profile's, or that of the
    /// node's `policy`.
    pub fn completed_percent(&self, policy: &Policy) -> u8 {
        self.completed_percent
            .filter(|percent| (1..=100).contains(percent))
            .unwrap_or(policy.completed_percent)
    }
}

//! Timestamps a session that began without a token, for example offline.
//!
//! The player later reports how long ago the session began, using a clock that runs during sleep,
//! or else its wall clock. Either can be wrong, so the anchor is raised to the latest node time
//! that the device knew, and then capped to leave time for everything that it has played. Offline
//! activity thus beats what the device knew, and loses to what came later.
//!
//! The node stores nothing. The anchor goes into a token, which the player keeps with its samples.
//! From then on they are ordinary samples: every node and every retry write the same registers.

use crate::{
    crdt::{ContentId, WallTime},
    playback::{Device, Series, SessionId},
};

/// A session that began without a token, as its device reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OfflineSession {
    /// Content that was played.
    pub content: ContentId,
    /// Session id that the device generated.
    pub session: SessionId,
    /// Name of the device.
    pub device: Option<Device>,
    /// Key of the title's series.
    pub series: Option<Series>,
    /// The `elapsed_ms` of the latest sample.
    pub elapsed_ms: u64,
    /// Time since `elapsed_ms` was 0.
    pub started_ago_ms: Option<u64>,
    /// Latest node time that the device knew when the session began.
    pub last_server_time: Option<WallTime>,
}

impl OfflineSession {
    /// The time at which `elapsed_ms` was 0.
    pub fn anchor(&self, now: WallTime) -> WallTime {
        let started = self.started_ago_ms.map(|ago_ms| now.minus_ms(ago_ms));
        let latest = now.minus_ms(self.elapsed_ms);
        started.max(self.last_server_time).unwrap_or(latest).min(latest)
    }
}

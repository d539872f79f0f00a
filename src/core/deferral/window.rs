//! The deferral window: how far the stored position may lag behind the player.

use std::time::Duration;

use super::Lead;

/// Interval at which a node looks for due entries.
pub const SWEEP_INTERVAL: Duration = Duration::from_millis(500);

/// Time allowed for the heartbeat that fills the window to reach any node and be replicated.
const GRACE: Duration = Duration::from_secs(2);

/// Maximum time from a heartbeat until its entry is due.
pub const WAIT_MAX: Duration = Window::FULL.0.saturating_add(GRACE);

/// The load that adds one second to the window. As a result, a node writes about this many
/// positions per second until the window reaches its maximum.
const HEARTBEATS_PER_S_STEP: u64 = 500;

/// Below this load, the driver has little to do, and a node defers nothing.
const HEARTBEATS_PER_S_MIN: u64 = 1_000;

/// How far the stored position may lag behind a reporting player, in event time or in position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Window(Duration);

impl Window {
    /// Disables deferral.
    pub const OFF: Self = Self(Duration::ZERO);

    /// The largest window. A promotion must arrive well within the 30 s during which continued
    /// playback does not undo a watched mark.
    pub const FULL: Self = Self(Duration::from_secs(10));

    /// Creates a window of the given length, capped at [`Self::FULL`].
    pub fn new(length: Duration) -> Self {
        Self(length).min(Self::FULL)
    }

    /// The window for a node that accepts `heartbeats_per_s`.
    pub fn for_load(heartbeats_per_s: u64) -> Self {
        if heartbeats_per_s < HEARTBEATS_PER_S_MIN {
            return Self::OFF;
        }
        Self::new(Duration::from_secs(heartbeats_per_s / HEARTBEATS_PER_S_STEP))
    }

    /// The maximum lag, or zero if deferral is off.
    pub const fn length(self) -> Duration {
        self.0
    }

    /// Shortens a heartbeat interval so that it divides the window evenly.
    ///
    /// With a 7 s interval, for example, each entry would be due before the next heartbeat arrives,
    /// which causes more writes than a 1 s interval.
    pub(super) fn fit(self, interval: Duration) -> Duration {
        let count = u32::try_from(self.0.as_nanos().div_ceil(interval.as_nanos().max(1))).unwrap_or(u32::MAX);
        if count > 1 { self.0 / count } else { interval }
    }

    /// Returns the time until the entry of a heartbeat is due. `None` if the heartbeat must be written now.
    pub(super) fn wait(self, lead: Lead) -> Option<Duration> {
        // A lead this large means that the player has jumped or promotions are late. Deferring the
        // heartbeat would let a power cut lose more than is allowed.
        if self == Self::OFF || lead.ahead > self.0 + GRACE {
            return None;
        }
        // Promote one sweep early, which also allows for a player whose timer runs slightly fast.
        if lead.ahead + SWEEP_INTERVAL >= self.0 {
            return Some(Duration::ZERO);
        }
        Some(self.0.saturating_sub(lead.ahead) + GRACE)
    }
}

//! Garbage collection: removes expired registers, and the index entries that belong to them.
//!
//! A tombstone deletes every register in its scope with a stamp at or below its own. A partition,
//! an offline player or an old backup can bring such a register back at any time. So a tombstone
//! lives as long as the data that it could delete. Without a retention that is forever, and with
//! one, both expire together. No replica has to know what the others hold.
//!
//! ```text
//!  expired                          kept                                       now
//! ────────┼───────────────────────────────────────────────────────────┼─────────┼──▶
//!      horizon ◀──────────────────── retention ───────────────────▶ GC time
//! ```
//!
//! **GC time** ([`GcState::time`]) decides what has expired. It never goes back, and a wrong clock
//! cannot push it far. It starts at the release of this build, and advances at most twice as fast
//! as the monotonic clock. It never passes the clock of this node or of a linked peer. So a clock
//! that is ahead by years for an hour expires nothing more than an hour early. After downtime GC
//! time catches up at double speed.
//!
//! Rejected: dropping tombstones after a grace period, which brings deleted data back after a
//! longer partition. Also rejected: a roster of members that must have confirmed, which loses the
//! writes of a member that it drops
//! (`docs/design/decisions/18-tombstones-live-as-long-as-positions.md`).

mod index_purge;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{anti_entropy::AntiEntropy, core::Core, options::GcOptions, peers::Peers};
use crate::{
    crdt::{Monotonic, Now, WallTime, decode, encode_named},
    store::{Read, StoreError},
};
pub(super) use index_purge::purge_entry;
pub use index_purge::{IndexPurge, Suspect};

/// Metadata key of [`GcState`].
const GC_STATE_KEY: &str = "gc";

/// Format version of the stored [`GcState`].
const FORMAT: u8 = 1;

/// Interval between two advances of GC time.
const INTERVAL: Duration = Duration::from_mins(1);

/// Maximum speed of GC time relative to the monotonic clock. It makes up for a downtime within the
/// same time again.
const SPEED_MAX: u32 = 2;

/// The horizon rises in steps of a day, because each step reads everything once.
const STEP_MS: u64 = 86_400_000;

/// The persistent state of garbage collection.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct GcState {
    /// Registers with an earlier stamp have expired, permanently and at every replica. It only
    /// increases.
    ///
    /// Only a register's stamp decides, and GC leaves no marker. So a register that arrives late,
    /// from a partition or an old backup, expires as well.
    #[serde(rename = "1")]
    pub horizon: WallTime,
    /// GC time. Zero until a retention is set.
    #[serde(rename = "2")]
    pub time: WallTime,
}

impl GcState {
    /// Reads the state from a store, or returns the default if it has none.
    ///
    /// # Errors
    /// The store cannot be read, or its state is corrupt.
    pub fn read(store: &dyn Read) -> Result<Self, StoreError> {
        let Some(value) = store.metadata(GC_STATE_KEY)? else { return Ok(Self::default()) };
        decode(FORMAT, &value).map_err(|error| StoreError::CannotDecode {
            kind: "the garbage collection state".into(),
            error: error.to_string(),
        })
    }
}

/// Garbage collection of one replica.
#[derive(Debug, Clone)]
pub(super) struct Gc {
    time: WallTime,
    /// When GC time last advanced.
    advanced_at: Monotonic,
}

impl Gc {
    pub(super) fn open(core: &mut Core, now: Monotonic) -> Result<Self, StoreError> {
        let GcState { horizon, time } = GcState::read(core.store.reader())?;
        core.retain.horizon = horizon;
        Ok(Self { time, advanced_at: now })
    }

    pub(super) fn state(&self, core: &Core) -> GcState {
        GcState { horizon: core.retain.horizon, time: self.time }
    }

    /// Advances GC time if that is due. Returns the horizon that results.
    pub(super) fn handle_timeout(
        &mut self,
        core: &mut Core,
        peers: &Peers,
        anti_entropy: &AntiEntropy,
        now: Now,
    ) -> Option<WallTime> {
        let GcOptions { retention, released, .. } = core.options.gc;
        let elapsed = now.mono.since(self.advanced_at);
        let retention = retention.filter(|_| elapsed >= INTERVAL)?;
        self.advanced_at = now.mono;
        let time = self.time.max(released);
        let reachable = time.plus_ms(whole_ms(elapsed * SPEED_MAX));
        self.advance(core, time.max(least_clock(peers, now, reachable)));
        let horizon_ms = self.time.minus_ms(whole_ms(retention)).as_ms() / STEP_MS * STEP_MS;
        // Raising the horizon starts a scrub, and the one before has to end first.
        anti_entropy.is_fully_scrubbed().then_some(WallTime::from_ms(horizon_ms))
    }

    /// Raises the horizon, and returns whether it has changed. Registers below it count for nothing
    /// from here on; the scrub removes them.
    pub(super) fn raise_horizon(&mut self, core: &mut Core, horizon: WallTime) -> bool {
        if horizon <= core.retain.horizon {
            return false;
        }
        core.retain.horizon = horizon;
        self.save(core);
        true
    }

    /// Advances GC time to that of a peer with this horizon: a new replica does not begin at the
    /// release of its build if its peers know better. Their retention may be shorter.
    pub(super) fn adopt_time(&mut self, core: &mut Core, peers: &Peers, horizon: WallTime, now: Now) {
        if let Some(retention) = core.options.gc.retention {
            self.advance(core, least_clock(peers, now, horizon.plus_ms(whole_ms(retention))));
        }
    }

    fn advance(&mut self, core: &mut Core, time: WallTime) {
        if time > self.time {
            self.time = time;
            self.save(core);
        }
    }

    fn save(&self, core: &mut Core) {
        let value = encode_named(FORMAT, &self.state(core));
        core.stage.set_metadata(GC_STATE_KEY, value);
    }

    /// When GC time advances next.
    pub(super) fn next_timeout(&self, options: GcOptions) -> Option<Monotonic> {
        options.retention.map(|_| self.advanced_at.plus(INTERVAL))
    }
}

/// The least of `limit` and the system times of this node and its peers.
fn least_clock(peers: &Peers, now: Now, limit: WallTime) -> WallTime {
    peers.values().filter_map(|peer| peer.wall).fold(limit.min(now.wall), WallTime::min)
}

fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

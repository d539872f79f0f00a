//! Hybrid logical clocks (Kulkarni et al. 2014) that tolerate wrong peers and survive restarts.
//!
//! The crate `hybrid-clocks` implements the paper, but its counter is unbounded, it accepts any
//! foreign time, and it loses its state at a restart. This wrapper limits the counter to 16 bits,
//! rejects foreign times beyond [`DRIFT_BOUND`], and starts above a saved floor.

use std::{fmt, time::Duration};

use hybrid_clocks::{Clock, ManualClock};
use serde::{Deserialize, Serialize};

use crate::crdt::WallTime;

/// Maximum time by which a foreign version may be ahead and still advance the local clock.
///
/// One minute is far more than time synchronisation leaves, and too little for a wrong peer to move
/// local versions into another day. Data with a later version is still merged.
pub const DRIFT_BOUND: Duration = Duration::from_mins(1);

/// The time of a hybrid logical clock at which a replica accepted a write.
///
/// A version packs 48 bits of milliseconds and a 16-bit counter, and compares as one number.
///
/// ```text
///  63                                              16 15            0
/// ┌──────────────────────────────────────────────────┬───────────────┐
/// │ milliseconds since the Unix epoch                │ logical count │
/// └──────────────────────────────────────────────────┴───────────────┘
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Version(u64);

const _: () = assert!(size_of::<Version>() == 8);

const LOGICAL_BITS: u32 = 16;
const LOGICAL_MAX: u32 = (1 << LOGICAL_BITS) - 1;
const MS_MAX: u64 = (1 << 48) - 1;

impl Version {
    /// Earlier than every write. A vector with this version covers nothing.
    pub const ZERO: Self = Self(0);

    /// Creates a version from its parts. Milliseconds saturate at 48 bits.
    pub const fn new(wall: WallTime, logical: u16) -> Self {
        let ms = if wall.as_ms() > MS_MAX { MS_MAX } else { wall.as_ms() };
        Self(ms << LOGICAL_BITS | logical as u64)
    }

    /// Creates a version from its numeric form.
    pub const fn from_u64(bits: u64) -> Self {
        Self(bits)
    }

    /// The numeric form, which has the same order.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The physical part, in milliseconds.
    pub const fn wall(self) -> WallTime {
        WallTime::from_ms(self.0 >> LOGICAL_BITS)
    }

    /// The logical counter.
    #[expect(clippy::cast_possible_truncation, reason = "the mask leaves sixteen bits")]
    pub const fn logical(self) -> u16 {
        (self.0 & LOGICAL_MAX as u64) as u16
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.wall().as_ms(), self.logical())
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A clock whose versions strictly increase, stay close to system time and exceed observed ones.
///
/// The clock never goes back, even if system time does.
///
/// ```
/// use playmark_core::crdt::{HybridClock, Version, WallTime};
///
/// let mut clock = HybridClock::with_floor(Version::ZERO);
/// let first = clock.tick(WallTime::from_ms(1_000));
/// let second = clock.tick(WallTime::from_ms(900));
/// assert!(second > first);
/// ```
pub struct HybridClock {
    inner: Clock<ManualClock>,
    // Invariant: the greatest version issued or observed.
    last: Version,
}

impl HybridClock {
    /// Creates a clock that starts above `floor`, the greatest version of earlier processes.
    ///
    /// # Panics
    /// Never: a manual clock reads a number, which cannot fail.
    pub fn with_floor(floor: Version) -> Self {
        let inner = Clock::manual(0).expect("a manual clock reads a number, which cannot fail");
        let mut clock = Self { inner, last: Version::ZERO };
        clock.raise(floor);
        clock
    }

    /// The greatest version issued or observed.
    pub fn last(&self) -> Version {
        self.last
    }

    /// Issues the next version, by the paper's rule for a local event or a send.
    ///
    /// # Panics
    /// Never: a manual clock reads a number, which cannot fail.
    pub fn tick(&mut self, wall: WallTime) -> Version {
        self.inner.set_time(wall.as_ms().min(MS_MAX));
        let issued = self.inner.now().expect("a manual clock reads a number, which cannot fail");
        let before = self.last;
        if issued.count > LOGICAL_MAX {
            // The counter is full: continue in the next millisecond.
            self.raise(Version::new(WallTime::from_ms(issued.time + 1), 0));
        } else {
            self.last = Version(issued.time << LOGICAL_BITS | u64::from(issued.count));
        }
        debug_assert!(self.last > before || before.wall().as_ms() == MS_MAX, "versions increase");
        self.last
    }

    /// Advances the clock above a foreign version, by the paper's receive rule.
    ///
    /// Ignores a version that is further ahead of `wall` than [`DRIFT_BOUND`]. Its data must be
    /// merged anyway.
    pub fn observe(&mut self, foreign: Version, wall: WallTime) {
        if Duration::from_millis(foreign.wall().ms_since(wall)) <= DRIFT_BOUND {
            self.raise(foreign);
        }
    }

    fn raise(&mut self, floor: Version) {
        if floor > self.last {
            self.inner.observe(&hybrid_clocks::Timestamp {
                epoch: 0,
                time: floor.wall().as_ms(),
                count: u32::from(floor.logical()),
            });
            self.last = floor;
        }
    }
}

impl Clone for HybridClock {
    fn clone(&self) -> Self {
        Self::with_floor(self.last)
    }
}

impl fmt::Debug for HybridClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HybridClock").field("last", &self.last).finish_non_exhaustive()
    }
}

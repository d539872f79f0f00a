//! Where a title is at any moment.

use std::time::Duration;

use tokio::time::Instant;

/// The position in a title, which advances in real time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Playhead {
    /// The moment that the other fields describe.
    time: Instant,
    pub(crate) position_ms: u64,
    /// Total playing time, without the jumps.
    pub(crate) played_ms: u64,
    pub(crate) duration_ms: u64,
    pub(crate) is_paused: bool,
}

impl Playhead {
    /// A title that plays from now on.
    pub(crate) fn new(position_ms: u64, played_ms: u64, duration_ms: u64) -> Self {
        Self { time: Instant::now(), position_ms, played_ms, duration_ms, is_paused: false }
    }

    /// The playhead at a later moment. An earlier moment changes nothing.
    pub(crate) fn at(self, time: Instant) -> Self {
        let passed_ms = if self.is_paused { 0 } else { millis_between(self.time, time) };
        let step_ms = passed_ms.min(self.duration_ms - self.position_ms);
        Self {
            time: time.max(self.time),
            position_ms: self.position_ms + step_ms,
            played_ms: self.played_ms + step_ms,
            ..self
        }
    }

    /// When the title ends if it plays on.
    pub(crate) fn ends_at(self) -> Instant {
        self.time + Duration::from_millis(self.duration_ms - self.position_ms)
    }
}

/// Returns 0 if `end` is before `start`.
pub(crate) fn millis_between(start: Instant, end: Instant) -> u64 {
    u64::try_from(end.duration_since(start).as_millis()).expect("a run is short")
}

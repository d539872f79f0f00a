//! What a viewer really did with a title, and expects of it.
//!
//! Nothing here uses a threshold of the rules. The viewer has seen a title when its credits begin, whether or not
//! the service knows that place, or after marking it. Whatever a player does after the viewer has left is no part
//! of the truth.

/// The real state of a title.
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct GroundTruth {
    /// What the viewer did and has not deleted.
    pub(super) viewing: Viewing,
    /// The device on which the viewer last watched the title.
    pub(super) last_device: Option<usize>,
    /// Number of samples and marks that no node has received yet.
    pub(super) in_flight: usize,
    /// Where the title starts for a service that lacks only the samples of offline devices.
    pub(super) uploaded_ms: u64,
    /// Whether the viewer has glanced at an old position, and has not watched the title since.
    pub(super) has_glanced: bool,
    /// See [`Screen::lacks_event_time`](super::screen::Screen::lacks_event_time).
    pub(super) lacks_event_time: bool,
    /// Whether the viewer has ever deleted the title.
    pub(super) has_deletion: bool,
    /// Whether the viewer has ever marked the title as watched or unwatched.
    pub(super) has_mark: bool,
}

/// What a viewer did with a title. The default is a title that is new, or that the viewer wants to see again.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Viewing {
    /// Where the viewer last meant to watch.
    pub(super) last_position_ms: Option<u64>,
    /// Whether the viewer expects a check mark. It stays while the viewer watches the title again.
    pub(super) is_watched: bool,
    /// Whether the viewer is done with the title, and has not begun it again.
    pub(super) is_finished: bool,
}

impl Viewing {
    /// The viewer watches at a position, in a title whose credits begin at `credits_ms`.
    pub(super) fn watch(&mut self, position_ms: u64, credits_ms: u64) {
        self.last_position_ms = Some(position_ms);
        self.is_finished = position_ms >= credits_ms;
        self.is_watched |= self.is_finished;
    }

    /// The state after the viewer has marked the title as watched.
    pub(super) fn marked_as_watched(self) -> Self {
        Self { is_watched: true, is_finished: true, ..self }
    }

    /// Whether the viewer has neither begun nor finished the title.
    pub(super) fn is_new(self) -> bool {
        self.last_position_ms.is_none() && !self.is_finished
    }

    /// Where the viewer expects a player to start.
    pub(super) fn start_ms(self) -> u64 {
        if self.is_finished { 0 } else { self.last_position_ms.unwrap_or_default() }
    }
}

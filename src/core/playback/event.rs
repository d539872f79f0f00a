//! Events of players.

use serde::{Deserialize, Serialize};
use strum::{EnumString, FromRepr, IntoStaticStr, VariantNames};

/// What a player was doing when it took a sample. Numbers are on disk and never reused.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Debug,
    Serialize,
    Deserialize,
    EnumString,
    FromRepr,
    IntoStaticStr,
    VariantNames,
)]
#[serde(into = "u8", try_from = "u8")]
#[strum(serialize_all = "lowercase")]
#[repr(u8)]
pub enum Event {
    /// The playhead moves.
    Playing = 0,
    /// The playhead is paused.
    Paused = 1,
    /// The playhead jumped.
    Seeked = 2,
    /// The player was closed.
    Stopped = 3,
    /// The playhead reached the end.
    Ended = 4,
    /// Playback failed.
    Failed = 5,
    /// The viewer deliberately started again from the beginning.
    Restarted = 6,
}

impl Event {
    /// The event's name in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns the event that a developer probably meant by an unknown name.
    pub(super) fn nearest_to(name: &str) -> Self {
        // Meaning comes before spelling, by which `resume` and `start` would be `restarted`. That event
        // discards the viewer's position.
        const WORDS: [(Event, &[&str]); 7] = [
            (Event::Restarted, &["restart", "replay"]),
            (Event::Paused, &["pause", "buffer", "wait", "stall"]),
            (Event::Seeked, &["seek", "skip", "jump", "scrub"]),
            (Event::Stopped, &["stop", "close", "exit", "quit"]),
            (Event::Failed, &["fail", "error"]),
            (Event::Ended, &["end", "finish", "complete"]),
            (Event::Playing, &["play", "start", "resume", "progress", "time", "heartbeat"]),
        ];
        let name = name.to_lowercase();
        let by_meaning = WORDS.iter().find(|(_, words)| words.iter().any(|word| name.contains(word)));
        let by_spelling = || WORDS.iter().min_by_key(|(event, _)| strsim::levenshtein(&name, event.as_str()));
        by_meaning.or_else(by_spelling).map_or(Self::Playing, |(event, _)| *event)
    }

    /// Whether such a heartbeat must survive a power failure, because no other may follow it soon.
    pub const fn requires_sync(self) -> bool {
        matches!(self, Self::Paused | Self::Seeked | Self::Stopped | Self::Ended)
    }
}

impl From<Event> for u8 {
    fn from(event: Event) -> Self {
        event as Self
    }
}

impl TryFrom<u8> for Event {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        Self::from_repr(number).ok_or("an event of a later build")
    }
}

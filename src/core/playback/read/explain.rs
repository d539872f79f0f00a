//! Explains a resume point, session by session: "why did playback start *there*?"

use std::cmp::Reverse;

use strum::IntoStaticStr;

use crate::{
    crdt::{Register, Stamp},
    playback::{Sample, SessionId, SessionPosition, TitleState, policy::is_clip, slot::is_position},
};

/// A session, and why it won or lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionExplanation {
    /// Id of the session.
    pub session: SessionId,
    /// Stamp of its latest position.
    pub stamp: Stamp,
    /// The position, unless it was ignored.
    pub position: Option<SessionPosition>,
    /// Why the session won or lost.
    pub verdict: Verdict,
}

/// Why a session won or lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Verdict {
    /// The latest position that counts, or the latest near the start if none does.
    Won,
    /// Another session was active later.
    Earlier,
    /// Near the start of the title. It does not replace a position that counts.
    Start,
    /// The length is that of an advertisement or a trailer.
    Advertisement,
    /// The viewer has erased the position.
    Erased,
    /// This build cannot decode the position.
    Unreadable,
}

impl Verdict {
    /// The verdict's name in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Explains the result of [`TitleState::resume`]: the winner first, then the other sessions, latest first.
pub fn explain(title: &TitleState) -> Vec<SessionExplanation> {
    let point = title.resume();
    let mut sessions = Vec::new();
    for (slot, register) in &*title.registers {
        if !is_position(*slot) {
            continue;
        }
        let session = SessionId::from_bytes(register.stamp.writer);
        let stamp = register.stamp;
        let position = point.positions().find(|position| position.stamp == stamp);
        let verdict = match position {
            Some(position) if point.position.as_ref() == Some(position) => Verdict::Won,
            Some(position) if position.counts => Verdict::Earlier,
            Some(_) => Verdict::Start,
            None => explain_ignored(title, register),
        };
        sessions.push(SessionExplanation { session, stamp, position: position.cloned(), verdict });
    }
    sessions.sort_unstable_by_key(|explained| Reverse((explained.verdict == Verdict::Won, explained.stamp)));
    sessions
}

fn explain_ignored(title: &TitleState, register: &Register) -> Verdict {
    if Some(register.stamp) <= title.tombstone() {
        return Verdict::Erased;
    }
    match Sample::decode(&register.value) {
        Err(_) => Verdict::Unreadable,
        Ok(sample) if sample.duration_ms.is_some_and(is_clip) => Verdict::Advertisement,
        // Another position of the same session counts.
        Ok(_) => Verdict::Start,
    }
}

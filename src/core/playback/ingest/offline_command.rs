//! Commands that a device stamps itself, because it is offline.
//!
//! If the node stamped such a command on arrival, it would beat everything done while the device
//! was offline, and each retry would be a new command. Instead, the device stamps it like a sample,
//! from the token's anchor, the elapsed time and the session. Every node and every retry then write
//! the same registers. The command beats what its viewer had seen, and loses to later activity.

use crate::{
    crdt::{ContentId, Stamp, WallTime},
    playback::{
        Claims, Dismissal, RejectReason, TitleState, Watched, Write,
        ingest::accept::{check_claims, check_time},
        slot,
    },
};

/// A command with a stamp from its device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OfflineCommand {
    /// Token of the session that gave the command.
    pub token: String,
    /// Content that the command changes. Must match the token.
    pub content: Option<ContentId>,
    /// Milliseconds from requesting the token to the command.
    pub elapsed_ms: u64,
    /// Milliseconds from requesting the token to sending this request.
    pub sent_elapsed_ms: Option<u64>,
    /// The session's sequence number, shared by its heartbeats and commands.
    pub seq: u32,
    /// What the command does.
    pub kind: CommandKind,
}

/// Commands that a device can stamp.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandKind {
    /// Marks the title as watched or unwatched, and may name the title that follows.
    Watched(Watched, Option<ContentId>),
    /// Removes the title from the continue-watching row until it is played.
    Dismissed,
    /// Undoes a dismissal.
    DismissalUndone,
}

impl OfflineCommand {
    /// Returns the registers to write. An incognito session writes none.
    ///
    /// `index` is the command's index within the request. It orders simultaneous commands, for
    /// example when the viewer marks a series as watched up to an episode.
    ///
    /// # Errors
    /// See [`RejectReason`]. The command is checked like a sample with the same event time.
    pub fn to_writes(
        &self,
        index: u32,
        claims: &Claims,
        state: &TitleState,
        now: WallTime,
    ) -> Result<Vec<Write>, RejectReason> {
        if self.content.as_ref().is_some_and(|content| *content != claims.title.content) {
            return Err(RejectReason::TokenMismatch { field: "content" });
        }
        let max_elapsed_ms = self.elapsed_ms.max(self.sent_elapsed_ms.unwrap_or_default());
        check_claims((Some(self.elapsed_ms), max_elapsed_ms), claims, state, now)?;
        let time = claims.anchor.plus_ms(self.elapsed_ms);
        if time > claims.expires {
            return Err(RejectReason::Expired);
        }
        check_time(time)?;
        if claims.incognito {
            return Ok(Vec::new());
        }
        let stamp =
            Stamp { time, counter: self.seq.saturating_add(index), writer: *claims.session.as_bytes() };
        let mut writes = Vec::new();
        let (slot, value) = match &self.kind {
            CommandKind::Watched(mark, next) => {
                if let Some(next) = next {
                    let value = next.as_str().as_bytes().into();
                    writes.push(Write { key: claims.title.key(slot::NEXT), stamp, value });
                }
                (slot::WATCHED, mark.encode())
            }
            CommandKind::Dismissed => (slot::DISMISSED, Dismissal::Dismissed { position_ms: None }.encode()),
            CommandKind::DismissalUndone => (slot::DISMISSED, Dismissal::Undone.encode()),
        };
        writes.push(Write { key: claims.title.key(slot), stamp, value });
        Ok(writes)
    }
}

//! Decides what a viewer's command writes.
//!
//! A node syncs every command, because no later request would repair its loss.

use super::check_not_erased;
use crate::{
    crdt::{ContentId, WallTime},
    playback::{
        Bookmark, Claims, CommandContext, OfflineCommand, Policy, RejectReason, SessionId, TitleState,
        Watched, Write,
    },
};

/// A command for one title, which the node timestamps on arrival.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ViewerCommand {
    /// Marks the title as watched or unwatched.
    Mark {
        /// The mark to store.
        mark: Watched,
        /// The title that follows.
        next: Option<ContentId>,
    },
    /// Removes the title from the continue-watching row until it is played.
    Dismiss,
    /// Undoes a dismissal.
    UndoDismissal,
    /// Sets the resume point.
    SetPosition {
        /// A new session id, or the id of an earlier attempt if this is a retry.
        session: SessionId,
        /// The position.
        bookmark: Bookmark,
    },
}

/// Returns the writes for a command. The last write identifies the command.
pub fn decide_command(command: ViewerCommand, context: CommandContext<'_>, policy: &Policy) -> Vec<Write> {
    match command {
        ViewerCommand::Mark { mark, next } => {
            let mut writes = Vec::from_iter(next.map(|next| context.set_next(&next)));
            writes.push(context.mark_watched(mark));
            writes
        }
        ViewerCommand::Dismiss => vec![context.dismiss()],
        ViewerCommand::UndoDismissal => vec![context.undo_dismissal()],
        ViewerCommand::SetPosition { session, bookmark } => {
            let repeated = context.repeat_position(session, &bookmark, policy);
            repeated.unwrap_or_else(|| context.set_position(session, &bookmark, policy))
        }
    }
}

/// Returns the writes for a command that its device has timestamped. `index` is the command's index
/// within the request.
///
/// # Errors
/// See [`RejectReason`]. The command is checked like a heartbeat with the same event time.
pub fn decide_offline_command(
    command: &OfflineCommand,
    index: u32,
    claims: &Claims,
    state: &TitleState,
    now: WallTime,
) -> Result<Vec<Write>, RejectReason> {
    let writes = command.to_writes(index, claims, state, now)?;
    check_not_erased(&writes, state)?;
    Ok(writes)
}

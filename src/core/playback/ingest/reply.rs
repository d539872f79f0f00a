//! Decides what the response to a heartbeat contains, after the turn is committed.

use crate::{
    crdt::WallTime,
    playback::{Claims, HeartbeatSummary, ResumePoint, TitleState},
};

/// What a response contains besides the acknowledgement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeartbeatReply {
    /// Whether the heartbeat lost to another session.
    pub is_superseded: bool,
    /// The resume point, if the player may read it and has lost or gets a new token.
    pub resume_point: Option<ResumePoint>,
    /// Claims for a new token.
    pub renewed: Option<Claims>,
}

/// Builds the response to a heartbeat.
///
/// `title` is the committed state after the turn. `claims` are those of the heartbeat's token, or `None`
/// if it needs no new one. `sent_elapsed_ms` is the player's clock when it sent the request. A player
/// that [may not read](Claims::may_read) learns that it lost, but not the winning position.
pub fn reply(
    summary: &HeartbeatSummary,
    claims: Option<&Claims>,
    sent_elapsed_ms: u64,
    title: &TitleState,
    now: WallTime,
) -> HeartbeatReply {
    // Sessions that store nothing cannot lose.
    let winner = if summary.is_recorded {
        title.superseded_by(summary.session, summary.stamp, summary.ends_glance)
    } else {
        None
    };
    let is_superseded = winner.is_some();
    let renewed = claims.and_then(|claims| claims.renew_if_needed(sent_elapsed_ms, title, now));
    let mut resume_point = None;
    if claims.is_some_and(|claims| claims.may_read(now)) && (is_superseded || renewed.is_some()) {
        resume_point = Some(winner.unwrap_or_else(|| title.resume()));
    }
    HeartbeatReply { is_superseded, resume_point, renewed }
}

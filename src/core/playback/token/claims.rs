//! Sessions: the claims of their tokens, their timeline, and when they need a new token.
//!
//! A player's wall clock is not trusted. Its monotonic clock is, as long as it runs. The token
//! gives a session an *anchor* on the timeline that all replicas share, and the player counts from
//! there. The anchor is above everything that its reader was shown. So viewers beat what they have
//! read, through any node and with any clock skew.

use crate::{
    crdt::{TitleId, WallTime},
    playback::{Device, Policy, Series, SessionId, TitleState, policy::to_ms},
};

/// Maximum time by which a player's clock may be ahead of the node's: the time that its token took, skew
/// between nodes, and rounding.
pub const CLOCK_TOLERANCE_MS: u64 = 5_000;
/// Maximum difference between the clocks of two nodes that accept writes. Each can be 2 s off from a third one.
pub const CLOCKS_APART_MS_MAX: u64 = 4_000;
/// Maximum lag of a session behind a new anchor. Beyond it, the device slept, or its clock stopped.
pub const RENEW_BEHIND_MS: u64 = 60_000;
/// Maximum time by which a session may be ahead of a new anchor. Beyond it, its clock is too fast.
const RENEW_AHEAD_MS: u64 = 2_000;

/// Permissions of a token's holder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rights {
    /// May read the resume point.
    pub read: bool,
    /// May send heartbeats.
    pub write: bool,
}

impl Rights {
    /// Read and write permission, which a player needs.
    pub const ALL: Self = Self { read: true, write: true };
}

/// Claims about a session, signed by the replica set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claims {
    /// Profile and content.
    pub title: TitleId,
    /// Id of the session.
    pub session: SessionId,
    /// Name of the device. A heartbeat can override it.
    pub device: Option<Device>,
    /// The time at which elapsed time is 0.
    pub anchor: WallTime,
    /// The node's wall time when it issued the token, or a derived anchor. Player clocks that count
    /// more than the time since then are too fast.
    pub base: WallTime,
    /// Permissions of the holder.
    pub rights: Rights,
    /// Latest sample time that the token covers, on the session's own timeline.
    pub expires: WallTime,
    /// Key of the title's series. A heartbeat can override it.
    pub series: Option<Series>,
    /// Incognito: heartbeats are acknowledged, but not stored.
    pub incognito: bool,
    /// Whether the stream is live. A heartbeat can say so, too.
    pub live: bool,
    /// Whether the title may appear in the continue-watching row. A heartbeat can override it.
    pub row: Option<bool>,
}

impl Claims {
    /// Opens a session for a player that was shown `state`.
    pub fn open(
        title: TitleId,
        session: SessionId,
        device: Option<Device>,
        rights: Rights,
        state: &TitleState,
        now: WallTime,
        policy: &Policy,
    ) -> Self {
        let anchor = state.next_time(now);
        let expires = anchor.plus_ms(to_ms(policy.token_lifetime));
        Self {
            title,
            session,
            device,
            anchor,
            base: now,
            rights,
            expires,
            series: None,
            incognito: false,
            live: false,
            row: None,
        }
    }

    /// Creates the claims of a session that began without a token, at `anchor`.
    ///
    /// The base is the anchor, so the player's count is checked against that. The authorisation
    /// ends when that of a session opened `now` would, and covers everything before.
    pub fn open_offline(
        title: TitleId,
        session: SessionId,
        device: Option<Device>,
        rights: Rights,
        anchor: WallTime,
        now: WallTime,
        policy: &Policy,
    ) -> Self {
        let claims = Self::open(title, session, device, rights, &TitleState::default(), now, policy);
        Self { anchor, base: anchor, ..claims }
    }

    /// Moves the timeline to just after a time. The authorisation ends when it did before.
    #[must_use]
    pub fn anchored_after(self, time: WallTime) -> Self {
        let anchor = self.anchor.max(time.plus_ms(1));
        Self { anchor, expires: self.expires.plus_ms(anchor.ms_since(self.anchor)), ..self }
    }

    /// Returns claims for a new token if the player's time is far from the node's. `None` if it is not,
    /// or if the authorisation has expired.
    pub fn renew_if_needed(&self, sent_elapsed_ms: u64, state: &TitleState, now: WallTime) -> Option<Self> {
        let player_time = self.anchor.plus_ms(sent_elapsed_ms);
        let anchor = state.next_time(now);
        let is_needed =
            anchor.ms_since(player_time) > RENEW_BEHIND_MS || player_time.ms_since(anchor) > RENEW_AHEAD_MS;
        if is_needed { self.renew(sent_elapsed_ms, state, now) } else { None }
    }

    /// Moves the session to a new timeline: its elapsed time restarts, its `seq` continues.
    ///
    /// The new anchor is above the end of the old timeline, so the player's next reports are the
    /// latest, also at a node that lacks the last ones. A fast player clock counts only as far as nodes accept
    /// its reports, and the time that it gains is taken from the authorisation.
    ///
    /// Returns `None` if the authorisation has expired, because renewal never extends it.
    #[must_use]
    pub fn renew(&self, sent_elapsed_ms: u64, state: &TitleState, now: WallTime) -> Option<Self> {
        let remaining_ms = self.authorised_until().as_ms().checked_sub(now.as_ms())?;
        let elapsed_max_ms = now.ms_since(self.base) + CLOCK_TOLERANCE_MS;
        let timeline_end = self.anchor.plus_ms(sent_elapsed_ms.min(elapsed_max_ms));
        let anchor = state.next_time(now).max(timeline_end.plus_ms(1));
        // A player can gain `CLOCK_TOLERANCE_MS` with each renewal. If that moved the expiry too, it could
        // renew itself a token for event times years ahead, and overrule the viewer until then.
        let of_others =
            state.registers.iter().filter(|(_, found)| found.stamp.writer != *self.session.as_bytes());
        let start = TitleState { registers: of_others.cloned().collect(), ..state.clone() }.next_time(now);
        let expires = anchor.plus_ms(remaining_ms).min(self.expires.max(start.plus_ms(remaining_ms)));
        (anchor <= expires).then(|| Self { anchor, base: now, expires, ..self.clone() })
    }

    /// Whether the holder may see what other sessions have stored.
    ///
    /// A token still delivers its samples after the authorisation has ended, but reads nothing. The node's
    /// clock decides, because the player chooses the time of a sample.
    pub fn may_read(&self, now: WallTime) -> bool {
        self.rights.read && now <= self.authorised_until()
    }

    /// Wall time at which the authorisation ends. Renewal never makes it later.
    pub fn authorised_until(&self) -> WallTime {
        self.base.plus_ms(self.expires.ms_since(self.anchor))
    }
}

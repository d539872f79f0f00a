//! Turns a heartbeat into registers, or decides that there is nothing to write.
//!
//! Everything that depends on the current time, on settings or on age is checked here, once, and
//! never in a merge. What a heartbeat with a token and a time writes depends only on the two, and on
//! the settings of its profile. The node timestamps other heartbeats on arrival.

use std::sync::Arc;

use crate::{
    crdt::{Stamp, TitleId, WallTime},
    playback::{
        CLOCK_TOLERANCE_MS, COUNTS_FROM_MS, Claims, Completion, EndReport, Event, Heartbeat, PLAYED_MS_MIN,
        PlayerState, Policy, RejectReason, Sample, SessionId, TitleState, Write,
        ingest::{
            arrival::{
                add_earlier_glance, find_overtaken_time, is_changed_text, is_unmoved, keep_greater_length,
                renumber,
            },
            unsigned_end::{is_after_break, leave_after_seek, write_unsigned_end},
        },
        policy::{GLANCE_MS_MAX, GLANCE_TOLERANCE_MS, choose_slot, find_end, is_clip},
        slot,
    },
};

/// Minimum position of a stopped or failed player. Below it, the player never had a position.
pub const POSITION_MIN_MS: u64 = 1_000;

/// How the sender of a heartbeat is identified.
#[derive(Clone, Copy, Debug)]
pub enum Sender<'a> {
    /// By a token that the replica set signed.
    Signed(&'a Claims),
    /// By the names in the heartbeat, without a token.
    Unsigned {
        /// Profile and content.
        title: &'a TitleId,
        /// Id of the session.
        session: SessionId,
    },
}

impl<'a> Sender<'a> {
    /// The title that the sender is playing.
    pub const fn title(self) -> &'a TitleId {
        match self {
            Self::Signed(claims) => &claims.title,
            Self::Unsigned { title, .. } => title,
        }
    }

    const fn session(self) -> SessionId {
        match self {
            Self::Signed(claims) => claims.session,
            Self::Unsigned { session, .. } => session,
        }
    }

    const fn claims(self) -> Option<&'a Claims> {
        match self {
            Self::Signed(claims) => Some(claims),
            Self::Unsigned { .. } => None,
        }
    }
}

impl Heartbeat {
    /// Whether a token and `elapsed_ms` determine the event time. Otherwise the node timestamps the
    /// heartbeat on arrival.
    pub const fn has_event_time(&self, sender: Sender<'_>) -> bool {
        matches!(sender, Sender::Signed(_)) && self.elapsed_ms.is_some()
    }

    /// Whether the heartbeat carries a position to store. A start that fails, or has not reached
    /// the resume point yet, must not replace a real position.
    pub fn has_position(&self) -> bool {
        let is_short = self.played_ms.is_some_and(|played_ms| played_ms < PLAYED_MS_MIN);
        !is_reset(self) && (!is_short || self.is_chosen())
    }

    /// The playing time, if the player says that the viewing is short and that the viewer has not chosen it.
    fn glance_ms(&self) -> Option<u64> {
        let is_unchosen = self.deliberate == Some(false) && !self.is_chosen();
        self.played_ms.filter(|played_ms| is_unchosen && *played_ms < GLANCE_MS_MAX)
    }

    /// Whether the viewer chose the position, by seeking or restarting.
    fn is_chosen(&self) -> bool {
        self.deliberate == Some(true) || self.event == Event::Restarted
    }
}

/// An accepted heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Accepted {
    /// Registers to write in one batch, the position last. Empty if nothing has changed.
    pub writes: Vec<Write>,
    /// What the response needs once the writes are stored.
    pub summary: HeartbeatSummary,
}

/// What a node keeps of an accepted heartbeat until it responds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeartbeatSummary {
    /// Profile and content.
    pub title: TitleId,
    /// Id of the session.
    pub session: SessionId,
    /// When the viewer acted.
    pub stamp: Stamp,
    /// Whether the node stores the session. It does not if the session is incognito, or if the viewer
    /// has paused recording.
    pub is_recorded: bool,
    /// Whether the title resumes elsewhere only because the heartbeat has no field `deliberate`.
    pub lacks_deliberate: bool,
    /// Whether the player has come to rest after a glance, which can lose to an earlier position.
    pub ends_glance: bool,
}

/// Decides what a heartbeat writes. `state` is the stored state of its title.
///
/// # Errors
/// See [`RejectReason`]. Nothing has changed.
pub fn accept(
    heartbeat: &Heartbeat,
    sender: Sender<'_>,
    state: &TitleState,
    now: WallTime,
    policy: &Policy,
) -> Result<Accepted, RejectReason> {
    let session = sender.session();
    let claims = sender.claims();
    if let Some(claims) = claims {
        check_names(heartbeat, claims)?;
        let max_elapsed_ms = heartbeat.elapsed_ms.max(heartbeat.sent_elapsed_ms).unwrap_or_default();
        check_claims((heartbeat.elapsed_ms, max_elapsed_ms), claims, state, now)?;
    }
    let mut stamp = Stamp {
        time: find_time(heartbeat, claims, state, now)?,
        counter: heartbeat.seq.unwrap_or_default(),
        writer: *session.as_bytes(),
    };
    if !heartbeat.has_event_time(sender) {
        stamp.time = find_overtaken_time(heartbeat, session, state, now).unwrap_or(stamp.time);
        stamp.counter = heartbeat.order.unwrap_or(stamp.counter);
    }
    check_time(stamp.time)?;
    let is_incognito = claims.is_some_and(|claims| claims.incognito);
    let is_recorded = !is_incognito && !state.profile.settings.paused;
    let writes = if is_recorded { build_writes(heartbeat, sender, stamp, state, policy) } else { Vec::new() };
    let lacks_deliberate = heartbeat.deliberate.is_none()
        && writes.iter().any(|write| write.key.slot == slot::start(session))
        && state
            .resume()
            .position
            .is_some_and(|place| place.counts && place.sample.position_ms > heartbeat.position_ms);
    let ends_glance = heartbeat.event != Event::Playing && heartbeat.glance_ms().is_some();
    let title = sender.title().clone();
    let summary = HeartbeatSummary { title, session, stamp, is_recorded, lacks_deliberate, ends_glance };
    Ok(Accepted { writes, summary })
}

/// Returns the registers that a heartbeat of a recorded session writes, the position last.
fn build_writes(
    heartbeat: &Heartbeat,
    sender: Sender<'_>,
    stamp: Stamp,
    state: &TitleState,
    policy: &Policy,
) -> Vec<Write> {
    let title = sender.title();
    let session = sender.session();
    let claims = sender.claims();
    let mut sample = build_sample(heartbeat, claims);
    let mut writes = Vec::new();
    if let Some(text) = &heartbeat.state {
        let state = PlayerState { text: Arc::clone(text), position_ms: sample.position_ms };
        writes.push(Write { key: title.key(slot::state(session)), stamp, value: state.encode() });
    }
    if let Some(next) = &heartbeat.next {
        writes.push(Write { key: title.key(slot::NEXT), stamp, value: next.as_str().as_bytes().into() });
    }
    // The node would timestamp this heartbeat on arrival, so a paused TV that is turned off the
    // next morning would win over the phone.
    if !heartbeat.has_event_time(sender) && is_unmoved(&sample, heartbeat.order, session, state) {
        writes.retain(|write| is_changed_text(write, state));
        if claims.is_none() && sample.event == Event::Stopped {
            writes.extend(leave_after_seek(title, session, state));
        }
        writes.extend(renumber(heartbeat, title, session, state));
        return writes;
    }
    if !heartbeat.has_position() {
        return writes;
    }

    if claims.is_none() {
        keep_greater_length(&mut sample, session, stamp.time, state);
    }
    // A live stream has no credits yet.
    let credits_ms = if is_live(heartbeat, claims) { None } else { heartbeat.credits_ms };
    let end = find_end(&sample, credits_ms, state.profile.settings.completed_percent(policy));
    if claims.is_none() && end.is_none() && is_after_break(session, stamp.time, state) {
        writes.extend(leave_after_seek(title, session, state));
    }
    let ends_short_title = end.is_some() && sample.has_own_credits(credits_ms);
    let counts = heartbeat.is_chosen() || ends_short_title || sample.position_ms >= COUNTS_FROM_MS;
    if counts && let Some(end) = end {
        let end = Completion { report: EndReport::new(sample.event, sample.position_ms), ..end };
        writes.push(match claims {
            Some(_) => write_end(title, stamp, &sample, end),
            None => write_unsigned_end(title, stamp, &sample, end, state),
        });
    }
    if end.is_none() && !is_live(heartbeat, claims) {
        sample.glance_ms = heartbeat.glance_ms();
    }
    // A title keeps only one start, so a viewing that has resumed early in the title is stored as a glance.
    let has_resumed = sample.glance_ms.is_some() && sample.glance_start_ms() > GLANCE_TOLERANCE_MS;
    // The position gets the greatest dot, so a client that waits for it sees the other writes too.
    if !counts && !has_resumed {
        // A separate slot keeps a film that starts by accident from replacing a real position.
        let value = Sample { glance_ms: None, ..sample }.encode();
        writes.push(Write { key: title.key(slot::start(session)), stamp, value });
        return writes;
    }
    if claims.is_none() && !heartbeat.names_session() {
        sample.glance_ms = add_earlier_glance(&sample, session, state).filter(|ms| *ms < GLANCE_MS_MAX);
    }
    let mut position = write_position(title, stamp, &sample);
    let is_numbered = !heartbeat.has_event_time(sender) && heartbeat.names_session();
    if is_numbered && heartbeat.order.is_some_and(|order| order % 2 == 0) {
        position.key.slot = slot::even(position.key.slot);
    }
    writes.push(position);
    writes
}

/// Returns the register of a position beyond the start.
pub(super) fn write_position(title: &TitleId, stamp: Stamp, sample: &Sample) -> Write {
    let slot = choose_slot(sample, SessionId::from_bytes(stamp.writer));
    Write { key: title.key(slot), stamp, value: sample.encode() }
}

/// Returns the register of an end that a sample has reached.
pub(super) fn write_end(title: &TitleId, stamp: Stamp, sample: &Sample, end: Completion) -> Write {
    let session = SessionId::from_bytes(stamp.writer);
    let session = match end.report {
        EndReport::Seeked { .. } => session.of_seek(stamp.time),
        _ if sample.duration_ms.is_some_and(is_clip) => session.of_clip(),
        EndReport::Ended | EndReport::Stopped | EndReport::Other => session,
    };
    // The counter is dropped because `stopped` may follow at the same event time. The values then
    // break the tie, and the certain end wins.
    let stamp = Stamp { counter: 0, ..stamp };
    Write { key: title.key(slot::completed(session)), stamp, value: end.encode() }
}

fn check_names(heartbeat: &Heartbeat, claims: &Claims) -> Result<(), RejectReason> {
    let Claims { title, session, .. } = claims;
    let field = if heartbeat.profile.as_ref().is_some_and(|profile| *profile != title.profile) {
        "profile"
    } else if heartbeat.content.as_ref().is_some_and(|content| *content != title.content) {
        "content"
    } else if heartbeat.session.is_some_and(|own| own != *session) {
        "session"
    } else {
        return Ok(());
    };
    Err(RejectReason::TokenMismatch { field })
}

/// Checks whether a token covers a sample at `elapsed_ms`, from a player whose clock counted `max_elapsed_ms`.
pub(super) fn check_claims(
    (elapsed_ms, max_elapsed_ms): (Option<u64>, u64),
    claims: &Claims,
    state: &TitleState,
    now: WallTime,
) -> Result<(), RejectReason> {
    if !claims.rights.write {
        return Err(RejectReason::TokenReadOnly);
    }
    // The checks run in the order in which a player can fix the errors.
    if let Some(tombstone) = state.tombstone()
        && claims.anchor <= tombstone.time
    {
        // A node without the tombstone can open a session during its clock-skew margin. What follows that counts.
        let is_covered =
            elapsed_ms.is_some_and(|elapsed_ms| claims.anchor.plus_ms(elapsed_ms) <= tombstone.time);
        let is_opened_before =
            state.erasure_requested_at().is_some_and(|requested_at| claims.base <= requested_at);
        if is_covered || is_opened_before {
            return Err(RejectReason::Erased);
        }
    }
    let excess_ms = max_elapsed_ms.saturating_sub(now.ms_since(claims.base));
    if excess_ms > CLOCK_TOLERANCE_MS { Err(RejectReason::ClientClockAhead { excess_ms }) } else { Ok(()) }
}

/// Returns the event time of the sample: the anchor of its token plus the elapsed time, or else its arrival.
///
/// Expiry is checked against the time of the sample, however late it arrives.
fn find_time(
    heartbeat: &Heartbeat,
    claims: Option<&Claims>,
    state: &TitleState,
    now: WallTime,
) -> Result<WallTime, RejectReason> {
    let Some(claims) = claims else { return Ok(state.next_time(now)) };
    let Some(elapsed_ms) = heartbeat.elapsed_ms else {
        let is_covered = now <= claims.authorised_until();
        return if is_covered {
            Ok(state.next_time(now).max(claims.anchor))
        } else {
            Err(RejectReason::Expired)
        };
    };
    let time = claims.anchor.plus_ms(elapsed_ms);
    if time <= claims.expires { Ok(time) } else { Err(RejectReason::Expired) }
}

pub(super) fn check_time(time: WallTime) -> Result<(), RejectReason> {
    if time >= WallTime::YEAR_2200 { Err(RejectReason::TimeOutOfRange) } else { Ok(()) }
}

fn is_live(heartbeat: &Heartbeat, claims: Option<&Claims>) -> bool {
    heartbeat.live.unwrap_or_else(|| claims.is_some_and(|claims| claims.live))
}

fn build_sample(heartbeat: &Heartbeat, claims: Option<&Claims>) -> Sample {
    // A live stream has no length or end yet.
    let is_live = is_live(heartbeat, claims);
    Sample {
        position_ms: heartbeat.position_ms,
        duration_ms: if is_live { None } else { heartbeat.duration_ms },
        event: if is_live && heartbeat.event == Event::Ended { Event::Stopped } else { heartbeat.event },
        rate_thousandths: heartbeat.rate_thousandths,
        device: heartbeat.device.clone().or_else(|| claims?.device.clone()),
        series: heartbeat.series.clone().or_else(|| claims?.series.clone()),
        row: heartbeat.row.or_else(|| claims?.row),
        has_marker: false,
        glance_ms: None,
        is_chosen: heartbeat.is_chosen(),
    }
    .with_credits(heartbeat.credits_ms)
}

/// Whether the player has no position, because it did not start, or no longer has one.
fn is_reset(heartbeat: &Heartbeat) -> bool {
    matches!(heartbeat.event, Event::Stopped | Event::Failed) && heartbeat.position_ms < POSITION_MIN_MS
}

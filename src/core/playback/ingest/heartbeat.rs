//! Parses and validates heartbeats. All fields of a [`Heartbeat`] are within their limits.

use std::sync::Arc;

use serde::Deserialize;
use utoipa::ToSchema;

use crate::{
    crdt::{ContentId, ProfileId, TitleId},
    playback::{
        self, Device, Event, InvalidRequest, POSITION_MIN_MS, Request, Sample, SessionId,
        fields::{
            self, Content, Count, Length, Milliseconds, Playhead, Profile, Rate, Series, Session, State,
            Token,
        },
        json,
    },
};

/// Maximum heartbeats per request. More than fit the body limit with a token each.
pub const HEARTBEATS_MAX: usize = 512;

/// Why a token alone does not protect a position from late heartbeats.
const LACKS_ELAPSED_MS: &str = "cannot give an event time without `elapsed_ms`, so this heartbeat is \
    timestamped on arrival and, if delayed, could override another device. Send the time since you \
    requested the token";

/// The reverse of [`LACKS_ELAPSED_MS`].
const LACKS_TOKEN: &str = "cannot give an event time without `token`, so this heartbeat is timestamped on \
    arrival and, if delayed, could override another device. Open a session and send its token";

/// A player's report of one sample.
///
/// Only the title, or a token, and the position are required. Other fields of the JSON object are
/// ignored if they have no meaning, and `null` counts as absent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Heartbeat {
    /// Token that the sample was taken under. Not always the newest.
    pub token: Option<String>,
    /// Profile of the viewer. Must match the token, if there is one.
    pub profile: Option<ProfileId>,
    /// Content that is played. Must match the token, if there is one.
    pub content: Option<ContentId>,
    /// Id of the session. Must match the token, if there is one.
    pub session: Option<SessionId>,
    /// Name of the device.
    pub device: Option<Device>,
    /// The player's sequence number for heartbeats of this session.
    pub seq: Option<u32>,
    /// Place among the heartbeats of its session, if the player has stated one.
    pub order: Option<u32>,
    /// Milliseconds from requesting the token to taking the sample. Without it, the node stamps the
    /// sample on arrival.
    pub elapsed_ms: Option<u64>,
    /// Milliseconds from requesting the token to sending this request.
    pub sent_elapsed_ms: Option<u64>,
    /// Position of the playhead in milliseconds.
    pub position_ms: u64,
    /// Length of the title in milliseconds.
    pub duration_ms: Option<u64>,
    /// Start of the credits in milliseconds.
    pub credits_ms: Option<u64>,
    /// What the player was doing.
    pub event: Event,
    /// Playback rate in thousandths.
    pub rate_thousandths: i32,
    /// Playing time of the viewing in milliseconds.
    pub played_ms: Option<u64>,
    /// Whether the viewer has chosen the position. `None` counts as `false`, but the player may not know the field.
    pub deliberate: Option<bool>,
    /// Key of the title's series.
    pub series: Option<playback::Series>,
    /// Whether the stream is live, so that it has no length or end yet. `None` leaves that to the token.
    pub live: Option<bool>,
    /// Whether the title may appear in the continue-watching row.
    pub row: Option<bool>,
    /// Opaque text to store with the position.
    pub state: Option<Arc<str>>,
    /// The title that follows this one, such as the next episode.
    pub next: Option<ContentId>,
    /// The fields that were ignored, because they have no meaning or no effect.
    pub ignored: Vec<json::Ignored>,
}

/// A heartbeat. Requires either a `token`, or `profile` and `content`. Invalid values in optional
/// fields are ignored.
#[derive(Default, Deserialize, ToSchema, Debug)]
#[schema(as = Heartbeat, example = json!({
    "profile": "ada", "content": "metropolis", "session": "0f8fad5b-d9cb-469f-a165-70867728950e", "device": "TV",
    "position_ms": 61_000, "duration_ms": 9_180_000,
    "credits_ms": 9_000_000, "event": "playing", "rate": 1.0, "played_ms": 60_000, "deliberate": false,
    "series": "silent films",
}))]
#[expect(missing_docs, reason = "their types describe some fields")]
pub struct RawHeartbeat {
    /// The token in use when the sample was taken, even if it has since been renewed.
    pub token: Option<Token>,
    pub profile: Option<Profile>,
    pub content: Option<Content>,
    pub session: Option<Session>,
    pub device: Option<fields::Device>,
    pub seq: Option<Count>,
    /// Time from requesting the token to taking the sample.
    pub elapsed_ms: Option<Milliseconds>,
    /// Time from requesting the token to sending this request.
    pub sent_elapsed_ms: Option<Milliseconds>,
    /// Playhead position.
    pub position_ms: Playhead,
    /// Length of the title.
    pub duration_ms: Option<Length>,
    /// Where the credits begin.
    pub credits_ms: Option<Length>,
    /// Defaults to `playing`.
    pub event: Option<fields::Event>,
    pub rate: Option<Rate>,
    /// Playing time since the player last asked for the resume point.
    pub played_ms: Option<Milliseconds>,
    /// True once the viewer seeks or restarts, until the position jumps back on its own. If false, a short
    /// viewing at an old position does not replace the resume point.
    pub deliberate: Option<bool>,
    pub series: Option<Series>,
    /// Whether the stream is live, with no length or end yet.
    pub live: Option<bool>,
    /// If false, the title does not appear in continue watching.
    pub row: Option<bool>,
    /// Text to store with the position.
    pub state: Option<State>,
    /// The next title, which continue watching offers once this one ends.
    pub next: Option<Content>,
    #[schema(ignore, value_type = Option<bool>)]
    pub incognito: Option<fields::NotIncognito>,
}

impl Request for RawHeartbeat {
    /// A new field is lenient by default, so a bad value never costs the viewer a position.
    fn is_lenient(field: &str) -> bool {
        !matches!(field, "token" | "profile" | "content" | "position_ms" | "incognito")
    }

    fn unused_fields(&self) -> Vec<json::Ignored> {
        let mut unused = Vec::new();
        let has_token = self.token.is_some();
        for (is_unused, name, reason) in [
            (has_token && self.elapsed_ms.is_none(), "token", LACKS_ELAPSED_MS),
            (!has_token && self.elapsed_ms.is_some(), "elapsed_ms", LACKS_TOKEN),
        ] {
            if is_unused {
                unused.push(json::Ignored::new(name, reason));
            }
        }
        // The length of a live stream is that of its window.
        if self.live != Some(true) {
            unused.extend(Length::report_misfit(self.duration_ms.as_ref(), self.position_ms.0));
        }
        unused
    }
}

impl From<RawHeartbeat> for Heartbeat {
    fn from(raw: RawHeartbeat) -> Self {
        let mut position_ms = raw.position_ms.0;
        let duration_ms = Length::of_title(raw.duration_ms.as_ref(), position_ms);
        let event = raw.event.map_or(Event::Playing, Into::into);
        // Some players reset their playhead before they report the end.
        if event == Event::Ended && position_ms < POSITION_MIN_MS {
            position_ms = duration_ms.unwrap_or(position_ms);
        }
        let seq = raw.seq.map(Into::into);
        let elapsed_ms: Option<u64> = raw.elapsed_ms.map(Into::into);
        Self {
            order: seq.or_else(|| elapsed_ms.filter(|_| raw.session.is_some())?.try_into().ok()),
            token: raw.token.map(Into::into),
            profile: raw.profile.map(Into::into),
            content: raw.content.map(Into::into),
            session: raw.session.map(Into::into),
            device: raw.device.map(Into::into),
            seq,
            elapsed_ms,
            sent_elapsed_ms: raw.sent_elapsed_ms.map(Into::into),
            position_ms,
            duration_ms,
            credits_ms: raw.credits_ms.and_then(Into::into),
            event,
            rate_thousandths: raw.rate.map_or(Sample::NORMAL_RATE, Into::into),
            played_ms: raw.played_ms.map(Into::into),
            deliberate: raw.deliberate,
            series: raw.series.map(Into::into),
            live: raw.live,
            row: raw.row,
            state: raw.state.map(Into::into),
            next: raw.next.map(Into::into),
            ignored: Vec::new(),
        }
    }
}

impl Heartbeat {
    /// Parses a JSON object.
    ///
    /// # Errors
    /// See [`InvalidRequest`]. It names the field and what to send instead.
    pub fn from_json(json: &[u8]) -> Result<Self, InvalidRequest> {
        let (raw, ignored) = json::parse::<RawHeartbeat>(json)?;
        Ok(Self { ignored, ..raw.into() })
    }

    /// Whether the heartbeat has its own session, and not the default one of its device.
    pub(super) const fn names_session(&self) -> bool {
        self.session.is_some() || self.token.is_some()
    }

    /// Returns the title and the session of a heartbeat without a token.
    ///
    /// # Errors
    /// `profile` or `content` is missing.
    pub fn title_and_session(&self) -> Result<(TitleId, SessionId), InvalidRequest> {
        let Some(profile) = self.profile.clone() else {
            return Err(InvalidRequest::new("profile", "is missing: send the viewer's profile, or a token"));
        };
        let Some(content) = self.content.clone() else {
            return Err(InvalidRequest::new("content", "is missing: send the title's id or a token"));
        };
        let device = self.device.as_ref().map(Device::as_str);
        let session = self.session.unwrap_or_else(|| SessionId::from_device(device));
        Ok((TitleId { profile, content }, session))
    }
}

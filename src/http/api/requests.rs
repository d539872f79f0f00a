//! The bodies of requests: what clients send, and what the `OpenAPI` document says.

use playmark_core::{
    crdt::WallTime,
    playback::{
        self, Bookmark, HEARTBEATS_MAX, RawHeartbeat, RawRow, Request,
        fields::{
            self, Content, Count, Device, Length, Milliseconds, Percent, Playhead, Profile, Series, Session,
            Timestamp, Token,
        },
        json::Ignored,
    },
};
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::{
    ToSchema,
    openapi::{RefOr, Schema},
};

use crate::{
    api::schemas::{self, Cursor, lines},
    server::openapi::with_dependencies,
};

/// Maximum number of titles in a request for resume points: more than a screen shows.
pub const BATCH_TITLES_MAX: usize = 100;

/// Maximum number of offline sessions in a request: a long flight, on every device of a family.
pub const SYNC_SESSIONS_MAX: usize = 64;

/// Maximum number of offline commands in a request. Each needs its own turn of the driver.
pub const SYNC_COMMANDS_MAX: usize = 64;

// The schemas below repeat these limits, because attributes accept only literals.
const _: () = assert!(HEARTBEATS_MAX == 512 && BATCH_TITLES_MAX == 100);
const _: () = assert!(SYNC_SESSIONS_MAX == 64 && SYNC_COMMANDS_MAX == 64);

/// The schemas that the document needs although no operation refers to them.
pub(crate) fn additional_schemas() -> Vec<(String, RefOr<Schema>)> {
    let mut all = [fields::schemas(), schemas::all()].concat();
    all.extend(with_dependencies::<OfflineSession>());
    all.extend(with_dependencies::<Command>());
    all
}

lines! { HeartbeatLines of RawHeartbeat }
lines! { ImportLines of RawRow }

/// A session to open.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"profile": "ada", "content": "metropolis", "device": "TV", "series": "silent films", "incognito": false}))]
pub(crate) struct OpenSession {
    pub(super) profile: Profile,
    pub(super) content: Content,
    pub(super) device: Option<Device>,
    pub(super) series: Option<Series>,
    /// If true, the node acknowledges the session's heartbeats but stores nothing.
    pub(super) incognito: Option<bool>,
    /// Whether the stream is live, with no length or end yet.
    pub(super) live: Option<bool>,
    /// If false, the title does not appear in continue watching.
    pub(super) row: Option<bool>,
}

impl Request for OpenSession {
    fn is_lenient(field: &str) -> bool {
        !matches!(field, "profile" | "content" | "incognito" | "live")
    }
}

/// The titles to get resume points for.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"contents": ["metropolis", "nosferatu"], "tokens": true}))]
pub(crate) struct BatchGetResumePoints {
    #[schema(max_items = 100)]
    pub(super) contents: Vec<Content>,
    /// Whether each resume point comes with a session token.
    pub(super) tokens: Option<bool>,
    #[serde(rename = "incognito")]
    #[schema(ignore, value_type = Option<bool>)]
    _incognito: Option<fields::NotIncognito>,
}

impl Request for BatchGetResumePoints {}

/// A position that the viewer sets manually.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({
    "position_ms": 300_000, "duration_ms": 9_180_000, "credits_ms": 9_000_000, "device": "TV",
    "series": "silent films", "session": "import of Tuesday",
}))]
pub(crate) struct SetResumePoint {
    position_ms: Playhead,
    duration_ms: Option<Length>,
    credits_ms: Option<Length>,
    device: Option<Device>,
    series: Option<Series>,
    /// A name that makes retries idempotent: the same position under the same name is set once.
    pub(super) session: Option<Session>,
}

impl Request for SetResumePoint {
    fn is_lenient(field: &str) -> bool {
        !matches!(field, "position_ms" | "session")
    }

    fn unused_fields(&self) -> Vec<Ignored> {
        Vec::from_iter(Length::report_misfit(self.duration_ms.as_ref(), self.position_ms.0))
    }
}

impl From<SetResumePoint> for Bookmark {
    fn from(request: SetResumePoint) -> Self {
        let position_ms = request.position_ms.0;
        Self {
            position_ms,
            duration_ms: Length::of_title(request.duration_ms.as_ref(), position_ms),
            credits_ms: request.credits_ms.and_then(Into::into),
            device: request.device.map(Into::into),
            series: request.series.map(Into::into),
        }
    }
}

/// Whether the viewer has watched a title.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"watched": true}))]
pub(crate) struct MarkWatched {
    pub(super) watched: bool,
    /// The next title's id, such as the next episode.
    pub(super) next: Option<Content>,
    pub(super) series: Option<Series>,
    /// The player's position, if the title is still playing. Defaults to the stored position.
    pub(super) position_ms: Option<Playhead>,
}

impl Request for MarkWatched {}

/// Whether the viewer has removed a title from continue watching.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"dismissed": true}))]
pub(crate) struct Dismiss {
    pub(super) dismissed: bool,
}

impl Request for Dismiss {}

// The node's own copy may be stale, so it never fills in a missing field.
/// A profile's settings.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"recording": true, "completed_percent": 90}))]
pub(crate) struct UpdateSettings {
    /// If false, nodes acknowledge heartbeats but store only commands.
    recording: bool,
    /// Percentage at which a title counts as completed. Defaults to the node's setting.
    completed_percent: Option<Percent>,
}

impl Request for UpdateSettings {}

impl From<UpdateSettings> for playback::Settings {
    fn from(request: UpdateSettings) -> Self {
        Self { paused: !request.recording, completed_percent: request.completed_percent.map(Into::into) }
    }
}

// The request's items are parsed one by one, so that each can fail individually.
/// A device's offline activity and the cursor to fetch changes from.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({
    "profile": "ada",
    "sessions": [{
        "content": "metropolis", "session": "0f8fad5b-d9cb-469f-a165-70867728950e", "device": "Phone",
        "elapsed_ms": 3_600_000, "started_ago_ms": 7_200_000, "last_server_time_ms": 1_779_990_000_000_u64,
    }],
    "heartbeats": [],
    "commands": [],
    "cursor": "now",
}))]
pub(crate) struct Sync {
    pub(super) profile: Profile,
    #[schema(value_type = Option<Vec<OfflineSession>>, max_items = 64)]
    pub(super) sessions: Option<Vec<Box<RawValue>>>,
    #[schema(value_type = Option<Vec<RawHeartbeat>>, max_items = 512)]
    pub(super) heartbeats: Option<Vec<Box<RawValue>>>,
    #[schema(value_type = Option<Vec<Command>>, max_items = 64)]
    pub(super) commands: Option<Vec<Box<RawValue>>>,
    /// Return changes since this cursor. An empty string returns everything; `now` returns only a
    /// new cursor.
    #[schema(value_type = Option<Cursor>)]
    pub(super) cursor: Option<String>,
}

impl Request for Sync {}

/// A session that started without a token.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({
    "content": "metropolis", "session": "0f8fad5b-d9cb-469f-a165-70867728950e", "elapsed_ms": 3_600_000,
    "started_ago_ms": 7_200_000, "last_server_time_ms": 1_779_990_000_000_u64, "device": "Phone",
    "series": "silent films",
}))]
pub(crate) struct OfflineSession {
    content: Content,
    session: Session,
    /// The `elapsed_ms` of the latest sample.
    elapsed_ms: Milliseconds,
    /// Time since `elapsed_ms` was 0. Use a clock that runs during sleep, or failing that, the wall
    /// clock.
    started_ago_ms: Option<Timestamp>,
    /// The last node time the device had seen when the session started.
    last_server_time_ms: Option<Timestamp>,
    device: Option<Device>,
    series: Option<Series>,
    #[serde(rename = "incognito")]
    #[schema(ignore, value_type = Option<bool>)]
    _incognito: Option<fields::NotIncognito>,
}

impl Request for OfflineSession {}

impl From<OfflineSession> for playback::OfflineSession {
    fn from(request: OfflineSession) -> Self {
        Self {
            content: request.content.into(),
            session: request.session.into(),
            device: request.device.map(Into::into),
            series: request.series.map(Into::into),
            elapsed_ms: request.elapsed_ms.into(),
            started_ago_ms: request.started_ago_ms.map(Into::into),
            last_server_time: request.last_server_time_ms.map(|time| WallTime::from_ms(time.0)),
        }
    }
}

/// A viewer's command: exactly one of `watched`, `dismissed` and `position`.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({
    "token": "pm1.…", "content": "metropolis", "elapsed_ms": 3_600_000, "sent_elapsed_ms": 3_600_000, "seq": 2,
    "watched": true,
}))]
pub(crate) struct Command {
    pub(super) token: Token,
    pub(super) content: Option<Content>,
    pub(super) elapsed_ms: Milliseconds,
    pub(super) sent_elapsed_ms: Option<Milliseconds>,
    pub(super) seq: Count,
    pub(super) watched: Option<bool>,
    /// Id of the title that follows a watched one.
    pub(super) next: Option<Content>,
    /// The series of a marked title.
    pub(super) series: Option<Series>,
    /// The player's position, if the title was marked while playing.
    pub(super) position_ms: Option<Playhead>,
    /// `true` removes the title from continue watching; `false` restores it.
    pub(super) dismissed: Option<bool>,
    // Parsed separately, so that its unknown fields are reported too.
    #[schema(value_type = Option<CommandPosition>)]
    pub(super) position: Option<Box<RawValue>>,
}

impl Request for Command {
    fn unused_fields(&self) -> Vec<Ignored> {
        let mut unused = Vec::new();
        for (name, is_sent) in [
            ("next", self.next.is_some()),
            ("series", self.series.is_some()),
            ("position_ms", self.position_ms.is_some()),
        ] {
            if is_sent && self.watched.is_none() {
                unused.push(Ignored::new(name, "has no effect without `watched`"));
            }
        }
        unused
    }
}

/// A position that the viewer set manually.
#[derive(Deserialize, ToSchema)]
pub(crate) struct CommandPosition {
    pub(super) position_ms: Playhead,
    pub(super) duration_ms: Option<Length>,
    pub(super) credits_ms: Option<Length>,
    pub(super) device: Option<Device>,
    pub(super) series: Option<Series>,
}

impl Request for CommandPosition {
    fn unused_fields(&self) -> Vec<Ignored> {
        Vec::from_iter(Length::report_misfit(self.duration_ms.as_ref(), self.position_ms.0))
    }
}

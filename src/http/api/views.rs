//! Resume points, positions and settings as players see them.

use std::sync::Arc;

use playmark_core::{
    crdt::{Stamp, TitleId},
    playback::{
        Policy, ResumePoint, RowStatus, Series, SessionExplanation, SessionPosition, Settings, TitleState,
        explain, fields, slot::TOMBSTONE,
    },
};
use serde::Serialize;

use crate::server::App;

/// Time of a viewer's action.
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = Stamp)]
pub(super) struct StampView {
    /// Milliseconds since 1970, by the clocks of the nodes.
    time_ms: u64,
    counter: u32,
}

/// The last position of a session.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = Position)]
pub(super) struct PositionView {
    /// Its session.
    session: String,
    device: Option<String>,
    /// Position of the last activity.
    position_ms: u64,
    duration_ms: Option<u64>,
    series: Option<String>,
    #[schema(value_type = fields::Event)]
    event: &'static str,
    stamp: StampView,
    /// Text that the player stored.
    #[schema(value_type = Option<fields::State>)]
    state: Option<Arc<str>>,
    /// Position at which the player sent `state`. Absent if that is inherited from the title before.
    state_position_ms: Option<u64>,
}

impl From<Stamp> for StampView {
    fn from(stamp: Stamp) -> Self {
        Self { time_ms: stamp.time.as_ms(), counter: stamp.counter }
    }
}

impl From<&SessionPosition> for PositionView {
    fn from(position: &SessionPosition) -> Self {
        let SessionPosition { session, stamp, sample, state, .. } = position;
        Self {
            session: session.to_string(),
            device: sample.device.as_ref().map(|device| device.as_str().to_owned()),
            position_ms: sample.position_ms,
            duration_ms: sample.duration_ms,
            series: to_text(sample.series.as_ref()),
            event: sample.event.as_str(),
            stamp: (*stamp).into(),
            state: state.as_ref().map(|state| Arc::clone(&state.text)),
            state_position_ms: state.as_ref().map(|state| state.position_ms),
        }
    }
}

impl PositionView {
    /// Sets the series of the title, which another position may name.
    pub(super) fn with_series(self, series: Option<&Series>) -> Self {
        Self { series: to_text(series), ..self }
    }

    /// Sets the text of an earlier title, unless the position has one. It belongs to no position of this title.
    pub(super) fn or_state(self, inherited: Option<&Arc<str>>) -> Self {
        Self { state: self.state.or_else(|| inherited.cloned()), ..self }
    }
}

/// The key of a series, as responses have it.
pub(super) fn to_text(series: Option<&Series>) -> Option<String> {
    series.map(|series| series.as_str().to_owned())
}

/// Where to resume a title. Without a position, `position_ms` is `null`, and the fields of the
/// position are absent, except for a `series` that a mark has named.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = ResumePoint)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field that players read")]
pub(super) struct ResumeView {
    profile: String,
    content: String,
    #[serde(flatten)]
    #[schema(value_type = OptionalPosition)]
    position: ResumePositionView,
    resume_position_ms: u64,
    completed: bool,
    watched: bool,
    plays: usize,
    dismissed: bool,
    /// The title that follows this one.
    next: Option<String>,
    /// The positions of other sessions, the latest first.
    alternatives: Vec<PositionView>,
    pub(super) dot: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    erased: bool,
    /// Whether the node may lack recent writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) stale: bool,
    pub(super) explanation: Option<ExplanationView>,
    /// Session token for heartbeats. Not part of the `ETag`.
    pub(super) token: Option<String>,
    pub(super) anchor_ms: Option<u64>,
}

/// The position of a title. If it has none, `position_ms` is null, and only `series` may be present.
#[derive(Serialize, utoipa::ToSchema)]
struct OptionalPosition {
    /// Position of the last activity.
    #[schema(required)]
    position_ms: Option<u64>,
    session: Option<String>,
    device: Option<String>,
    duration_ms: Option<u64>,
    series: Option<String>,
    #[schema(value_type = Option<fields::Event>)]
    event: Option<String>,
    stamp: Option<StampView>,
    /// Text that the player stored.
    #[schema(value_type = Option<fields::State>)]
    state: Option<String>,
    state_position_ms: Option<u64>,
}

/// The position of a title, if it has one.
#[derive(Serialize)]
#[serde(untagged)]
enum ResumePositionView {
    Position(PositionView),
    None {
        position_ms: (),
        #[serde(skip_serializing_if = "Option::is_none")]
        series: Option<String>,
    },
}

impl ResumeView {
    pub(super) fn from_state(app: &App, title: &TitleId, state: &TitleState) -> Self {
        let point = state.resume();
        let erased = point.latest.is_none() && state.register(TOMBSTONE).is_some();
        Self { erased, ..Self::new(app, title, &point) }
    }

    /// Returns `None` if the viewer has done nothing with the title. A mark is enough.
    pub(super) fn if_any(app: &App, title: &TitleId, point: &ResumePoint) -> Option<Self> {
        point.latest.map(|_| Self::new(app, title, point))
    }

    pub(super) fn new(app: &App, title: &TitleId, point: &ResumePoint) -> Self {
        let position = match &point.position {
            Some(position) => {
                ResumePositionView::Position(PositionView::from(position).with_series(point.series()))
            }
            None => ResumePositionView::None { position_ms: (), series: to_text(point.series()) },
        };
        Self {
            profile: title.profile.name().to_owned(),
            content: title.content.as_str().to_owned(),
            position,
            resume_position_ms: point.resume_position_ms(app.node.now().wall),
            completed: point.completed,
            watched: point.watched,
            plays: point.ends.len(),
            dismissed: point.is_dismissed(),
            next: point.next.as_ref().map(|next| next.as_str().to_owned()),
            alternatives: point.alternatives.iter().map(Into::into).collect(),
            dot: point.position.as_ref().map(|position| position.dot.to_string()),
            erased: false,
            stale: false,
            explanation: None,
            token: None,
            anchor_ms: None,
        }
    }
}

/// The reasons for a resume point, or for its absence.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = Explanation)]
pub(super) struct ExplanationView {
    /// Everything up to this stamp has been erased.
    erased: Option<StampView>,
    dismissed: Option<StampView>,
    /// The latest end, or mark as watched or unwatched.
    marked: Option<StampView>,
    /// Whether the title is in the continue-watching row, or why not.
    row: &'static str,
    /// All sessions, the winner first.
    sessions: Vec<ConsideredSession>,
}

/// A session, and why it won or lost.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
struct ConsideredSession {
    session: String,
    verdict: &'static str,
    stamp: StampView,
    position: Option<PositionView>,
}

impl ExplanationView {
    pub(super) fn new(title: &TitleState) -> Self {
        let point = title.resume();
        let mut sessions = Vec::new();
        for SessionExplanation { session, stamp, position, verdict } in explain(title) {
            sessions.push(ConsideredSession {
                session: session.to_string(),
                verdict: verdict.as_str(),
                stamp: stamp.into(),
                position: position.as_ref().map(Into::into),
            });
        }
        Self {
            erased: title.tombstone().map(Into::into),
            dismissed: point.dismissed.map(Into::into),
            marked: point.marked.map(|mark| mark.stamp.into()),
            row: RowStatus::from_resume_point(&point).as_str(),
            sessions,
        }
    }
}

/// The settings that apply.
#[derive(Serialize, utoipa::ToSchema)]
pub(super) struct EffectiveSettings {
    recording: bool,
    completed_percent: u8,
    /// The settings that the profile overrides. The others are the node's.
    overrides: Vec<&'static str>,
}

impl EffectiveSettings {
    pub(super) fn new(settings: &Settings, policy: &Policy) -> Self {
        let mut overrides = Vec::new();
        if settings.paused {
            overrides.push("recording");
        }
        if settings.completed_percent.is_some() {
            overrides.push("completed_percent");
        }
        Self { recording: !settings.paused, completed_percent: settings.completed_percent(policy), overrides }
    }
}

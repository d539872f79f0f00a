//! The results of heartbeats, as players see them.

use std::collections::BTreeMap;

use playmark_core::{
    crdt::{Dot, TitleId},
    playback::{Claims, Heartbeat, HeartbeatSummary, RejectReason},
};
use playmark_node::{HeartbeatReceipt, HeartbeatStatus};
use serde::Serialize;
use serde_json::{Map, Value};
use serde_with::{As, DisplayFromStr};

use crate::{
    api::{schemas, views::ResumeView},
    problems::Problem,
    server::{App, openapi::responses::ProblemDocument},
};

/// Why a node ignores a position near the start. Every developer who is new to the API runs into
/// this after a seek.
const LACKS_DELIBERATE: &str = "does not count in the first 90 s, so the title resumes at its later \
    position. Set `deliberate` to true if the viewer chose this position, or false if not";

/// The outcome of a heartbeat or command.
#[derive(Serialize, PartialEq, Eq, utoipa::ToSchema)]
#[serde(rename_all = "snake_case")]
pub(in crate::api) enum ItemStatus {
    /// The item was stored, and is current.
    Stored,
    /// There was nothing to write, or the item's session has a later position.
    Acknowledged,
    /// Another session wins over it.
    Superseded,
    /// The item was refused, and `problem` says why.
    Refused,
}

/// The result of a heartbeat or a command.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
pub(in crate::api) struct ItemResult {
    result: ItemStatus,
    /// The current write. Absent for a deferred heartbeat.
    #[serde(with = "As::<Option<DisplayFromStr>>")]
    #[schema(value_type = Option<schemas::Dot>)]
    pub(in crate::api) dot: Option<Dot>,
    /// A renewed token, if the player should switch to one.
    token: Option<String>,
    anchor_ms: Option<u64>,
    /// The resume point, if another session won or the token changed.
    #[schema(value_type = Option<ResumeView>)]
    resume: Option<Box<ResumeView>>,
    /// Fields that were invalid or had no effect, each with a suggested fix.
    ignored: Option<BTreeMap<String, String>>,
    /// Why the item was refused.
    #[schema(value_type = Option<ProblemDocument>)]
    problem: Option<Map<String, Value>>,
}

/// Heartbeat results.
#[derive(Serialize, utoipa::ToSchema)]
pub(in crate::api) struct HeartbeatResults {
    /// The results, in request order.
    pub(in crate::api) results: Vec<ItemResult>,
}

/// A heartbeat or a command that the node has not accepted.
#[derive(Clone)]
pub(in crate::api) struct Refusal {
    problem: Problem,
    /// A new token that lets a player continue although its clock is ahead.
    renewed: Option<RenewedToken>,
}

#[derive(Clone)]
struct RenewedToken {
    token: String,
    anchor_ms: u64,
}

impl Refusal {
    pub(super) fn new(app: &App, reason: RejectReason, renewed: Option<Claims>) -> Self {
        Self { problem: reason.into(), renewed: renewed.map(|claims| RenewedToken::sign(app, &claims)) }
    }

    /// Converts the refusal into the error for a single-heartbeat request.
    pub(in crate::api) fn to_problem(&self) -> Problem {
        let problem = self.problem.clone();
        let Some(RenewedToken { token, anchor_ms }) = self.renewed.clone() else { return problem };
        problem.with("token", token).with("anchor_ms", anchor_ms)
    }
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        Self { problem, renewed: None }
    }
}

impl RenewedToken {
    fn sign(app: &App, claims: &Claims) -> Self {
        tracing::debug!(session = %claims.session, "session token renewed");
        Self { token: app.sign(claims), anchor_ms: claims.anchor.as_ms() }
    }
}

impl From<Refusal> for ItemResult {
    fn from(Refusal { problem, renewed }: Refusal) -> Self {
        let mut result = Self::refused(problem.document());
        result.set_token(renewed);
        result
    }
}

impl From<Problem> for ItemResult {
    fn from(problem: Problem) -> Self {
        Refusal::from(problem).into()
    }
}

impl ItemResult {
    pub(in crate::api) fn new(result: ItemStatus, dot: Option<Dot>) -> Self {
        Self { result, dot, token: None, anchor_ms: None, resume: None, ignored: None, problem: None }
    }

    pub(in crate::api) fn refused(problem: Map<String, Value>) -> Self {
        Self { problem: Some(problem), ..Self::new(ItemStatus::Refused, None) }
    }

    pub(super) fn of_heartbeat(
        heartbeat: &Heartbeat,
        summary: &HeartbeatSummary,
        receipt: &HeartbeatReceipt,
    ) -> Self {
        let status = match receipt.status {
            HeartbeatStatus::Stored => ItemStatus::Stored,
            HeartbeatStatus::Acknowledged => ItemStatus::Acknowledged,
            HeartbeatStatus::Superseded => ItemStatus::Superseded,
        };
        let mut result = Self::new(status, receipt.dot);
        for field in &heartbeat.ignored {
            result.ignored.get_or_insert_default().insert(field.name.clone(), field.reason.clone());
        }
        if summary.lacks_deliberate {
            result.ignored.get_or_insert_default().insert("position_ms".into(), LACKS_DELIBERATE.into());
        }
        result
    }

    /// Adds the renewed token and the resume point of a receipt.
    pub(super) fn add_news(&mut self, app: &App, title: &TitleId, receipt: HeartbeatReceipt) {
        self.set_token(receipt.renewed.map(|claims| RenewedToken::sign(app, &claims)));
        self.resume = receipt.resume_point.map(|point| ResumeView::new(app, title, &point).into());
    }

    fn set_token(&mut self, renewed: Option<RenewedToken>) {
        if let Some(RenewedToken { token, anchor_ms }) = renewed {
            self.token = Some(token);
            self.anchor_ms = Some(anchor_ms);
        }
    }

    /// Whether the player's developer must see this result.
    pub(in crate::api) fn has_advice(&self) -> bool {
        self.ignored.is_some()
    }

    /// Whether the player must react: another session won, or the token changes.
    pub(in crate::api) fn must_react(&self) -> bool {
        self.result == ItemStatus::Superseded || self.token.is_some()
    }
}

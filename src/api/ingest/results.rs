//! The results of heartbeats, as players see them.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    slice::Iter,
};

use serde::Serialize;
use serde_json::{Map, Value};
use serde_with::{As, DisplayFromStr};

use crate::{
    api::{ingest::admission::Admitted, schemas, views::ResumeView},
    crdt::{Dot, WallTime, WriteResult},
    fairness::next_slice_for_title,
    node::{WriteOutcome, WriteResponse},
    playback::{self, Claims},
    server::{App, Problem, openapi::responses::ProblemDocument},
};

/// What became of a heartbeat or a command.
#[derive(Serialize, PartialEq, Eq, utoipa::ToSchema)]
#[serde(rename_all = "snake_case")]
pub(in crate::api) enum ItemStatus {
    /// It was stored, and is current.
    Stored,
    /// There was nothing to write, or its session has a later position.
    Acknowledged,
    /// Another session wins over it.
    Superseded,
    /// It has a `problem`.
    Refused,
}

/// The result of a heartbeat or a command.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
pub(in crate::api) struct ItemResult {
    result: ItemStatus,
    /// The write that is current now.
    #[serde(with = "As::<Option<DisplayFromStr>>")]
    #[schema(value_type = Option<schemas::Dot>)]
    pub(super) dot: Option<Dot>,
    /// A renewed token, if the player should switch to one.
    token: Option<String>,
    anchor_ms: Option<u64>,
    /// The resume point, if another session won or the token changes.
    resume: Option<ResumeView>,
    /// The members that were ignored because their values have no meaning, each with what to send instead.
    #[schema(value_type = Option<BTreeMap<String, String>>)]
    pub(super) ignored: Option<BTreeMap<&'static str, String>>,
    /// Why the item was refused.
    #[schema(value_type = Option<ProblemDocument>)]
    problem: Option<Map<String, Value>>,
}

/// The results of heartbeats.
#[derive(Serialize, utoipa::ToSchema)]
pub(in crate::api) struct HeartbeatResults {
    /// In the order of the request.
    pub(in crate::api) results: Vec<ItemResult>,
}

/// A renewed token is where accepted items have it.
impl From<Problem> for ItemResult {
    fn from(problem: Problem) -> Self {
        let mut problem = problem.document();
        let token = problem.remove("token").and_then(|token| token.as_str().map(str::to_owned));
        let anchor_ms = problem.remove("anchor_ms").and_then(|anchor_ms| anchor_ms.as_u64());
        Self { token, anchor_ms, problem: Some(problem), ..Self::new(ItemStatus::Refused, None) }
    }
}

impl ItemResult {
    pub(in crate::api) fn new(result: ItemStatus, dot: Option<Dot>) -> Self {
        Self { result, dot, token: None, anchor_ms: None, resume: None, ignored: None, problem: None }
    }

    /// Whether the player must react: another session won, or the token changes.
    pub(super) fn must_react(&self) -> bool {
        self.result == ItemStatus::Superseded || self.token.is_some()
    }
}

/// Creates the result of each heartbeat of a batch.
pub(super) async fn build_results(
    app: &App,
    admitted: Vec<Result<Admitted, Problem>>,
    written: &WriteResponse,
    now: WallTime,
) -> Result<Vec<ItemResult>, Problem> {
    let mut outcomes = written.outcomes.iter();
    let mut results = Vec::with_capacity(admitted.len());
    let last_of_sessions = find_last_of_sessions(&admitted);
    for (index, item) in admitted.into_iter().enumerate() {
        next_slice_for_title(index).await;
        let admitted = match item {
            Ok(admitted) => admitted,
            Err(problem) => {
                results.push(problem.into());
                continue;
            }
        };
        let claims = if last_of_sessions.contains(&index) { admitted.claims.as_deref() } else { None };
        results.push(match next_outcome(&mut outcomes, &admitted) {
            Ok(outcome) => build_result(app, &admitted, outcome, claims, now)?,
            Err(problem) => problem.into(),
        });
    }
    Ok(results)
}

/// Returns the index of the last heartbeat of each session. Only its result can have a renewed token and
/// the resume point.
fn find_last_of_sessions(admitted: &[Result<Admitted, Problem>]) -> HashSet<usize> {
    let mut last = HashMap::new();
    for (index, item) in admitted.iter().enumerate() {
        if let Ok(Admitted { accepted, .. }) = item {
            last.insert((&accepted.title, accepted.session), index);
        }
    }
    last.into_values().collect()
}

/// Returns the outcome of a heartbeat's last write, which is its position. `None` if it had nothing to
/// write. `outcomes` are those of the request, without those of earlier heartbeats.
///
/// # Errors
/// The position has already expired.
pub(super) fn next_outcome(
    outcomes: &mut Iter<'_, WriteOutcome>,
    admitted: &Admitted,
) -> Result<Option<WriteOutcome>, Problem> {
    let Some(last) = admitted.accepted.writes.len().checked_sub(1) else { return Ok(None) };
    let outcome = outcomes.nth(last).copied();
    match outcome.and_then(|outcome| outcome.rejected_before()) {
        Some(horizon) => Err(Problem::too_old(horizon)),
        None => Ok(outcome),
    }
}

/// Creates the result of a heartbeat from the state of its title after the write. Without `claims`, it
/// has neither a renewed token nor the resume point.
pub(super) fn build_result(
    app: &App,
    admitted: &Admitted,
    outcome: Option<WriteOutcome>,
    claims: Option<&Claims>,
    now: WallTime,
) -> Result<ItemResult, Problem> {
    let accepted = &admitted.accepted;
    let title = admitted.title(app)?;
    let reply = playback::reply(accepted, claims, admitted.sent_elapsed_ms, &title, now);
    let status = match outcome {
        _ if reply.is_superseded => ItemStatus::Superseded,
        Some(WriteOutcome { result: WriteResult::Stored, .. }) => ItemStatus::Stored,
        Some(_) | None => ItemStatus::Acknowledged,
    };
    // The current register of the session, or else the one that won over it.
    let mut dot = outcome.and_then(|outcome| outcome.current);
    if dot.is_none() && accepted.is_recorded {
        dot = title.session_register(accepted.session).map(|register| register.dot);
        // The dot of another session shows when the viewer last played.
        if admitted.claims.as_ref().is_none_or(|claims| claims.may_read(now)) {
            dot = dot.or_else(|| Some(title.resume().position?.dot));
        }
    }
    let mut result = ItemResult::new(status, dot);
    if let Some(claims) = reply.renewed {
        tracing::debug!(session = %claims.session, "session token renewed");
        result.token = Some(app.sign(&claims));
        result.anchor_ms = Some(claims.anchor.as_ms());
    }
    result.resume = reply.resume_point.map(|point| ResumeView::new(app, &accepted.title, &point));
    for member in &admitted.ignored {
        result.ignored.get_or_insert_default().insert(member.name, member.reason.clone());
    }
    Ok(result)
}

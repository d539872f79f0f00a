//! Commands of viewers: mark a title as watched, dismiss it, or set its resume point.
//!
//! The node that accepts a command sets its time, so a repeated request is a later command.
//! For a safe retry, clients name the position. We rejected idempotency keys: their store would have to
//! be replicated before the first response. We rejected `If-Match`, because a node knows only its own state.

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use playmark_core::{
    admission::ViewerCommand,
    crdt::TitleId,
    playback::{SessionId, Watched},
};
use playmark_node::DurabilityLevel;

use crate::{
    api::{
        params::{DurabilityQuery, TitleParams, write_headers},
        requests::{Dismiss, MarkWatched, SetResumePoint},
    },
    auth::RequestAuth,
    problems::Problem,
    server::{App, body::JsonBody},
};

#[utoipa::path(
    put,
    path = "/v1/profiles/{profile}/watched/{*content}",
    tag = "commands",
    summary = "Mark a title as watched or unwatched",
    description = "The latest mark overrides all earlier playback. Playback that continues for less than \
        30 s does not undo it. `next` is the title to play next.",
    params(TitleParams, DurabilityQuery),
    request_body = MarkWatched,
    responses((status = 204, description = "Applied and synced to disk.", headers(("Playmark-Dot"), ("Playmark-Durability")))),
)]
pub(crate) async fn mark_watched(
    State(app): State<App>,
    auth: RequestAuth,
    title: TitleId,
    durability: DurabilityLevel,
    JsonBody(MarkWatched { watched, next, series, position_ms }): JsonBody<MarkWatched>,
) -> Result<Response, Problem> {
    let mark = Watched { watched, position_ms: position_ms.map(Into::into), series: series.map(Into::into) };
    execute(&app, &auth, &title, ViewerCommand::Mark { mark, next: next.map(Into::into) }, durability).await
}

#[utoipa::path(
    put,
    path = "/v1/profiles/{profile}/dismissed/{*content}",
    tag = "commands",
    summary = "Dismiss a title from continue watching, or restore it",
    description = "The title reappears when it is played again. Send `false` to restore the title and its \
        series to their place in the list.",
    params(TitleParams, DurabilityQuery),
    request_body = Dismiss,
    responses((status = 204, description = "Applied and synced to disk.", headers(("Playmark-Dot"), ("Playmark-Durability")))),
)]
pub(crate) async fn dismiss(
    State(app): State<App>,
    auth: RequestAuth,
    title: TitleId,
    durability: DurabilityLevel,
    JsonBody(Dismiss { dismissed }): JsonBody<Dismiss>,
) -> Result<Response, Problem> {
    let command = if dismissed { ViewerCommand::Dismiss } else { ViewerCommand::UndoDismissal };
    execute(&app, &auth, &title, command, durability).await
}

#[utoipa::path(
    put,
    path = "/v1/profiles/{profile}/resume-points/{*content}",
    tag = "commands",
    summary = "Set the resume point",
    description = "Overrides every position this node holds for the title. Earlier positions remain as \
        alternatives. Set `session` to a name to make retries of the same position idempotent.",
    params(TitleParams, DurabilityQuery),
    request_body = SetResumePoint,
    responses((status = 204, description = "Applied and synced to disk.", headers(("Playmark-Dot"), ("Playmark-Durability")))),
)]
pub(crate) async fn set_resume_point(
    State(app): State<App>,
    auth: RequestAuth,
    title: TitleId,
    durability: DurabilityLevel,
    JsonBody(mut body): JsonBody<SetResumePoint>,
) -> Result<Response, Problem> {
    let name = body.session.take().map(Into::into);
    let session = name.unwrap_or_else(|| SessionId::from_random(rand::random()));
    execute(&app, &auth, &title, ViewerCommand::SetPosition { session, bookmark: body.into() }, durability)
        .await
}

async fn execute(
    app: &App,
    auth: &RequestAuth,
    title: &TitleId,
    command: ViewerCommand,
    durability: DurabilityLevel,
) -> Result<Response, Problem> {
    let _admitted = app.guard.limits.writes.admit(auth, &title.profile, 1)?;
    let receipt = app.ingest().execute(title, command, durability).await?;
    Ok((StatusCode::NO_CONTENT, write_headers(receipt.dot, receipt.durability)).into_response())
}

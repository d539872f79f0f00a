//! `POST /v1/sync`: uploads what a device did offline, and returns what it missed.
//!
//! The device may have hours of samples and commands, wrong clocks, and a link that loses
//! responses. So every part of the request is idempotent at any node:
//!
//! - Sessions get tokens derived from the device's clocks. Only the device stores them.
//! - Samples and commands have tokens, so retries write the same registers.
//! - A cursor returns the titles that have changed since.
//!
//! Items succeed or fail individually. Heartbeats and commands without a token are rejected. Only
//! their arrival could timestamp them, so each retry would be a new event. They have their own
//! endpoints.

mod changes;
mod commands;

use axum::{
    Json,
    extract::State,
    response::{IntoResponse, Response},
};
use playmark_core::{
    crdt::{ProfileId, WallTime},
    playback::{HEARTBEATS_MAX, Heartbeat, InvalidRequest, OfflineSession, TokenKeys, fields::Profile, json},
};
use playmark_node::{DurabilityLevel, ReadError};
use playmark_util::fairness::Slice;
use serde::Serialize;
use serde_json::{Map, Value, value::RawValue};

use self::{
    changes::{MissedChanges, Since},
    commands::{SyncCommand, Uploader},
};
use crate::{
    api::{
        ingest::ItemResult,
        params::check_open,
        params::{DurabilityQuery, write_headers},
        requests::{self, SYNC_COMMANDS_MAX, SYNC_SESSIONS_MAX},
    },
    auth::{RequestAuth, Scope},
    problems::Problem,
    server::{
        App,
        body::{JsonBody, check_count},
        ignored::IgnoredNames,
        openapi::responses::ProblemDocument,
    },
};

/// The minimum. Devices drop acknowledged data, and no later heartbeat would replace a lost one.
const DURABILITY_MIN: DurabilityLevel = DurabilityLevel::Synced;

/// A token for a session that started without one, or why none was issued. The node does not store
/// the token, so the device must keep it with its samples.
#[serde_with::skip_serializing_none]
#[derive(Serialize, Default, utoipa::ToSchema)]
struct DerivedToken {
    session: Option<String>,
    token: Option<String>,
    anchor_ms: Option<u64>,
    expires_ms: Option<u64>,
    /// Why no token was issued.
    #[schema(value_type = Option<ProblemDocument>)]
    problem: Option<Map<String, Value>>,
}

/// The sync results. Each part lists its items in request order.
#[serde_with::skip_serializing_none]
#[derive(Serialize, Default, utoipa::ToSchema)]
struct SyncResult {
    /// The node's time. Send it as `last_server_time_ms` for later sessions.
    now_ms: u64,
    /// One token per session.
    sessions: Option<Vec<DerivedToken>>,
    /// The result of each heartbeat.
    heartbeats: Option<Vec<ItemResult>>,
    /// The result of each command.
    commands: Option<Vec<ItemResult>>,
    #[serde(flatten)]
    #[schema(value_type = MissedChanges)]
    missed: Option<MissedChanges>,
}

#[utoipa::path(
    post,
    path = "/v1/sync",
    tag = "playback",
    summary = "Sync a device that was offline",
    description = "Uploads a device's activity and returns the changes it missed. Only `profile` is \
        required. Items succeed or fail individually, and the request is safe to retry on any node. \
        `commands` also requires the `write` or `mark` scope, and `cursor` requires `read` or `events`.",
    params(DurabilityQuery),
    request_body = requests::Sync,
    responses((status = 200, description = "Results for each part, in request order.",
        body = SyncResult, headers(("Playmark-Durability")))),
)]
pub(crate) async fn sync(
    State(app): State<App>,
    auth: RequestAuth,
    durability: DurabilityLevel,
    ignored: IgnoredNames,
    JsonBody(request): JsonBody<requests::Sync>,
) -> Result<Response, Problem> {
    let Profile(profile) = request.profile;
    let since = request.cursor.as_deref().map(|text| Since::parse(&app, text)).transpose()?;
    // Check all permissions before any item is parsed.
    auth.require_profile(&[Scope::Play], &profile)?;
    if request.commands.is_some() {
        auth.require_profile(&[Scope::Write, Scope::Mark], &profile)?;
    }
    if since.is_some() {
        auth.require_profile(&[Scope::Read, Scope::Events], &profile)?;
    }
    let items = count_items("sessions", request.sessions.as_deref(), SYNC_SESSIONS_MAX)?
        + count_items("commands", request.commands.as_deref(), SYNC_COMMANDS_MAX)?
        + count_items("heartbeats", request.heartbeats.as_deref(), HEARTBEATS_MAX)?;
    let _admitted = app.guard.limits.writes.admit(&auth, &profile, items)?;
    let sessions = parse_items(request.sessions, |item| parse_session(item, &ignored));
    let commands = parse_items(request.commands, |item| parse_command(&profile, item, &ignored));
    let heartbeats = parse_items(request.heartbeats, |item| parse_sample(&profile, item));

    app.ingest().promote(&profile).await?;
    check_open(&app, &profile).await?;

    let now = app.node.now().wall;
    let mut result = SyncResult { now_ms: now.as_ms(), ..SyncResult::default() };
    if let Some(sessions) = sessions {
        result.sessions = Some(derive_tokens(&app, &profile, sessions, now).await?);
    }
    let mut uploader = Uploader { app: &app, auth: &auth, profile: &profile, group: app.ingest().group() };
    if let Some(heartbeats) = heartbeats {
        result.heartbeats = Some(uploader.accept_heartbeats(heartbeats).await?);
    }
    if let Some(commands) = commands {
        result.commands = Some(uploader.execute_all(commands).await?);
    }
    let achieved = uploader.group.finish(durability).await?;
    // Last, so that it includes the writes of this request.
    if let Some(since) = since {
        result.missed = Some(MissedChanges::read(&app, &auth, &profile, since).await?);
    }
    Ok((write_headers(None, achieved), Json(result)).into_response())
}

/// Derives a token for each session of a profile.
async fn derive_tokens(
    app: &App,
    profile: &ProfileId,
    sessions: Vec<Result<OfflineSession, Problem>>,
    now: WallTime,
) -> Result<Vec<DerivedToken>, ReadError> {
    let mut results = Vec::with_capacity(sessions.len());
    let mut slice = Slice::for_list(sessions.len());
    for session in sessions {
        slice.yield_if_over().await;
        results.push(match session {
            Ok(session) => derive_token(app, profile, session, now).await?,
            Err(problem) => DerivedToken { problem: Some(problem.document()), ..DerivedToken::default() },
        });
    }
    Ok(results)
}

async fn derive_token(
    app: &App,
    profile: &ProfileId,
    offline: OfflineSession,
    now: WallTime,
) -> Result<DerivedToken, ReadError> {
    let claims = app.ingest().open_offline(profile, offline, now).await?;
    Ok(DerivedToken {
        session: Some(claims.session.to_string()),
        token: Some(app.sign(&claims)),
        anchor_ms: Some(claims.anchor.as_ms()),
        expires_ms: Some(claims.expires.as_ms()),
        problem: None,
    })
}

/// Returns the length of a list, unless it is too long.
fn count_items(name: &str, items: Option<&[Box<RawValue>]>, max: usize) -> Result<usize, Problem> {
    let count = items.unwrap_or_default().len();
    check_count(name, count, max)?;
    Ok(count)
}

/// Parses the items of a list. Invalid items keep their errors.
fn parse_items<T>(
    items: Option<Vec<Box<RawValue>>>,
    parse: impl Fn(&[u8]) -> Result<T, InvalidRequest>,
) -> Option<Vec<Result<T, Problem>>> {
    Some(items?.iter().map(|item| parse(item.get().as_bytes()).map_err(Problem::from)).collect())
}

fn parse_session(item: &[u8], ignored: &IgnoredNames) -> Result<OfflineSession, InvalidRequest> {
    let (session, fields) = json::parse::<requests::OfflineSession>(item)?;
    ignored.extend(fields);
    Ok(session.into())
}

fn parse_command(
    profile: &ProfileId,
    item: &[u8],
    ignored: &IgnoredNames,
) -> Result<SyncCommand, InvalidRequest> {
    let (command, fields) = json::parse::<requests::Command>(item)?;
    ignored.extend(fields);
    check_profile(profile, &command.token.0)?;
    SyncCommand::new(command, ignored)
}

/// Rejects the token of another profile before anything is read for it. It may belong to another cell.
fn check_profile(profile: &ProfileId, token: &str) -> Result<(), InvalidRequest> {
    if TokenKeys::unverified_profile(token).is_some_and(|named| named != *profile) {
        return Err(InvalidRequest::new("profile", "does not match the token: sync each profile separately"));
    }
    Ok(())
}

/// Parses a sample, which must have a token. The profile defaults to that of the request.
fn parse_sample(profile: &ProfileId, item: &[u8]) -> Result<Heartbeat, InvalidRequest> {
    let mut heartbeat = Heartbeat::from_json(item)?;
    let Some(token) = &heartbeat.token else {
        let reason = "is missing: request one with `sessions` and store it with the sample";
        return Err(InvalidRequest::new("token", reason));
    };
    check_profile(profile, token)?;
    if heartbeat.elapsed_ms.is_none() {
        let reason = "is missing: send the time from requesting the token to taking the sample";
        return Err(InvalidRequest::new("elapsed_ms", reason));
    }
    heartbeat.profile.get_or_insert_with(|| profile.clone());
    Ok(heartbeat)
}

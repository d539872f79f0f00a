//! `/v1/profiles/{profile}/settings`: the settings of a profile.

use axum::{
    Json,
    extract::{Path, State, rejection::PathRejection},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
};
use playmark_core::{
    crdt::ProfileId,
    playback::{CloseRequest, Closing, Generation, Opening, Settings, close_generation},
};
use playmark_node::DurabilityLevel;
use serde::Serialize;

use crate::{
    api::{
        command_execution::{command_context, execute},
        params::{DurabilityQuery, ProfileParams, parse_profile, write_headers},
        requests::UpdateSettings,
        views::EffectiveSettings,
    },
    problems::Problem,
    server::{App, body::JsonBody, etag, openapi::params::IfNoneMatchHeader},
};

/// The settings of a profile.
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = Settings)]
struct SettingsView {
    profile: String,
    #[serde(flatten)]
    effective: EffectiveSettings,
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/settings",
    tag = "profiles",
    summary = "Get the settings of a profile",
    params(ProfileParams, IfNoneMatchHeader),
    responses((status = 200, description = "The settings.", body = SettingsView)),
)]
pub(crate) async fn get_settings(
    State(app): State<App>,
    profile: ProfileId,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    Ok(etag::respond_conditionally(&headers, &build_view(&app, &profile)?))
}

/// Replaces all settings. Those that a request omits are the node's again.
#[utoipa::path(
    put,
    path = "/v1/profiles/{profile}/settings",
    tag = "profiles",
    summary = "Change the settings of a profile",
    description = "Replaces all settings. Omitted ones return to the node's. They apply to later reports.",
    params(ProfileParams, DurabilityQuery),
    request_body = UpdateSettings,
    responses((status = 200, description = "The settings.",
        body = SettingsView, headers(("Playmark-Dot"), ("Playmark-Durability")))),
)]
pub(crate) async fn update_settings(
    State(app): State<App>,
    profile: ProfileId,
    durability: DurabilityLevel,
    JsonBody(body): JsonBody<UpdateSettings>,
) -> Result<Response, Problem> {
    let settings = Settings::from(body);
    let entry = profile.profile_entry();
    let write = command_context(&app, &entry, &app.node.title(&entry)?).change_settings(&settings);
    let (dot, achieved) = execute(&app, vec![write], durability).await?;
    Ok((write_headers(dot, achieved), Json(build_view(&app, &profile)?)).into_response())
}

/// The next generation has another internal id. Only its settings show that it is open.
#[utoipa::path(
    put,
    path = "/v1/profiles/{profile}/account",
    tag = "profiles",
    summary = "Open a closed profile",
    description = "For a new owner of the id, who finds nothing of the previous one. The credential must \
        cover all profiles.",
    params(ProfileParams, DurabilityQuery),
    responses(
        (status = 201, description = "The profile is open again.",
            body = SettingsView, headers(("Playmark-Dot"), ("Playmark-Durability"))),
        (status = 200, description = "The profile was open, or this node does not know yet that it is closed.",
            body = SettingsView, headers(("Playmark-Dot"), ("Playmark-Durability"))),
    ),
)]
pub(crate) async fn open_profile(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    durability: DurabilityLevel,
) -> Result<Response, Problem> {
    let profile = parse_profile(&path?)?;
    let date = app.node.confirmed_time().await;
    let closed = match Generation::latest(&app.node, profile)? {
        Generation::Open(generation) => {
            // The request that has opened it may still wait for its sync.
            let headers = write_headers(None, app.node.sync().await?.durability);
            return Ok((headers, Json(build_view(&app, &generation)?)).into_response());
        }
        Generation::Closed(closed) => closed,
    };
    let generation = closed.next_generation();
    let entry = generation.profile_entry();
    let current = app.node.title(&entry)?;
    let context = command_context(&app, &entry, &current);
    let requests = app.node.title(&CloseRequest::entry(&generation))?;
    let opening = Opening::new(date, Closing::read(&app.node, &generation)?, &requests);
    let writes = vec![
        // If a closing has only overtaken it, it has no such tombstone yet.
        close_generation(&closed),
        // A shared device may still have the previous owner's samples, and ask for their tokens now.
        context.erase_profile(),
        opening.to_write(&generation),
        context.change_settings(&Settings::default()),
    ];
    let (dot, achieved) = execute(&app, writes, durability).await?;
    let view = build_view(&app, &generation)?;
    Ok((StatusCode::CREATED, write_headers(dot, achieved), Json(view)).into_response())
}

fn build_view(app: &App, profile: &ProfileId) -> Result<SettingsView, Problem> {
    let effective = EffectiveSettings::new(&app.node.profile_state(profile)?.settings, &app.policy);
    Ok(SettingsView { profile: profile.name().to_owned(), effective })
}

//! `/v1/profiles/{profile}/settings`: the settings of a profile.

use axum::{
    Json,
    extract::State,
    http::HeaderMap,
    response::{IntoResponse, Response},
};
use playmark_core::{crdt::ProfileId, playback::Settings};
use playmark_node::DurabilityLevel;
use serde::Serialize;

use crate::{
    api::{
        params::{DurabilityQuery, ProfileParams, write_headers},
        requests::UpdateSettings,
        views::EffectiveSettings,
    },
    auth::RequestAuth,
    problems::Problem,
    server::{App, body::JsonBody, etag, openapi::params::IfNoneMatchHeader},
};

/// A profile's settings.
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
    summary = "Get profile settings",
    params(ProfileParams, IfNoneMatchHeader),
    responses((status = 200, description = "The settings.", body = SettingsView)),
)]
pub(crate) async fn get_settings(
    State(app): State<App>,
    profile: ProfileId,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    Ok(etag::respond_conditionally(&headers, &build_view(&app, &profile).await?))
}

#[utoipa::path(
    put,
    path = "/v1/profiles/{profile}/settings",
    tag = "profiles",
    summary = "Update profile settings",
    description = "Replaces both `recording` and `completed_percent`. The new values apply to later reports.",
    params(ProfileParams, DurabilityQuery),
    request_body = UpdateSettings,
    responses((status = 200, description = "The settings.",
        body = SettingsView, headers(("Playmark-Dot"), ("Playmark-Durability")))),
)]
pub(crate) async fn update_settings(
    State(app): State<App>,
    auth: RequestAuth,
    profile: ProfileId,
    durability: DurabilityLevel,
    JsonBody(body): JsonBody<UpdateSettings>,
) -> Result<Response, Problem> {
    let _admitted = app.guard.limits.writes.admit(&auth, &profile, 1)?;
    let receipt = app.ingest().change_settings(&profile, &Settings::from(body), durability).await?;
    Ok((write_headers(receipt.dot, receipt.durability), Json(build_view(&app, &profile).await?))
        .into_response())
}

async fn build_view(app: &App, profile: &ProfileId) -> Result<SettingsView, Problem> {
    let effective =
        EffectiveSettings::new(&app.node.profiles().profile_state(profile).await?.settings, &app.policy);
    Ok(SettingsView { profile: profile.as_str().to_owned(), effective })
}

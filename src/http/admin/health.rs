//! Health checks, and `GET /v1/admin/status`.

use axum::{
    Json,
    extract::{Query, State, rejection::QueryRejection},
    http::Method,
};
use playmark_node::{Readiness, WriteError};
use serde::Deserialize;

use crate::{
    admin::status::{StatusView, collect_status},
    problems::Problem,
    server::{
        App,
        guard::{check_caught_up, check_writable},
    },
};

#[utoipa::path(
    get,
    path = "/healthz",
    tag = "operations",
    summary = "Check that the process runs",
    responses((status = 200, description = "The process runs.", content_type = "text/plain", body = String)),
)]
pub(crate) async fn healthz() -> &'static str {
    "ok\n"
}

#[utoipa::path(
    get,
    path = "/readyz",
    tag = "operations",
    summary = "Check that the node accepts reads and writes",
    responses((status = 200, description = "The node is ready.", content_type = "text/plain", body = String)),
    extensions(("x-problems" = json!(["unavailable"]))),
)]
pub(crate) async fn readyz(State(app): State<App>) -> Result<String, Problem> {
    check_readable(&app)?;
    check_writable(&app.node, &Method::POST)?;
    let mut warnings = Vec::new();
    if let Some(offset_ms) = app.node.health().clock_unconfirmed_ms {
        warnings.push(format!("the clock may be off by {offset_ms} ms"));
    }
    if app.node.damage().is_some() {
        warnings.push("the store was damaged: see `damage` in the status".to_owned());
    }
    Ok(if warnings.is_empty() { "ready\n".into() } else { format!("ready, but {}\n", warnings.join("; ")) })
}

/// `?fresh=`
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReadsQuery {
    /// Fails also if the node's responses are stale: its disk is full, or it was paused a moment ago.
    fresh: Option<bool>,
}

#[utoipa::path(
    get,
    path = "/readyz/reads",
    tag = "operations",
    summary = "Check that the node accepts reads",
    description = "Also successful if the node rejects writes, because its disk is full or its clock is wrong.",
    params(ReadsQuery),
    responses((status = 200, description = "The node is ready.", content_type = "text/plain", body = String)),
    extensions(("x-problems" = json!(["invalid", "unavailable"]))),
)]
pub(crate) async fn readyz_reads(
    State(app): State<App>,
    query: Result<Query<ReadsQuery>, QueryRejection>,
) -> Result<&'static str, Problem> {
    let requires_fresh = query?.fresh == Some(true);
    check_readable(&app)?;
    if requires_fresh && app.node.is_behind() {
        let detail = "this node may lack recent writes of its peers; read from another node if there is one";
        return Err(Problem::UNAVAILABLE.because(detail));
    }
    Ok("ready\n")
}

fn check_readable(app: &App) -> Result<(), Problem> {
    if app.node.health().readiness == Some(Readiness::Uninitialized)
        && let Some(refusal) = app.node.refusal()
    {
        let problem = Problem::UNAVAILABLE.because(format!("a peer has refused this node: {refusal}"));
        return Err(problem.with("readiness", Readiness::Uninitialized.as_str()));
    }
    check_caught_up(&app.node)?;
    // Only the own cell counts. Otherwise one failed cell would take all nodes out of the load balancer.
    app.check_cell()?;
    if !*app.is_open_to_players.borrow() {
        return Err(Problem::UNAVAILABLE.because("this node is about to open its address for players"));
    }
    if app.connections.is_draining() || !app.node.is_ready() {
        Err(WriteError::ShuttingDown.into())
    } else {
        Ok(())
    }
}

#[utoipa::path(
    get,
    path = "/v1/admin/status",
    tag = "operations",
    summary = "Get the status of the node",
    description = "Stored versions, peers, queues and counters.",
    responses((status = 200, description = "The status.", body = StatusView)),
)]
pub(crate) async fn get_status(State(app): State<App>) -> Result<Json<StatusView>, Problem> {
    collect_status(&app).await.map(Json)
}

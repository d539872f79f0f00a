//! `POST /v1/heartbeats`: accepts one heartbeat, or many.

use axum::{
    Json,
    extract::{Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, request::Parts},
    response::{IntoResponse, Response},
};

use crate::{
    api::{
        ingest::{self, HeartbeatResults, Heartbeats},
        params::{DurabilityQuery, write_headers},
        requests::HeartbeatLines,
    },
    crdt::Dot,
    node::DurabilityLevel,
    playback::{RawHeartbeat, json::Ignored},
    server::{App, Problem, auth::RequestAuth, body},
};

const HEARTBEAT_INTERVAL: HeaderName = HeaderName::from_static("playmark-heartbeat-interval-ms");

const IGNORED: HeaderName = HeaderName::from_static("playmark-ignored");

#[utoipa::path(
    post,
    path = "/v1/heartbeats",
    tag = "playback",
    summary = "Send heartbeats",
    description = "The node responds after the commit. An invalid heartbeat is rejected alone. Heartbeats with \
        a token need no other credential. Retries of them change nothing, at any node. You can also send a \
        single object. If it is valid and the player need not react, the response is 204.",
    params(DurabilityQuery),
    request_body(content(
        (Vec<RawHeartbeat> = "application/json"),
        (HeartbeatLines = "application/x-ndjson"),
        (HeartbeatLines = "text/plain"),
    )),
    responses(
        (status = 200, description = "The results.",
            body = HeartbeatResults, headers(("Playmark-Dot"), ("Playmark-Durability"), ("Playmark-Heartbeat-Interval-Ms"),
                ("Playmark-Ignored"))),
    ),
    extensions(("x-problems" = json!(["invalid-token"]))),
)]
pub(crate) async fn send_heartbeats(
    State(app): State<App>,
    auth: RequestAuth,
    durability: DurabilityLevel,
    request: Request,
) -> Result<Response, Problem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let bytes = body::read_bytes(&app, body).await?;
    // Before the parsing, so that an overloaded node rejects a request cheaply.
    let reservation = app.node.reserve(ingest::estimate_count(&bytes))?;
    match ingest::parse_heartbeats(&headers, &bytes).await? {
        Heartbeats::One(heartbeat) => {
            // One heartbeat is checked at once, and its write reserves its own places. A batch needs longer.
            drop(reservation);
            let ignored = name_ignored(&heartbeat.ignored);
            let accepted = ingest::accept_one(&app, &auth, *heartbeat, durability).await?;
            let headers = response_headers(&app, accepted.dot, accepted.achieved, ignored);
            Ok(match accepted.result {
                Some(result) => (headers, Json(HeartbeatResults { results: vec![result] })).into_response(),
                None => (StatusCode::NO_CONTENT, headers).into_response(),
            })
        }
        Heartbeats::Many(heartbeats) => {
            let ignored = name_ignored(heartbeats.iter().flatten().flat_map(|item| &item.ignored));
            let (results, achieved) =
                ingest::accept_many(&app, &auth, heartbeats, durability, Some(reservation)).await?;
            Ok((response_headers(&app, None, achieved, ignored), Json(HeartbeatResults { results }))
                .into_response())
        }
    }
}

/// Names the members that were ignored because their values have no meaning.
fn name_ignored<'a>(members: impl IntoIterator<Item = &'a Ignored>) -> Option<HeaderValue> {
    let mut names: Vec<_> = members.into_iter().map(|member| member.name).collect();
    if names.is_empty() {
        return None;
    }
    names.sort_unstable();
    names.dedup();
    Some(HeaderValue::from_str(&names.join(", ")).expect("names of members are ASCII"))
}

fn response_headers(
    app: &App,
    dot: Option<Dot>,
    achieved: DurabilityLevel,
    ignored: Option<HeaderValue>,
) -> HeaderMap {
    let mut headers = write_headers(dot, achieved);
    headers.insert(HEARTBEAT_INTERVAL, app.heartbeat_interval_ms().into());
    headers.extend(ignored.map(|names| (IGNORED, names)));
    headers
}

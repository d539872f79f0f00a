//! Schemas of responses that any endpoint can send.

use serde::Serialize;
use utoipa::ToSchema;

use crate::auth::Scope;

/// An error (RFC 9457). Its type determines which of the optional fields it has.
#[derive(ToSchema, Serialize)]
#[schema(as = Problem)]
pub(crate) struct ProblemDocument {
    /// Path of the page that explains the error. Programs identify the error by it.
    r#type: String,
    /// Short summary of the error type.
    title: String,
    status: u16,
    /// What went wrong with this request.
    detail: String,
    /// The invalid field, path segment or query parameter.
    field: Option<String>,
    /// A session token to continue with.
    token: Option<String>,
    /// The time from which `elapsed_ms` counts under that token.
    anchor_ms: Option<u64>,
    /// The credential needs one of these scopes.
    #[schema(value_type = Option<Vec<Scope>>)]
    scopes: Option<Vec<String>>,
    /// The exceeded rate limit.
    policy: Option<String>,
    /// Seconds to wait before a retry, as in `Retry-After`.
    retry_after_s: Option<u64>,
    /// Why the node is not ready.
    readiness: Option<String>,
    /// The cells whose changes a consumer must follow.
    cells: Option<Vec<String>>,
    /// The result of each heartbeat, as in a successful response.
    #[schema(value_type = Option<Vec<Object>>)]
    results: Option<Vec<serde_json::Value>>,
}

/// An event of a stream (HTML standard, 9.2).
#[derive(ToSchema, Serialize)]
pub(crate) struct ServerSentEvent {
    /// The type of the event.
    event: Option<String>,
    /// A JSON object.
    data: Option<String>,
    /// A cursor to continue from.
    id: Option<String>,
    /// Time to wait before the client reconnects.
    retry: Option<u64>,
}

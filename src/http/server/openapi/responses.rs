//! Schemas of responses that any endpoint can send.

use serde::Serialize;
use utoipa::ToSchema;

use crate::auth::Scope;

/// An error (RFC 9457). Its type determines which optional fields are present.
#[derive(ToSchema, Serialize)]
#[schema(as = Problem)]
pub(crate) struct ProblemDocument {
    /// Path to the error's documentation. Use it to identify the error in code.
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
    /// The time from which the new token's `elapsed_ms` is measured.
    anchor_ms: Option<u64>,
    /// The credential needs one of these scopes.
    #[schema(value_type = Option<Vec<Scope>>)]
    scopes: Option<Vec<String>>,
    /// The rate limit that was exceeded.
    policy: Option<String>,
    /// Seconds to wait before retrying, as in `Retry-After`.
    retry_after_s: Option<u64>,
    /// Why the node is not ready.
    readiness: Option<String>,
    /// The cells whose changes a consumer must follow.
    cells: Option<Vec<String>>,
    /// The result of each heartbeat, as in a successful response.
    #[schema(value_type = Option<Vec<Object>>)]
    results: Option<Vec<serde_json::Value>>,
}

/// A server-sent event (HTML standard, 9.2).
#[derive(ToSchema, Serialize)]
pub(crate) struct ServerSentEvent {
    /// The event type.
    event: Option<String>,
    /// A JSON object.
    data: Option<String>,
    /// A cursor to continue from.
    id: Option<String>,
    /// Time to wait before the client reconnects.
    retry: Option<u64>,
}

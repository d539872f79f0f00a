//! Turns a node's error responses into errors, and retries the temporary ones.

use std::time::Duration;

use anyhow::bail;
use playmark_http::problems::PROBLEMS;
use playmark_util::text::escape;
use serde::Deserialize;
use ureq::{
    Body,
    http::{Response, StatusCode, header},
};

use crate::progress::sleep;

/// Number of times that an idempotent request is repeated, and the time in between. Nodes that are
/// overloaded or restart need seconds.
const RETRIES_MAX: usize = 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The longest `Retry-After` that a command respects.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(1);

/// The part of an error document that is for people.
#[derive(Deserialize)]
struct ErrorDocument {
    #[serde(rename = "type")]
    kind: String,
    detail: String,
}

/// An error response of a node.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct ErrorResponse {
    pub(super) status: StatusCode,
    pub(super) message: String,
    pub(super) retry_after: Option<Duration>,
}

impl ErrorResponse {
    /// Whether the same request may succeed in a moment.
    fn is_temporary(&self) -> bool {
        matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
    }
}

/// Repeats an idempotent request while the node is overloaded.
pub(crate) fn retry<T>(request: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut retries = 0;
    loop {
        let result = request();
        if let Err(error) = &result
            && let Some(response) = error.downcast_ref::<ErrorResponse>()
            && response.is_temporary()
            && retries < RETRIES_MAX
        {
            retries += 1;
            sleep(response.retry_after.unwrap_or_default().clamp(RETRY_INTERVAL, RETRY_AFTER_MAX));
            continue;
        }
        return result;
    }
}

/// Whether a node has answered with an error that a retry would get, too.
pub(crate) fn is_refusal(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<ErrorResponse>()
        .is_some_and(|response| response.status.is_client_error() && !response.is_temporary())
}

/// Whether the node has answered that the data is erased.
pub(crate) fn is_gone(error: &anyhow::Error) -> bool {
    has_status(error, StatusCode::GONE)
}

/// Whether an error is a response with this status.
pub(crate) fn has_status(error: &anyhow::Error, status: StatusCode) -> bool {
    error.downcast_ref::<ErrorResponse>().is_some_and(|response| response.status == status)
}

/// Reads a response. Returns the detail of an error document as an error.
pub(super) fn read_body(mut response: Response<Body>, bytes_max: u64) -> anyhow::Result<Vec<u8>> {
    let body = response.body_mut().with_config().limit(bytes_max).read_to_vec()?;
    if !response.status().is_success() {
        let status = response.status();
        let message = match serde_json::from_slice(&body) {
            Ok(ErrorDocument { kind, detail }) => {
                escape(&format!("{detail} ({})", kind.trim_start_matches(PROBLEMS))).into_owned()
            }
            // From a proxy.
            Err(_) => format!("the node returned {status}"),
        };
        let header = response.headers().get(header::RETRY_AFTER);
        let retry_after = header.and_then(|value| value.to_str().ok()?.parse().ok()).map(Duration::from_secs);
        bail!(ErrorResponse { status, message, retry_after });
    }
    Ok(body)
}

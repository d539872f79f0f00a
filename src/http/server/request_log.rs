//! Request ids, and the log of requests.
//!
//! The filter of the log switches on `access`, which has all requests, and `audit`, which has erasures and
//! the commands of operators. Both have ids of profiles, so they are off by default. Slow requests of
//! players are always logged, without the ids.

use std::time::Duration;

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri},
};
use data_encoding::HEXLOWER;
use playmark_core::playback::to_ms;
use playmark_util::throttle::Throttle;
use tracing::{Span, field::display};

use crate::{
    auth::{RequestAuth, Subject},
    listener::client_network::ClientNetwork,
    server::policy::{Policy, Purpose},
};

/// The header that load balancers use for the id of a request.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The header that tracing libraries add to a request.
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Maximum length of an id. Others are replaced.
const ID_BYTES_MAX: usize = 128;

/// Duration from which a request is slow. Players wait no longer for a resume point.
const SLOW: Duration = Duration::from_secs(1);

/// Minimum interval between two slow requests in the log. An overloaded node has thousands.
const SLOW_INTERVAL: Duration = Duration::from_secs(1);

/// What the log says about a request.
pub(super) struct LoggedRequest {
    pub(super) id: HeaderValue,
    pub(super) method: Method,
    uri: Uri,
    client: Option<ClientNetwork>,
    auth: Option<RequestAuth>,
}

impl LoggedRequest {
    /// Uses the id of the request if it has a valid one, or else that of its trace, or creates one.
    pub(super) fn new(request: &Request, client: Option<ClientNetwork>) -> Self {
        let method = request.method().clone();
        let uri = request.uri().clone();
        Self { id: request_id(request.headers()), method, uri, client, auth: None }
    }

    /// Records who has sent the request.
    pub(super) fn set_caller(&mut self, auth: &RequestAuth) {
        self.auth = Some(auth.clone());
    }

    /// The span for the handler: every line that it logs has the id.
    pub(super) fn span(&self) -> Span {
        // A string would be escaped for every request, although the id has only visible ASCII.
        tracing::error_span!("request", request_id = display(self.id()))
    }

    /// Logs the request, and returns its id for the response.
    pub(super) fn finish(
        self,
        pattern: Option<&str>,
        policy: Policy,
        status: StatusCode,
        duration: Duration,
        slow_log: &Throttle,
    ) -> HeaderValue {
        let pattern = pattern.unwrap_or_default();
        let status = status.as_u16();
        let ms = to_ms(duration);
        let method = self.method.as_str();
        let path = self.uri.path();
        let client = self.client.map(display);
        tracing::debug!(target: "access", request_id = self.id(), method, path, status, ms, client, caller = self.caller());
        let is_command = policy.access.is_for_operators() && !self.method.is_safe();
        if is_command || self.method == Method::DELETE {
            tracing::debug!(target: "audit", request_id = self.id(), method, path, status, client, caller = self.caller());
        }
        // The commands of operators may take long.
        if duration >= SLOW && policy.purpose != Purpose::Operate && slow_log.is_due(SLOW_INTERVAL) {
            tracing::warn!(request_id = self.id(), method, route = pattern, status, ms, "slow request");
        }
        self.id
    }

    fn id(&self) -> &str {
        self.id.to_str().unwrap_or_default()
    }

    /// The name of the key, or the subject of the token.
    fn caller(&self) -> Option<&str> {
        match self.auth.as_ref()?.principal().ok()?.subject()? {
            Subject::Token(name) | Subject::Key(name) => Some(name),
        }
    }
}

fn request_id(headers: &HeaderMap) -> HeaderValue {
    if let Some(id) = headers.get(REQUEST_ID)
        && (1..=ID_BYTES_MAX).contains(&id.len())
        && id.as_bytes().iter().all(u8::is_ascii_graphic)
    {
        return id.clone();
    }
    let id = trace_id(headers).unwrap_or_else(rand::random);
    let mut digits = [0; 32];
    HEXLOWER.encode_mut(&id.to_be_bytes(), &mut digits);
    HeaderValue::from_bytes(&digits).expect("digits are valid")
}

/// The trace of a `traceparent` header (W3C Trace Context): `VERSION-TRACE-PARENT-FLAGS`.
fn trace_id(headers: &HeaderMap) -> Option<u128> {
    let digits = headers.get(TRACEPARENT)?.to_str().ok()?.split('-').nth(1)?;
    // The standard reserves zero for "no trace".
    u128::from_str_radix(digits, 16).ok().filter(|&id| id != 0 && digits.len() == 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_ids_are_kept() {
        assert_eq!(id_for("7b1c-42/a=b"), "7b1c-42/a=b");
        for invalid in ["", "two words", "\t", &"x".repeat(ID_BYTES_MAX + 1)] {
            let id = id_for(invalid);
            assert!(id.len() == 32 && id.as_bytes().iter().all(u8::is_ascii_hexdigit), "{id:?}");
        }
        assert_ne!(request_id(&HeaderMap::new()), request_id(&HeaderMap::new()));
    }

    fn id_for(value: &str) -> HeaderValue {
        let value = HeaderValue::from_str(value).expect("a header's value");
        request_id(&HeaderMap::from_iter([(REQUEST_ID, value)]))
    }
}

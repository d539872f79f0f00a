//! Accepts requests only from this machine, and commands only from the console's page.
//!
//! A browser lets any page send requests to local ports. The `Host` header contains the name that
//! the page used. A foreign name that resolves to this machine would let its page read responses
//! (DNS rebinding). The `Origin` header names the page's own origin. For JSON from another origin,
//! the browser first sends a preflight request, which the console does not allow.

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header, uri::Authority},
    middleware::Next,
    response::{IntoResponse, Response},
};

/// Names of this machine on loopback.
const LOOPBACK: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];

/// Headers for every response: no page may embed the console, and browsers must not guess the type
/// of a file.
const SECURITY_HEADERS: [(HeaderName, HeaderValue); 2] = [
    (header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
];

/// Rejects requests whose `Host` is not a name of this machine.
pub(super) async fn check_request(request: Request, next: Next) -> Response {
    let mut response = match host(request.headers()) {
        Ok(_) => next.run(request).await,
        Err(rejection) => rejection.into_response(),
    };
    response.headers_mut().extend(SECURITY_HEADERS);
    response
}

/// Status and explanation of a rejected request.
pub(super) type Rejection = (StatusCode, &'static str);

/// Checks whether a request with these headers may send a command.
pub(super) fn check_command(headers: &HeaderMap) -> Result<(), Rejection> {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.unwrap_or_default().split(';').next().unwrap_or_default();
    if !media_type.trim().eq_ignore_ascii_case("application/json") {
        return Err((
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "commands require Content-Type: application/json\n",
        ));
    }
    let own = format!("http://{}", host(headers)?);
    if headers.get_all(header::ORIGIN).iter().any(|origin| origin.as_bytes() != own.as_bytes()) {
        return Err((StatusCode::FORBIDDEN, "only the console's own page may send commands\n"));
    }
    Ok(())
}

/// Returns the `Host` header, if it is a name of this machine.
fn host(headers: &HeaderMap) -> Result<&str, Rejection> {
    let mut hosts = headers.get_all(header::HOST).iter();
    if let (Some(value), None) = (hosts.next(), hosts.next())
        && let Ok(host) = value.to_str()
        && let Ok(authority) = host.parse::<Authority>()
        && LOOPBACK.contains(&authority.host())
    {
        return Ok(host);
    }
    Err((StatusCode::MISDIRECTED_REQUEST, "the console accepts only requests to 127.0.0.1 or localhost\n"))
}

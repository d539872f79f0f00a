//! Cross-origin requests (CORS): which web pages may use the API.

use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, Method, Uri, header};
use tower_http::cors::{AllowOrigin, CorsLayer};

use crate::server::request_log::REQUEST_ID;

/// Time for which browsers may cache a preflight response: most allow no more.
const PREFLIGHT_LIFETIME: Duration = Duration::from_hours(2);

/// Parses an origin in the form that browsers send. Nothing else would ever match.
fn parse_origin(text: &str) -> Option<HeaderValue> {
    let uri: Uri = text.parse().ok()?;
    let normalized = format!("{}://{}", uri.scheme_str()?, uri.authority()?.as_str().to_ascii_lowercase());
    if normalized != text || text.contains(['@', '*']) {
        return None;
    }
    HeaderValue::from_str(text).ok()
}

/// The origins whose pages may send requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Origins {
    /// Only the node's own.
    #[default]
    None,
    /// Any origin.
    Any,
    /// These origins.
    Only(Vec<HeaderValue>),
}

impl Origins {
    /// Parses a list of origins, or the single `*`.
    pub fn parse(texts: &[String]) -> Result<Self, String> {
        if texts == ["*"] {
            return Ok(Self::Any);
        }
        let mut origins = Vec::new();
        for text in texts {
            let Some(origin) = parse_origin(text) else {
                return Err(format!(
                    "\"{text}\" must be an origin, such as https://tv.example, or \"*\" alone"
                ));
            };
            origins.push(origin);
        }
        Ok(if origins.is_empty() { Self::None } else { Self::Only(origins) })
    }

    pub(super) fn allows(&self, origin: &HeaderValue) -> bool {
        match self {
            Self::None => false,
            Self::Any => true,
            Self::Only(origins) => origins.contains(origin),
        }
    }

    /// Handles preflight requests and adds CORS headers. `None` if no origin is allowed.
    pub(super) fn layer(&self) -> Option<CorsLayer> {
        let origins = match self {
            Self::None => return None,
            Self::Any => AllowOrigin::any(),
            Self::Only(origins) => AllowOrigin::list(origins.iter().cloned()),
        };
        let header_name = HeaderName::from_static;
        Some(
            CorsLayer::new()
                .allow_origin(origins)
                .allow_methods([Method::GET, Method::POST, Method::PUT, Method::DELETE])
                .allow_headers([
                    header::AUTHORIZATION,
                    header::CONTENT_TYPE,
                    header::IF_NONE_MATCH,
                    header_name("last-event-id"),
                ])
                .expose_headers([
                    header_name("playmark-cursor"),
                    header_name("playmark-dot"),
                    header_name("playmark-durability"),
                    header_name("playmark-heartbeat-interval-ms"),
                    header_name("playmark-ignored"),
                    header_name("playmark-stale"),
                    header_name("ratelimit"),
                    header_name("ratelimit-policy"),
                    header::ETAG,
                    header::LOCATION,
                    header::RETRY_AFTER,
                    REQUEST_ID,
                    header::WWW_AUTHENTICATE,
                ])
                .max_age(PREFLIGHT_LIFETIME),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(texts: &[&str]) -> Result<Origins, String> {
        Origins::parse(&texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn origins_must_have_the_form_that_browsers_send() {
        assert_eq!(parse(&["*"]), Ok(Origins::Any));
        assert_eq!(parse(&[]), Ok(Origins::None));
        let some = parse(&["https://tv.example", "http://localhost:3000"]).expect("both are origins");
        assert!(some.allows(&HeaderValue::from_static("http://localhost:3000")));
        assert!(!some.allows(&HeaderValue::from_static("http://localhost")));
        for bad in [
            "tv.example",
            "https://tv.example/",
            "https://tv.example/app",
            "https://TV.example",
            "null",
            "https://*.example",
            "",
            "https://me@tv.example",
        ] {
            assert!(parse(&[bad]).is_err(), "{bad}");
        }
        assert!(parse(&["*", "https://tv.example"]).is_err());
    }
}

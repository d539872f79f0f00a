//! Headers that operations share.

#![expect(dead_code, reason = "the types exist only for their schemas")]

use utoipa::IntoParams;

/// Condition for responses that the client may have cached.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct IfNoneMatchHeader {
    /// The cached response's entity tag. Returns 304 if it still matches.
    #[param(rename = "If-None-Match")]
    if_none_match: Option<String>,
}

//! Conditional requests: `If-None-Match` and `ETag` (RFC 9110, 13).

use std::hash::Hash;

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use data_encoding::HEXLOWER;
use serde::Serialize;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use crate::server::body::{encode_json, encoded_json_response, json_response};

/// Clients may store responses, but revalidate them each time. The hash makes that cheap.
const REVALIDATED: HeaderValue = HeaderValue::from_static("private, no-cache");

/// Responds with the view, or with 304 if the client has it.
pub(crate) fn respond_conditionally(headers: &HeaderMap, view: &impl Serialize) -> Response {
    let json = encode_json(view);
    let etag = hash(&json);
    if matches_if_none_match(headers, &etag) {
        return not_modified(etag);
    }
    (etag_headers(etag), encoded_json_response(json)).into_response()
}

/// Responds with the view and its `ETag`.
pub(crate) fn with_etag(etag: HeaderValue, view: &impl Serialize) -> Response {
    (etag_headers(etag), json_response(view)).into_response()
}

/// Responds with 304.
pub(crate) fn not_modified(etag: HeaderValue) -> Response {
    (StatusCode::NOT_MODIFIED, etag_headers(etag)).into_response()
}

fn etag_headers(etag: HeaderValue) -> [(HeaderName, HeaderValue); 2] {
    [(header::ETAG, etag), (header::CACHE_CONTROL, REVALIDATED)]
}

/// Returns a strong `ETag` for a view that has yet to get its token. Hashing its JSON would encode it twice.
pub(crate) fn compute(view: &impl Hash) -> HeaderValue {
    let mut hasher = Xxh3Default::new();
    view.hash(&mut hasher);
    to_etag(hasher.digest128())
}

fn hash(content: &[u8]) -> HeaderValue {
    to_etag(xxh3_128(content))
}

fn to_etag(hash: u128) -> HeaderValue {
    let digits = HEXLOWER.encode(&hash.to_be_bytes());
    HeaderValue::from_str(&format!("\"{digits}\"")).expect("a tag is visible ASCII")
}

/// Compares weakly, as `If-None-Match` does (RFC 9110, 13.1.2).
pub(crate) fn matches_if_none_match(headers: &HeaderMap, etag: &HeaderValue) -> bool {
    for value in headers.get_all(header::IF_NONE_MATCH) {
        for item in value.to_str().unwrap_or_default().split(',') {
            let tag = item.trim().trim_start_matches("W/");
            if tag == "*" || tag.as_bytes() == etag {
                return true;
            }
        }
    }
    false
}

/// Responds with a file of this build. Browsers revalidate it, so upgrades take effect.
pub(crate) fn serve_file(headers: &HeaderMap, kind: &'static str, text: &'static str) -> Response {
    let etag = hash(text.as_bytes());
    let cache_control = (header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if matches_if_none_match(headers, &etag) {
        return (StatusCode::NOT_MODIFIED, [(header::ETAG, etag), cache_control]).into_response();
    }
    let kind = (header::CONTENT_TYPE, HeaderValue::from_static(kind));
    ([(header::ETAG, etag), cache_control, kind], text).into_response()
}

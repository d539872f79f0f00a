//! Checks error responses as a client would.

use playmark_http::problems::PROBLEMS;
use reqwest::{Response, header};
use serde_json::Value;

/// The documentation of all error types.
const PAGE: &str = include_str!("../../../docs/reference/problems.md");

/// Expects this error, and checks everything that the documentation promises.
pub async fn expect_problem(response: Response, status: u16, kind: &str, context: &str) -> Value {
    let actual = response.status().as_u16();
    let headers = response.headers().clone();
    let text = response.text().await.expect("it is text");
    assert_eq!(actual, status, "{context}: {text}");
    assert_eq!(headers[header::CONTENT_TYPE], "application/problem+json", "{context}");
    assert_eq!(
        headers.contains_key(header::RETRY_AFTER),
        [429, 503].contains(&status),
        "{context}: {headers:?}"
    );
    let document = serde_json::from_str(&text).expect("it is JSON");
    assert_eq!(parse_problem(&document), (status, kind), "{context}: {text}");
    document
}

/// Expects the error for an invalid request, which must name this field.
pub async fn expect_invalid(response: Response, field: &str, context: &str) {
    let problem = expect_problem(response, 422, "invalid", context).await;
    assert_eq!(problem["field"], field, "{context}: {problem}");
}

/// Status and type of an error document. Checks that it is complete and documented.
pub fn parse_problem(document: &Value) -> (u16, &str) {
    let kind = document["type"].as_str().and_then(|value| value.strip_prefix(PROBLEMS)).expect("a type");
    let status = document["status"].as_u64().and_then(|value| u16::try_from(value).ok()).expect("a status");
    assert!(document["title"].is_string() && document["detail"].is_string(), "{document}");
    let row = format!("| `{kind}` | {status} |");
    assert!(PAGE.contains(&row), "docs/reference/problems.md has no row {row}");
    (status, kind)
}

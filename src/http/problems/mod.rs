//! Errors as problem details (RFC 9457).
//!
//! One table (`types`) describes every error. The responses, the texts at `/problems/…`,
//! `docs/reference/problems.md` and the `OpenAPI` document are all generated from it.
//!
//! A type is the absolute path of its page (RFC 9457, 3.1.1). The URL of an external page was
//! rejected, because it would depend on a host that operators do not control. `about:blank` was
//! rejected, because it tells a program nothing beyond the status.

mod conversions;
pub(crate) mod types;

use std::{borrow::Cow, fmt::Write, time::Duration};

use axum::{
    Json,
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use serde_json::{Map, Value, json};

/// The prefix of every type. The type's name follows.
pub const PROBLEMS: &str = "/problems/";

/// Time after which players should retry, in seconds.
const RETRY_AFTER_S: u32 = 1;

/// The error of a request or a heartbeat. `types` has a constant for each type.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[error("{detail}")]
pub struct Problem {
    kind: &'static Type,
    detail: Cow<'static, str>,
    fields: Vec<(&'static str, Value)>,
    headers: Vec<(HeaderName, HeaderValue)>,
    is_expected: bool,
    /// Whether the error rejects the claims of a token whose signature is valid.
    pub(crate) is_of_signed_token: bool,
}

/// An extension of a response whose error is [expected](Problem::expected).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected;

/// The name of the error type, for the metrics. It is an extension of the response, because axum returns nothing else
/// from a handler or an extractor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reason(pub(crate) &'static str);

/// An error type.
#[derive(PartialEq, Debug)]
pub(crate) struct Type {
    /// Identifies the type to programs. Never reuse a name.
    pub(crate) name: &'static str,
    pub(crate) status: u16,
    pub(crate) title: &'static str,
    /// Examples of the fields that only this type has, as JSON.
    fields: &'static str,
    /// What went wrong. Only an example if it depends on the request.
    detail: &'static str,
    meaning: &'static str,
    /// What a client should do.
    remedy: &'static str,
}

impl Problem {
    const fn from_type(kind: &'static Type) -> Self {
        Self {
            kind,
            detail: Cow::Borrowed(kind.detail),
            fields: Vec::new(),
            headers: Vec::new(),
            is_expected: false,
            is_of_signed_token: false,
        }
    }

    /// An invalid field, path segment or query parameter. `fix` says what to send instead.
    pub(crate) fn invalid(field: &str, fix: impl std::fmt::Display) -> Self {
        Self::INVALID.because(format!("`{field}`: {fix}")).with("field", field)
    }

    /// The client exceeds the limit `policy`, and should retry after `wait`, but a second at least.
    pub(crate) fn too_many(
        policy: &'static str,
        wait: Duration,
        detail: impl Into<Cow<'static, str>>,
    ) -> Self {
        let wait_s = whole_seconds(wait);
        // Repeat `Retry-After` as a field, because an item in a batch has no headers.
        let problem =
            Self::TOO_MANY_REQUESTS.because(detail).with("policy", policy).with("retry_after_s", wait_s);
        problem.with_header(header::RETRY_AFTER, wait_s.into())
    }

    /// Sets the detail.
    pub(crate) fn because(self, detail: impl Into<Cow<'static, str>>) -> Self {
        Self { detail: detail.into(), ..self }
    }

    /// Marks a server error that a healthy node returns too, or that any client can provoke. It pages nobody.
    pub(crate) fn expected(self) -> Self {
        Self { is_expected: true, ..self }
    }

    /// Marks the rejection of a token that the issuer has signed, which no stranger can provoke.
    pub(crate) fn of_signed_token(self) -> Self {
        Self { is_of_signed_token: true, ..self }
    }

    /// Adds a field that programs can use. The table must list it.
    pub(crate) fn with(mut self, field: &'static str, value: impl Into<Value>) -> Self {
        debug_assert!(self.kind.fields().contains_key(field), "{} has no {field}", self.kind.name);
        self.fields.push((field, value.into()));
        self
    }

    /// Adds a response header.
    pub(super) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// The problem document. A batch contains one for each rejected heartbeat.
    pub(crate) fn document(&self) -> Map<String, Value> {
        let Type { status, title, .. } = self.kind;
        let common = [
            ("type", json!(self.kind.uri())),
            ("title", json!(title)),
            ("status", json!(status)),
            ("detail", json!(self.detail)),
        ];
        let fields = common.into_iter().chain(self.fields.iter().cloned());
        fields.map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

/// Rounds a client's wait up to whole seconds, and to at least one.
pub(crate) fn whole_seconds(wait: Duration) -> u64 {
    (wait.as_secs() + u64::from(wait.subsec_nanos() > 0)).max(1)
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.kind.status).expect("the table has only valid statuses");
        let mut response = (status, Json(self.document())).into_response();
        response.extensions_mut().insert(Reason(self.kind.name));
        if self.is_expected {
            response.extensions_mut().insert(Expected);
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, RETRY_AFTER_S.into());
        }
        headers.extend(self.headers);
        if let Some(challenge) = self.kind.challenge() {
            headers.entry(header::WWW_AUTHENTICATE).or_insert(HeaderValue::from_static(challenge));
        }
        response
    }
}

impl Type {
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        types::ALL.iter().copied().find(|kind| kind.name == name)
    }

    pub(crate) fn uri(&self) -> String {
        format!("{PROBLEMS}{}", self.name)
    }

    /// Examples of the fields that only this type has.
    pub(crate) fn fields(&self) -> Map<String, Value> {
        serde_json::from_str(self.fields).expect("the table has only objects")
    }

    /// The required authentication scheme (RFC 6750, 3). `None` if no other credential would help.
    fn challenge(&self) -> Option<&'static str> {
        match self.name {
            "unauthenticated" => Some("Bearer realm=\"playmark\""),
            // Swift's Foundation on Linux crashes on a challenge without a parameter.
            "invalid-token" => Some("Playmark-Token realm=\"playmark\""),
            _ => None,
        }
    }

    /// Describes the type, with an example of a complete error document.
    pub(crate) fn markdown(&'static self) -> String {
        let Self { name, status, title, meaning, remedy, .. } = self;
        let mut document = Problem::from_type(self).document();
        document.extend(self.fields());
        let example = serde_json::to_string_pretty(&document).expect("it is JSON");
        format!(
            "## {name}\n\n`{}`, {status}: *{title}*\n\n{meaning}\n\n**What to do:** {remedy}\n\n\
             ```json\n{example}\n```\n",
            self.uri()
        )
    }
}

/// Generates `docs/reference/problems.md`, a summary of the texts that nodes serve at `/problems/…`.
pub fn markdown() -> String {
    let mut text = String::from(INTRODUCTION);
    for kind in types::ALL {
        let _ = writeln!(text, "| `{}` | {} | {} |", kind.name, kind.status, kind.meaning);
    }
    text
}

const INTRODUCTION: &str = "# Error types

Errors are `application/problem+json` documents (RFC 9457). In code, check `type` and fall back to
`status` for unknown types; the wording of `detail` may change. A `type` is a path, such as
`/problems/erased`, at which every node serves the remedy and an example.

In a batch response, each rejected item carries its error in `problem`. 429 and 503 responses
include `Retry-After`. Two errors have no body: 400 for invalid HTTP, and 431 for a request head
over 16 KiB or 64 headers.

<!-- Generated by `playmark generate problems`. -->

| type | status | meaning |
|---|---|---|
";

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn type_names_are_unique_and_valid_in_paths() {
        let names: BTreeSet<_> = types::ALL.iter().map(|kind| kind.name).collect();
        assert_eq!(names.len(), types::ALL.len());
        for name in names {
            assert!(
                name.bytes().all(|item| item.is_ascii_lowercase() || item.is_ascii_digit() || item == b'-')
            );
        }
    }

    #[test]
    fn the_checked_in_page_is_up_to_date() {
        let checked_in = include_str!("../../../docs/reference/problems.md");
        let fix = "cargo run -- generate problems > docs/reference/problems.md";
        assert!(checked_in == markdown(), "docs/reference/problems.md is out of date; update it with: {fix}");
    }
}

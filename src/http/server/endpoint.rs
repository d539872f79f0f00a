//! The routes of one pattern, as a node serves them. `routes.rs` creates them from its table.

use axum::{
    extract::Request,
    http::{HeaderValue, Method, header},
    response::Response,
    routing::MethodRouter,
};
use futures_util::future::BoxFuture;
use playmark_core::playback::json::Ignored;

use crate::{
    auth::RequestAuth,
    problems::Problem,
    server::{
        app::App,
        ignored::find_unknown_parameters,
        policy::{Policy, Purpose},
    },
};

/// Patterns at which developers try `DELETE`, and what they should send instead.
const DELETE_HINTS: [(&str, &str); 4] = [
    ("/v1/profiles/{profile}/resume-points/{*content}", REMOVE_TITLE),
    ("/v1/profiles/{profile}/continue-watching", REMOVE_TITLE),
    (
        "/v1/profiles/{profile}/watched/{*content}",
        r#"to remove the mark, PUT {"watched":false} to this path"#,
    ),
    (
        "/v1/profiles/{profile}/dismissed/{*content}",
        r#"to undo the dismissal, PUT {"dismissed":false} to this path"#,
    ),
];

const REMOVE_TITLE: &str = "to erase a title, DELETE /v1/profiles/{profile}/titles/{content}; to only remove it \
    from continue watching, PUT {\"dismissed\":true} to /v1/profiles/{profile}/dismissed/{content}";

/// The routes of one pattern.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) pattern: String,
    /// One operation per method. Never empty.
    pub(crate) operations: Vec<Operation>,
}

/// What a pattern does for one method.
#[derive(Debug)]
pub(crate) struct Operation {
    pub(crate) method: Method,
    pub(crate) policy: Policy,
    /// The names of the accepted query parameters.
    pub(crate) parameters: Vec<String>,
    pub(crate) entrance: Entrance,
}

/// How the handler of an operation is called.
#[derive(Debug)]
pub(crate) enum Entrance {
    /// The handler takes its arguments from axum's extractors.
    Extractors(Box<MethodRouter>),
    /// The handler takes the request itself, which avoids the extractors' allocations and a
    /// reference count shared by all threads.
    ///
    /// Only for a route whose response needs no warning about stale reads or unreachable regions.
    Direct(DirectHandler),
}

/// A handler that borrows what it needs.
pub(crate) type DirectHandler =
    for<'a> fn(&'a App, &'a RequestAuth, Request) -> BoxFuture<'a, Result<Response, Problem>>;

impl Endpoint {
    pub(crate) fn operation(&self, method: &Method) -> Option<&Operation> {
        // The handler of GET also answers HEAD.
        let method = if method == Method::HEAD { &Method::GET } else { method };
        self.operations.iter().find(|operation| operation.method == method)
    }

    pub(crate) fn policy(&self, method: &Method) -> Policy {
        match self.operation(method) {
            Some(operation) => operation.policy,
            None => Policy::without_handler(self.operations[0].policy.access),
        }
    }

    /// The error for a method without an operation.
    pub(crate) fn method_not_allowed(&self, requested: &Method) -> Problem {
        let mut methods = Vec::new();
        for Operation { method, .. } in &self.operations {
            methods.push(if method == Method::GET { "GET,HEAD" } else { method.as_str() });
        }
        let allowed = HeaderValue::try_from(methods.join(",")).expect("methods are ASCII");
        let problem = Problem::METHOD_NOT_ALLOWED.with_header(header::ALLOW, allowed);
        match DELETE_HINTS.iter().find(|(pattern, _)| *pattern == self.pattern) {
            Some(&(_, hint)) if requested == Method::DELETE => problem.because(hint),
            Some(_) | None => problem,
        }
    }
}

impl Operation {
    /// Returns the query parameters that the operation does not recognise.
    ///
    /// # Errors
    /// Fails if a `DELETE` has an unknown parameter: a caller who adds `from_ms` wants to erase
    /// less than the request would without it.
    pub(crate) fn check_query(&self, request: &Request) -> Result<Vec<Ignored>, Problem> {
        let Some(query) = request.uri().query() else { return Ok(Vec::new()) };
        if self.policy.purpose == Purpose::Operate {
            return Ok(Vec::new());
        }
        let unknown = find_unknown_parameters(query, &self.parameters);
        match unknown.first() {
            Some(first) if self.method == Method::DELETE => Err(Problem::invalid(&first.name, &first.reason)),
            Some(_) | None => Ok(unknown),
        }
    }
}

//! The authorization that each route requires. Routes missing from the table are for operators.
//!
//! `docs/operations/authentication.md` has the same as a table of credentials and operations, and a test tries each cell.

use axum::http::Method;

use super::Scope;

/// What a caller needs before the handler runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequiredScope {
    /// No authorization.
    Public,
    /// No authorization, but only at the address for operators. The console's files contain no data.
    Console,
    /// The handler authorizes the request, because the profile is in the body.
    InHandler,
    /// One of these scopes.
    Scope(&'static [Scope]),
    /// One of these scopes, for the profile in the path.
    Profile(&'static [Scope]),
    /// One of these scopes, for all profiles.
    AllProfiles(&'static [Scope]),
    /// One of these scopes, and only at the address for operators.
    Operator(&'static [Scope]),
}

impl RequiredScope {
    /// Looks up the requirement of a route.
    pub(crate) fn for_route(method: &Method, pattern: &str) -> Self {
        if let Some(suffix) = pattern.strip_prefix("/v1/profiles/{profile}") {
            return for_profile_route(method, suffix);
        }
        match pattern {
            "/healthz"
            | "/readyz"
            | "/readyz/reads"
            | "/sdk/playmark.js"
            | "/sdk/playmark.d.ts"
            | "/sdk/{version}/playmark.js"
            | "/openapi.json"
            | "/problems/{name}" => Self::Public,
            "/" | "/console" | "/console/{file}" => Self::Console,
            "/v1/sessions" | "/v1/heartbeats" | "/v1/sync" => Self::InHandler,
            // The handler checks the profile of each row.
            "/v1/import" => Self::Scope(&[Scope::Write]),
            "/v1/changes" => Self::AllProfiles(&[Scope::Events]),
            // Only the client that erased knows the dot, and it reveals nothing about a profile.
            _ if pattern.starts_with("/v1/erasures/") => Self::Scope(&[Scope::Write]),
            "/metrics" => Self::Operator(&[Scope::Metrics, Scope::Admin]),
            _ => Self::Operator(&[Scope::Admin]),
        }
    }

    /// Whether a request needs a credential, if the node has authentication.
    pub(crate) fn needs_credential(self) -> bool {
        !matches!(self, Self::Public | Self::Console)
    }

    /// Whether the route exists only at the address for operators.
    pub(crate) fn is_for_operators(self) -> bool {
        matches!(self, Self::Console | Self::Operator(_))
    }

    /// Classifies the requests of a route.
    pub(crate) fn purpose(self, method: &Method, pattern: &str) -> Purpose {
        let is_player_request = match self {
            Self::Public | Self::Console | Self::Operator(_) => false,
            Self::InHandler | Self::Scope(_) | Self::Profile(_) | Self::AllProfiles(_) => true,
        };
        let is_read = method == Method::GET || method == Method::HEAD || pattern.ends_with(":batchGet");
        match (is_player_request, is_read) {
            (false, _) => Purpose::Operate,
            (true, true) => Purpose::Read,
            (true, false) => Purpose::Write,
        }
    }
}

/// The kind of a request. It decides which states of the node reject it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// Reads viewers' data.
    Read,
    /// Writes viewers' data.
    Write,
    /// Independent of viewers' data, so the node always answers.
    Operate,
}

fn for_profile_route(method: &Method, suffix: &str) -> RequiredScope {
    let is_read = method == Method::GET || method == Method::HEAD;
    if suffix == "/resume-points:batchGet" || is_read && suffix.starts_with("/resume-points/") {
        RequiredScope::Profile(&[Scope::Play, Scope::Read])
    } else if suffix == "/events" {
        RequiredScope::Profile(&[Scope::Events])
    } else if suffix == "/account" {
        // Every app has `write`, to mark titles as watched. An account is the service's business.
        RequiredScope::AllProfiles(&[Scope::Write])
    } else if is_read {
        RequiredScope::Profile(&[Scope::Read])
    } else {
        RequiredScope::Profile(&[Scope::Write])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_has_a_purpose_and_requires_the_minimum_scope() {
        use Purpose::{Operate, Read as Reads, Write as Writes};
        use RequiredScope::{AllProfiles, InHandler, Operator, Profile, Public, Scope as Only};
        use Scope::{Admin, Events, Metrics, Play, Read, Write};
        for (route, required_scope, purpose) in [
            ("GET /healthz", Public, Operate),
            ("GET /sdk/playmark.js", Public, Operate),
            ("POST /v1/heartbeats", InHandler, Writes),
            ("POST /v1/sessions", InHandler, Writes),
            ("POST /v1/sync", InHandler, Writes),
            ("POST /v1/import", Only(&[Write]), Writes),
            ("GET /v1/changes", AllProfiles(&[Events]), Reads),
            ("GET /v1/erasures/{dot}", Only(&[Write]), Reads),
            ("GET /v1/profiles/{profile}/resume-points/{*content}", Profile(&[Play, Read]), Reads),
            ("HEAD /v1/profiles/{profile}/resume-points/{*content}", Profile(&[Play, Read]), Reads),
            ("POST /v1/profiles/{profile}/resume-points:batchGet", Profile(&[Play, Read]), Reads),
            ("PUT /v1/profiles/{profile}/resume-points/{*content}", Profile(&[Write]), Writes),
            ("GET /v1/profiles/{profile}/history", Profile(&[Read]), Reads),
            ("DELETE /v1/profiles/{profile}", Profile(&[Write]), Writes),
            ("GET /v1/profiles/{profile}/events", Profile(&[Events]), Reads),
            ("GET /v1/admin/status", Operator(&[Admin]), Operate),
            ("POST /v1/admin/backups", Operator(&[Admin]), Operate),
            ("GET /metrics", Operator(&[Metrics, Admin]), Operate),
            // Unknown routes.
            ("GET /v1/profiles", Operator(&[Admin]), Operate),
            ("GET /v2/sessions", Operator(&[Admin]), Operate),
        ] {
            let (name, pattern) = route.split_once(' ').expect("a method and a pattern");
            let method = name.parse().expect("a method");
            let found = RequiredScope::for_route(&method, pattern);
            assert_eq!((found, found.purpose(&method, pattern)), (required_scope, purpose), "{route}");
        }
    }
}

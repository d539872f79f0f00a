//! The authorization that each route requires. Routes missing from the table require `admin`.

use axum::http::Method;

use super::Scope;

/// What a caller needs before the handler runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::server) enum RequiredScope {
    /// No authorization.
    Public,
    /// The handler authorizes the request, because the profile is in the body.
    InHandler,
    /// One of these scopes.
    Scope(&'static [Scope]),
    /// One of these scopes, for the profile in the path.
    Profile(&'static [Scope]),
    /// One of these scopes, for all profiles.
    AllProfiles(&'static [Scope]),
}

impl RequiredScope {
    /// Looks up the requirement of a route.
    pub(in crate::server) fn for_route(method: &Method, pattern: &str) -> Self {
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
            | "/"
            | "/console"
            | "/console/{file}"
            | "/problems/{name}" => Self::Public,
            "/v1/sessions" | "/v1/heartbeats" | "/v1/sync" => Self::InHandler,
            // The handler checks the profile of each row.
            "/v1/import" => Self::Scope(&[Scope::Write]),
            "/v1/changes" => Self::AllProfiles(&[Scope::Events]),
            // Only the client that erased knows the dot, and it reveals nothing about a profile.
            _ if pattern.starts_with("/v1/erasures/") => Self::Scope(&[Scope::Write]),
            _ => Self::Scope(&[Scope::Admin]),
        }
    }

    /// Classifies the requests of a route.
    pub(in crate::server) fn purpose(self, method: &Method, pattern: &str) -> Purpose {
        let is_player_request = match self {
            Self::Public => false,
            Self::Scope(scopes) => scopes != [Scope::Admin],
            Self::InHandler | Self::Profile(_) | Self::AllProfiles(_) => true,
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
pub(in crate::server) enum Purpose {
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
    fn requests_are_classified_by_method_and_route() {
        for (method, pattern, purpose) in [
            (Method::POST, "/v1/heartbeats", Purpose::Write),
            (Method::POST, "/v1/sessions", Purpose::Write),
            (Method::DELETE, "/v1/profiles/{profile}", Purpose::Write),
            (Method::POST, "/v1/profiles/{profile}/resume-points:batchGet", Purpose::Read),
            (Method::GET, "/v1/profiles/{profile}/history", Purpose::Read),
            (Method::GET, "/v1/admin/status", Purpose::Operate),
            (Method::POST, "/v1/admin/backups", Purpose::Operate),
        ] {
            assert_eq!(
                RequiredScope::for_route(&method, pattern).purpose(&method, pattern),
                purpose,
                "{method} {pattern}"
            );
        }
    }

    #[test]
    fn every_route_requires_the_minimum_scope() {
        use Scope::{Admin, Events, Play, Read, Write};
        let check = |method: Method, pattern: &str, expected| {
            assert_eq!(RequiredScope::for_route(&method, pattern), expected, "{method} {pattern}");
        };
        check(Method::GET, "/healthz", RequiredScope::Public);
        check(Method::GET, "/sdk/playmark.js", RequiredScope::Public);
        check(Method::POST, "/v1/heartbeats", RequiredScope::InHandler);
        check(Method::POST, "/v1/sync", RequiredScope::InHandler);
        check(Method::POST, "/v1/import", RequiredScope::Scope(&[Write]));
        check(Method::GET, "/v1/admin/status", RequiredScope::Scope(&[Admin]));
        for pattern in ["/metrics", "/v1/other", "/v2/sessions", "/v1/profiles", "/other"] {
            check(Method::GET, pattern, RequiredScope::Scope(&[Admin]));
        }
        check(Method::GET, "/v1/changes", RequiredScope::AllProfiles(&[Events]));
        check(Method::GET, "/v1/erasures/{dot}", RequiredScope::Scope(&[Write]));
        let resume = RequiredScope::Profile(&[Play, Read]);
        check(Method::GET, "/v1/profiles/{profile}/resume-points/{*content}", resume);
        check(Method::HEAD, "/v1/profiles/{profile}/resume-points/{*content}", resume);
        check(Method::POST, "/v1/profiles/{profile}/resume-points:batchGet", resume);
        check(
            Method::PUT,
            "/v1/profiles/{profile}/resume-points/{*content}",
            RequiredScope::Profile(&[Write]),
        );
        check(Method::GET, "/v1/profiles/{profile}/history", RequiredScope::Profile(&[Read]));
        check(Method::DELETE, "/v1/profiles/{profile}", RequiredScope::Profile(&[Write]));
        check(Method::GET, "/v1/profiles/{profile}/events", RequiredScope::Profile(&[Events]));
    }
}

//! The authentication result of a request.

use std::sync::Arc;

use axum::{
    extract::FromRequestParts,
    http::{HeaderValue, header, request::Parts},
};
use playmark_core::{crdt::ProfileId, playback::Rights};

use super::{ClaimOptions, Principal, Scope, Subject, access::Access};
use crate::{listener::client_network::ClientNetwork, problems::Problem};

/// The authentication result of a request, for its handler.
///
/// An invalid credential is an error only if the request needs one.
#[derive(Clone, Debug)]
pub(crate) struct RequestAuth {
    principal: Arc<Result<Principal, Problem>>,
    access: Access,
    /// The network that the limits count. `None` for this machine, and for a proxy that names no client.
    pub(crate) network: Option<ClientNetwork>,
}

impl<S: Sync> FromRequestParts<S> for RequestAuth {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        Ok(parts.extensions.get().cloned().expect("the routes add it"))
    }
}

impl RequestAuth {
    /// Combines the authentication result with the requirement of the route.
    pub(crate) fn new(
        principal: Result<Principal, Problem>,
        access: Access,
        network: Option<ClientNetwork>,
    ) -> Self {
        Self { principal: Arc::new(principal), access, network }
    }

    /// The caller, or why authentication failed.
    pub(crate) fn principal(&self) -> Result<&Principal, Problem> {
        self.principal.as_ref().as_ref().map_err(Clone::clone)
    }

    /// Checks for one of these scopes and for access to the profile.
    pub(crate) fn require_profile(
        &self,
        required: &'static [Scope],
        profile: &ProfileId,
    ) -> Result<&Principal, Problem> {
        let principal = self.require_scope(required)?;
        if principal.may_access(profile) { Ok(principal) } else { Err(profile_not_allowed(principal)) }
    }

    /// The rights of a new session token. Without the scope `play` the token is read-only.
    pub(crate) fn rights(&self, profile: &ProfileId) -> Rights {
        Rights { read: true, write: self.require_profile(&[Scope::Play], profile).is_ok() }
    }

    /// The subject of a credential for some profiles. `None` for a service, which acts for many viewers.
    pub(crate) fn viewer(&self) -> Option<&Subject> {
        self.valid().filter(|principal| !principal.may_access_all())?.subject()
    }

    /// The subject of a valid credential, whether a viewer's or a service's.
    pub(crate) fn subject(&self) -> Option<&Subject> {
        self.valid()?.subject()
    }

    /// Whether the request has a valid credential that covers the profile, or needs none.
    pub(crate) fn may_access(&self, profile: &ProfileId) -> bool {
        self.valid().is_some_and(|principal| principal.may_access(profile))
    }

    fn valid(&self) -> Option<&Principal> {
        self.principal.as_ref().as_ref().ok()
    }

    /// Checks the requirement of the route. `profile` is the one in the path.
    pub(crate) fn authorize(&self, profile: Option<&str>) -> Result<(), Problem> {
        match self.access {
            Access::Public | Access::HealthCheck | Access::Console | Access::InHandler => Ok(()),
            Access::Scope(required) | Access::Operator(required) | Access::OperatorOrCell(required) => {
                self.require_scope(required).map(|_| ())
            }
            Access::AllProfiles(required) => {
                let principal = self.require_scope(required)?;
                if principal.may_access_all() {
                    return Ok(());
                }
                let place = explain_profiles(principal);
                let detail = format!("only a service may do this; the credential needs [\"*\"] in {place}");
                Err(Problem::FORBIDDEN.because(detail))
            }
            Access::Profile(required) => {
                let principal = self.require_scope(required)?;
                if *principal == Principal::Anonymous {
                    return Ok(());
                }
                // An invalid profile id is denied to all.
                let Ok(profile) = ProfileId::parse_normalized(profile.unwrap_or_default()) else {
                    return Err(profile_not_allowed(principal));
                };
                self.require_profile(required, &profile).map(|_| ())
            }
        }
    }

    fn require_scope(&self, required: &'static [Scope]) -> Result<&Principal, Problem> {
        let principal = self.principal()?;
        if principal.has_any_scope(required) {
            Ok(principal)
        } else {
            Err(insufficient_scope(principal, required))
        }
    }
}

fn profile_not_allowed(principal: &Principal) -> Problem {
    let place = explain_profiles(principal);
    Problem::FORBIDDEN
        .because(format!("the credential does not cover this profile; the id must be in {place}"))
}

/// Says where a credential lists its profiles.
fn explain_profiles(principal: &Principal) -> String {
    let of_key = || "`profiles` in its auth.keys_file entry".to_owned();
    principal.claim_options().map_or_else(of_key, ClaimOptions::explain_profiles)
}

/// The error for a credential with none of these scopes.
fn insufficient_scope(principal: &Principal, required: &[Scope]) -> Problem {
    let names: Vec<_> = required.iter().map(|scope| scope.as_str()).collect();
    let missing = match principal.claim_options() {
        Some(options) => options.explain_scopes(required),
        None => format!("{} in its auth.keys_file entry", names.join(" or ")),
    };
    let detail = format!("the credential does not allow this; it needs the scope {missing}");
    let scope = names.first().copied().unwrap_or_default();
    let text = format!("Bearer realm=\"playmark\", error=\"insufficient_scope\", scope=\"{scope}\"");
    let challenge = HeaderValue::from_str(&text).expect("scopes are ASCII");
    let problem = Problem::FORBIDDEN.because(detail).with("scopes", names);
    problem.with_header(header::WWW_AUTHENTICATE, challenge)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::{Credential, Profiles};

    fn authenticated(scope: Scope, profile: &str) -> Principal {
        let subject = Subject::Token("ada".into());
        let scopes = [scope].into();
        let profiles = Profiles::parse([profile]).unwrap();
        Principal::Authenticated(Arc::new(Credential {
            subject,
            scopes,
            profiles,
            expires: None,
            claims: None,
        }))
    }

    #[test]
    fn authorization_needs_the_scope_and_the_profile() {
        use Access::{AllProfiles, InHandler, Profile, Public};
        use Scope::{Admin, Events, Play, Read};
        let play_or_read = Profile(&[Play, Read]);
        let missing = Err(Problem::UNAUTHENTICATED);
        for (principal, access, profile, expected) in [
            (Ok(authenticated(Read, "ada")), play_or_read, Some("ada"), true),
            (Ok(authenticated(Events, "ada")), play_or_read, Some("ada"), false),
            (Ok(authenticated(Read, "ada")), play_or_read, Some("eve"), false),
            (Ok(authenticated(Read, "*")), play_or_read, Some("eve"), true),
            (Ok(authenticated(Read, "*")), play_or_read, Some(""), false),
            (Ok(authenticated(Read, "*")), play_or_read, None, false),
            (Ok(authenticated(Events, "ada")), AllProfiles(&[Events]), None, false),
            (Ok(authenticated(Events, "*")), AllProfiles(&[Events]), None, true),
            (Ok(authenticated(Events, "*")), Access::Operator(&[Admin]), None, false),
            (missing.clone(), play_or_read, Some("ada"), false),
            (missing.clone(), InHandler, None, true),
            (missing.clone(), Public, None, true),
            (Ok(Principal::Anonymous), play_or_read, Some("anyone"), true),
        ] {
            let request_auth = RequestAuth::new(principal, access, None);
            assert_eq!(request_auth.authorize(profile).is_ok(), expected, "{request_auth:?} {profile:?}");
        }
    }
}

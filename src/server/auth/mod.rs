//! Authentication and authorization of requests.
//!
//! Clients send a bearer token of the operator's issuer, or a static key, as
//! `Authorization: Bearer`. The credential lists scopes and profiles. The table in `required_scope`
//! lists what each route requires. Routes that are missing from it require the `admin` scope.
//!
//! A player that is being closed can send only one request without headers. So a heartbeat can do
//! without `Authorization`: its session token, signed by the cluster, authorizes it.
//!
//! Streams outlive this check, but only by minutes.
//!
//! Rejected: own logins and passwords, since operators with viewers have an issuer. Calling the
//! issuer during a request. Letting the token choose the algorithm.

mod jwks;
mod jwks_client;
mod jwt;
mod keys;
mod principal;
mod request_auth;
mod required_scope;
mod signatures;

pub use jwks_client::JwksUrl;
pub use keys::NewKey;
pub use principal::{Credential, Principal, Profiles, Scope, Subject};

pub(crate) use request_auth::RequestAuth;
pub(super) use required_scope::{Purpose, RequiredScope};

use std::{path::PathBuf, sync::Arc};

use axum::http::{HeaderMap, HeaderValue, header};
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use self::{
    jwt::{PublicKeys, Rules, Secrets, TokenVerifier},
    keys::{KEY_PREFIX, Keys},
};
use crate::{crdt::WallTime, file_watch::Reloaded, server::problems::Problem};

/// The accepted credentials. If none is configured, the node does not authenticate requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthOptions {
    /// File of static keys.
    pub keys_file: Option<PathBuf>,
    /// File with the shared secret for HS256.
    pub jwt_secret_file: Option<PathBuf>,
    /// The issuer's public keys.
    pub jwks: Option<Jwks>,
    /// Accepted issuers of tokens. If empty, any issuer whose key verifies the token.
    pub issuers: Vec<String>,
    /// Accepted audiences of tokens. If empty, any audience.
    pub audiences: Vec<String>,
}

/// The source of public keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Jwks {
    /// A file, reloaded when it changes.
    File(PathBuf),
    /// The issuer's URL, fetched periodically.
    Url {
        /// The `https` URL of the key set.
        url: JwksUrl,
        /// CA certificates that verify the issuer, by default the system's.
        ca: Option<PathBuf>,
    },
}

impl AuthOptions {
    /// Whether the node authenticates requests.
    pub fn is_enabled(&self) -> bool {
        self.keys_file.is_some() || self.jwt_secret_file.is_some() || self.jwks.is_some()
    }
}

/// Authenticates requests.
#[derive(Debug)]
pub struct Auth {
    keys: Option<Reloaded<Keys>>,
    tokens: Option<TokenVerifier>,
}

impl Auth {
    /// Reads all files, and starts to watch them and to fetch keys on the current runtime.
    pub fn start(options: &AuthOptions) -> Result<Self, String> {
        signatures::install();
        let (mut keys, mut secrets, mut public_keys, mut tokens) = (None, None, None, None);
        if let Some(path) = &options.keys_file {
            keys = Some(Reloaded::from_file(path, Keys::parse)?);
        }
        if let Some(path) = &options.jwt_secret_file {
            secrets = Some(Reloaded::from_file(path, Secrets::parse)?);
        }
        if let Some(jwks) = &options.jwks {
            public_keys = Some(PublicKeys::start(jwks)?);
        }
        if secrets.is_some() || public_keys.is_some() {
            let rules = Rules { issuers: options.issuers.clone(), audiences: options.audiences.clone() };
            tokens = Some(TokenVerifier { secrets, keys: public_keys, rules });
        }
        Ok(Self { keys, tokens })
    }

    /// The credential files, each with what tells it from that of another node.
    pub(crate) fn fingerprints(&self) -> Vec<(&'static str, String)> {
        let mut fingerprints = Vec::new();
        if let Some(keys) = &self.keys {
            fingerprints.push(("auth.keys_file", keys.current().fingerprint.clone()));
        }
        if let Some(TokenVerifier { secrets: Some(secrets), .. }) = &self.tokens {
            fingerprints.push(("auth.jwt_secret_file", secrets.current().fingerprint.clone()));
        }
        fingerprints
    }

    /// Authenticates a request by its headers.
    pub(super) fn authenticate(&self, headers: &HeaderMap, now: WallTime) -> Result<Principal, Problem> {
        let mut values = headers.get_all(header::AUTHORIZATION).iter();
        let value = values.next().ok_or(Problem::UNAUTHENTICATED)?;
        if values.next().is_some() {
            return Err(invalid_credential("the request has more than one"));
        }
        let Some(credential) = parse_bearer(value) else {
            return Err(invalid_credential("it is not a bearer credential"));
        };
        if credential.starts_with(KEY_PREFIX) {
            let Some(keys) = &self.keys else { return Err(invalid_credential("this node accepts no keys")) };
            return Ok(Principal::Authenticated(keys.current().find(credential)?));
        }
        let Some(tokens) = &self.tokens else {
            return Err(invalid_credential("this node accepts only keys"));
        };
        Ok(Principal::Authenticated(Arc::new(tokens.verify(credential, now)?)))
    }
}

/// Tells two versions of a file apart, without revealing it.
fn fingerprint(content: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(content.trim_ascii_end())[..4])
}

/// The error for a credential that is malformed, or that this node does not trust.
fn invalid_credential(reason: &str) -> Problem {
    let challenge = HeaderValue::from_static("Bearer realm=\"playmark\", error=\"invalid_token\"");
    let problem = Problem::UNAUTHENTICATED.because(format!("invalid credential: {reason}"));
    problem.with_header(header::WWW_AUTHENTICATE, challenge)
}

/// The credential after the scheme, which is case-insensitive (RFC 9110, 11.1).
fn parse_bearer(value: &HeaderValue) -> Option<&str> {
    let (scheme, credential) = value.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") { Some(credential.trim_matches(' ')) } else { None }
}

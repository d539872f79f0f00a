//! Verifies bearer tokens (RFC 7519, RFC 8725).
//!
//! The key determines the algorithm, never the token. A shared secret verifies only HS256, and a
//! public key only the one algorithm of its type. The caller passes the current time.

use std::{sync::Arc, time::Duration};

use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation, decode, decode_header, errors::ErrorKind};
use serde::Deserialize;
use serde_json::Number;

use super::{
    Jwks, Scope, fingerprint, invalid_credential,
    jwks::KeySet,
    jwks_client::JwksClient,
    principal::{Credential, Profiles, Subject},
    signatures::algorithm_of,
};
use crate::{crdt::WallTime, file_watch::Reloaded, server::problems::Problem};

/// Tolerated difference between the clocks of the issuer and the node.
const LEEWAY: Duration = Duration::from_secs(30);

/// Minimum length of the secret: that of the hash (RFC 7518, 3.2).
const JWT_SECRET_BYTES_MIN: usize = 32;

/// Maximum length of `sub`.
const SUBJECT_BYTES_MAX: usize = 256;

/// The accepted issuers and audiences.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Rules {
    /// Accepted values of `iss`. If empty, `iss` is not checked.
    pub(super) issuers: Vec<String>,
    /// Accepted values of `aud`. If empty, `aud` is not checked.
    pub(super) audiences: Vec<String>,
}

/// Verifies bearer tokens.
#[derive(Debug)]
pub(super) struct TokenVerifier {
    pub(super) secrets: Option<Reloaded<Secrets>>,
    pub(super) keys: Option<PublicKeys>,
    pub(super) rules: Rules,
}

/// The source of public keys.
#[derive(Debug)]
pub(super) enum PublicKeys {
    File(Reloaded<KeySet>),
    Remote(JwksClient),
}

impl PublicKeys {
    pub(super) fn start(jwks: &Jwks) -> Result<Self, String> {
        match jwks {
            Jwks::File(path) => Ok(Self::File(Reloaded::from_file(path, KeySet::parse)?)),
            Jwks::Url { url, ca } => Ok(Self::Remote(JwksClient::start(url.clone(), ca.as_ref())?)),
        }
    }

    fn current(&self) -> Option<Arc<KeySet>> {
        match self {
            Self::File(file) => Some(file.current()),
            Self::Remote(issuer) => issuer.current(),
        }
    }

    /// Requests a fetch of an unknown key. Returns whether one will follow.
    fn request_refresh(&self) -> bool {
        match self {
            Self::File(_) => false,
            Self::Remote(issuer) => issuer.request_refresh(),
        }
    }
}

/// The secrets shared with the issuer, for HS256. Usually one, or two while the issuer replaces it.
#[derive(Debug)]
pub(super) struct Secrets {
    keys: Vec<DecodingKey>,
    pub(super) fingerprint: String,
}

impl Secrets {
    /// Reads the secrets from a file, one per line. Trailing white space does not count.
    ///
    /// # Errors
    /// A secret is shorter than [`JWT_SECRET_BYTES_MIN`].
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let mut keys = Vec::new();
        for line in bytes.trim_ascii_end().split(|byte| *byte == b'\n') {
            let secret = line.trim_ascii_end();
            if secret.len() < JWT_SECRET_BYTES_MIN {
                let length = secret.len();
                return Err(format!(
                    "a line has {length} bytes, but a secret needs at least {JWT_SECRET_BYTES_MIN}"
                ));
            }
            keys.push(DecodingKey::from_secret(secret));
        }
        Ok(Self { keys, fingerprint: fingerprint(bytes) })
    }
}

#[derive(Deserialize)]
struct JwtClaims {
    sub: String,
    exp: Number,
    nbf: Option<Number>,
    iss: Option<String>,
    aud: Option<OneOrMany>,
    #[serde(default)]
    scope: String,
    #[serde(default)]
    profiles: Vec<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl TokenVerifier {
    /// Verifies a token and returns its claims.
    pub(super) fn verify(&self, token: &str, now: WallTime) -> Result<Credential, Problem> {
        let header =
            decode_header(token).map_err(|_| invalid_credential("it is neither a key nor a token"))?;
        let family = header.alg.family();
        if header.alg != algorithm_of(family) {
            return Err(invalid_credential("its algorithm is not HS256, RS256, ES256 or EdDSA"));
        }
        if header.crit.is_some() {
            return Err(invalid_credential("it has a critical header that this node does not support"));
        }
        if family == AlgorithmFamily::Hmac {
            let Some(secrets) = &self.secrets else {
                return Err(invalid_credential("this node accepts no HS256 tokens"));
            };
            return self.rules.verify(token, &secrets.current().keys.iter().collect::<Vec<_>>(), now);
        }
        let Some(keys) = &self.keys else {
            return Err(invalid_credential("this node only accepts HS256 tokens"));
        };
        let set = keys.current();
        if let Some(set) = &set {
            let candidates = set.candidates(family, header.kid.as_deref());
            if !candidates.is_empty() {
                return self.rules.verify(token, &candidates, now);
            }
        }
        if keys.request_refresh() || set.is_none() {
            let detail = "the node is fetching the issuer's keys; send the same request again";
            return Err(Problem::UNAVAILABLE.because(detail));
        }
        Err(invalid_credential("the issuer has no such key"))
    }
}

impl Rules {
    fn verify(&self, token: &str, keys: &[&DecodingKey], now: WallTime) -> Result<Credential, Problem> {
        let mut rejection = "its signature is not valid";
        for key in keys {
            let mut validation = Validation::new(algorithm_of(key.family()));
            // The library checks only the signature. `check_claims` uses the node's clock.
            validation.required_spec_claims.clear();
            (validation.validate_exp, validation.validate_aud) = (false, false);
            match decode::<JwtClaims>(token, key, &validation) {
                Ok(verified) => return self.check_claims(verified.claims, now),
                Err(error) if matches!(error.kind(), ErrorKind::Json(_)) => {
                    rejection = "its claims lack `sub` or `exp`, or one has the wrong type";
                }
                Err(_) => {}
            }
        }
        Err(invalid_credential(rejection))
    }

    fn check_claims(&self, claims: JwtClaims, now: WallTime) -> Result<Credential, Problem> {
        let (now, leeway) = (now.as_ms() / 1_000, LEEWAY.as_secs());
        let expires = seconds(&claims.exp)?;
        if now >= expires.saturating_add(leeway) {
            return Err(invalid_credential("it has expired; get a new one from its issuer"));
        }
        if let Some(not_before) = &claims.nbf
            && seconds(not_before)? > now.saturating_add(leeway)
        {
            return Err(invalid_credential("it is not valid yet"));
        }
        if !self.issuers.is_empty() && !claims.iss.is_some_and(|value| self.issuers.contains(&value)) {
            return Err(invalid_credential("it is from another issuer"));
        }
        if !self.audiences.is_empty() && !claims.aud.is_some_and(|value| value.contains_any(&self.audiences))
        {
            return Err(invalid_credential("it is for another audience"));
        }
        let has_valid_length = (1..=SUBJECT_BYTES_MAX).contains(&claims.sub.len());
        if !has_valid_length || claims.sub.chars().any(char::is_control) {
            return Err(invalid_credential("its `sub` is not a valid name"));
        }
        let profiles = Profiles::parse(claims.profiles.iter().map(String::as_str));
        Ok(Credential {
            subject: Subject::Token(claims.sub.into()),
            // Ignores unknown scopes, which the issuer grants for other services.
            scopes: claims.scope.split(' ').flat_map(Scope::parse).collect(),
            profiles: profiles.map_err(|_| invalid_credential("its `profiles` are not valid ids"))?,
        })
    }
}

impl OneOrMany {
    fn contains_any(&self, accepted: &[String]) -> bool {
        match self {
            Self::One(name) => accepted.contains(name),
            Self::Many(names) => names.iter().any(|name| accepted.contains(name)),
        }
    }
}

/// Whole seconds of a timestamp, which may have a fraction (RFC 7519, 2).
fn seconds(number: &Number) -> Result<u64, Problem> {
    if let Some(seconds) = number.as_u64() {
        return Ok(seconds);
    }
    match Duration::try_from_secs_f64(number.as_f64().unwrap_or(f64::NAN)) {
        Ok(since) => Ok(since.as_secs()),
        Err(_) => Err(invalid_credential("its `exp` or `nbf` is not a valid time")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
    use ring::hmac;
    use serde_json::{Value, json};

    use super::*;
    use crate::server::auth::signatures;

    const NOW: WallTime = WallTime::from_ms(1_700_000_000_000);
    const NOW_S: u64 = 1_700_000_000;
    const SECRET: &[u8] = &[7; 32];

    fn signed(header: &Value, claims: &Value) -> String {
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = format!("{header}.{claims}");
        let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET), message.as_bytes());
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(mac))
    }

    fn verified(rules: &Rules, claims: &Value) -> Result<Credential, Problem> {
        signatures::install();
        let token = signed(&json!({"alg": "HS256", "typ": "JWT"}), claims);
        rules.verify(&token, &[&Secrets::parse(SECRET).expect("long enough").keys[0]], NOW)
    }

    fn claims() -> Value {
        json!({"sub": "ada@example", "exp": NOW_S + 60, "scope": "openid play read", "profiles": ["ada"]})
    }

    #[test]
    fn claims_determine_the_credential() {
        let credential = verified(&Rules::default(), &claims()).expect("it is valid");
        assert_eq!(credential.subject, Subject::Token("ada@example".into()));
        assert_eq!(credential.scopes, BTreeSet::from([Scope::Play, Scope::Read]));
        assert_eq!(Profiles::parse(["ada"]), Ok(credential.profiles));
        let minimal =
            verified(&Rules::default(), &json!({"sub": "ada", "exp": NOW_S + 60})).expect("it is valid");
        assert!(minimal.scopes.is_empty(), "a token without scopes grants none");
        assert_eq!(Profiles::parse([]), Ok(minimal.profiles));
    }

    #[test]
    fn invalid_or_missing_claims_are_rejected() {
        let rules = Rules { issuers: vec!["https://id".into()], audiences: vec!["playmark".into()] };
        let mut good = claims();
        (good["iss"], good["aud"]) = (json!("https://id"), json!(["other", "playmark"]));
        assert!(verified(&rules, &good).is_ok());
        let leeway = LEEWAY.as_secs();
        let wrong = [
            ("sub", json!(null)),
            ("sub", json!("")),
            ("sub", json!("a\nb")),
            ("sub", json!("a".repeat(257))),
            ("exp", json!(null)),
            ("exp", json!("soon")),
            ("exp", json!(-1)),
            ("exp", json!(NOW_S - leeway)),
            ("nbf", json!(NOW_S + leeway + 1)),
            ("nbf", json!(true)),
            ("iss", json!("https://other")),
            ("iss", json!(null)),
            ("aud", json!("other")),
            ("aud", json!(null)),
            ("scope", json!(["play"])),
            ("profiles", json!("ada")),
            ("profiles", json!(["ada", "*"])),
        ];
        for (claim, value) in wrong {
            let mut bad = good.clone();
            bad[claim] = value.clone();
            assert!(verified(&rules, &bad).is_err(), "{claim}: {value}");
        }
        for (claim, value) in [
            ("exp", json!(NOW_S - leeway + 1)),
            ("exp", json!(f64::from(1_700_000_060) + 0.5)),
            ("nbf", json!(NOW_S + leeway)),
            ("nbf", json!(null)),
            ("aud", json!("playmark")),
        ] {
            let mut valid = good.clone();
            valid[claim] = value.clone();
            assert!(verified(&rules, &valid).is_ok(), "{claim}: {value}");
        }
        good["exp"] = json!(NOW_S - leeway);
        assert!(verified(&rules, &good).is_err_and(|problem| problem.to_string().contains("has expired")));
    }

    #[test]
    fn the_key_determines_the_algorithm_not_the_token() {
        signatures::install();
        let tokens = TokenVerifier { secrets: None, keys: None, rules: Rules::default() };
        for alg in ["HS256", "HS512", "RS256", "PS256", "ES384", "EdDSA", "none", "None", ""] {
            let token = signed(&json!({"alg": alg}), &claims());
            assert!(tokens.verify(&token, NOW).is_err(), "{alg}");
        }
        // Algorithm confusion: a public key used as the HMAC secret.
        let ed = DecodingKey::from_ed_der(SECRET);
        let token = signed(&json!({"alg": "HS256"}), &claims());
        assert!(Rules::default().verify(&token, &[&ed], NOW).is_err());
        let critical = signed(&json!({"alg": "HS256", "crit": ["b64"]}), &claims());
        assert!(tokens.verify(&critical, NOW).is_err());
        for text in ["", ".", "..", "a.b.c", "a.b.c.d", "pmk"] {
            assert!(tokens.verify(text, NOW).is_err(), "{text}");
        }
    }

    #[test]
    fn modified_tokens_are_rejected() {
        signatures::install();
        let secret = Secrets::parse(SECRET).expect("long enough");
        let token = signed(&json!({"alg": "HS256"}), &claims());
        let other = token.replacen(&token[30..31], if &token[30..31] == "A" { "B" } else { "A" }, 1);
        assert!(Rules::default().verify(&other, &[&secret.keys[0]], NOW).is_err());
        assert!(Secrets::parse(&[7; 31]).is_err());
        let other = Secrets::parse(&[8; 32]).expect("long enough");
        assert!(Rules::default().verify(&token, &[&other.keys[0]], NOW).is_err());
        assert!(Rules::default().verify(&token, &[&other.keys[0], &secret.keys[0]], NOW).is_ok());
    }
}

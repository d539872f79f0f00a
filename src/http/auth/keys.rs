//! Static keys for gateways and scripts.
//!
//! ```toml
//! [[key]]
//! name = "gateway"
//! sha256 = "…64 hexadecimal digits…"
//! scopes = ["play", "read"]
//! profiles = ["*"]
//! ```
//!
//! The file contains only hashes. A fast hash is sufficient for keys with 256 random bits.

use std::{collections::BTreeSet, fmt, sync::Arc};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde::Deserialize;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::{
    Scope, fingerprint, invalid_credential,
    principal::{Credential, Profiles, Subject},
};
use crate::problems::Problem;

/// The prefix of every key. Secret scanners can find leaked keys by it.
pub(super) const KEY_PREFIX: &str = "pmk_";

/// Maximum number of keys in a file. Every request is compared with all of them.
const KEYS_MAX: usize = 1_024;

/// Maximum length of a key's name.
const NAME_CHARS_MAX: usize = 64;

const HASH_BYTES: usize = 32;

/// A newly generated key. It is shown once and never stored.
pub struct NewKey {
    /// The secret key.
    pub key: String,
    /// The key's SHA-256 hash, in hexadecimal digits as in the file.
    pub sha256: String,
}

impl NewKey {
    /// Creates a key from 256 random bits.
    pub fn from_random(bits: [u8; HASH_BYTES]) -> Self {
        let key = format!("{KEY_PREFIX}{}", URL_SAFE_NO_PAD.encode(bits));
        let sha256 = HEXLOWER.encode(&hash(&key));
        Self { key, sha256 }
    }
}

impl fmt::Debug for NewKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewKey").field("sha256", &self.sha256).finish_non_exhaustive()
    }
}

/// The keys of a file.
#[derive(Debug)]
pub(super) struct Keys {
    credentials: Vec<([u8; HASH_BYTES], Arc<Credential>)>,
    pub(super) fingerprint: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyFile {
    #[serde(default)]
    key: Vec<KeyEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyEntry {
    name: String,
    sha256: String,
    scopes: Vec<String>,
    profiles: Vec<String>,
}

impl Keys {
    /// Parses a key file. An empty file is valid and rejects every key.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(bytes).map_err(|_| "not UTF-8")?;
        let KeyFile { key: entries } = toml::from_str(text).map_err(|error| error.message().to_owned())?;
        if entries.len() > KEYS_MAX {
            return Err(format!("found {} keys, but the maximum is {KEYS_MAX}", entries.len()));
        }
        let mut names = BTreeSet::new();
        let mut keys = Vec::with_capacity(entries.len());
        for entry in entries {
            let name = entry.name.clone();
            if !names.insert(name.clone()) {
                return Err(format!("key \"{name}\": duplicate name"));
            }
            let (hash, credential) = entry.validate().map_err(|error| format!("key \"{name}\": {error}"))?;
            // Only one of the entries could count.
            if keys.iter().any(|(earlier, _)| *earlier == hash) {
                return Err(format!("key \"{name}\": another entry has the same `sha256`"));
            }
            keys.push((hash, credential));
        }
        Ok(Self { credentials: keys, fingerprint: fingerprint(bytes) })
    }

    /// Finds the owner of a key. Compares all keys in constant time, against timing attacks.
    pub(super) fn find(&self, key: &str) -> Result<Arc<Credential>, Problem> {
        let presented = hash(key);
        let mut found = Err(invalid_credential("this key is not in auth.keys_file"));
        for (stored, credential) in &self.credentials {
            if bool::from(stored.ct_eq(&presented)) {
                found = Ok(Arc::clone(credential));
            }
        }
        found
    }
}

impl KeyEntry {
    fn validate(self) -> Result<([u8; HASH_BYTES], Arc<Credential>), String> {
        let has_valid_length = (1..=NAME_CHARS_MAX).contains(&self.name.chars().count());
        if !has_valid_length || self.name.chars().any(char::is_control) {
            return Err(format!("names must be 1 to {NAME_CHARS_MAX} characters"));
        }
        let bytes = HEXLOWER_PERMISSIVE.decode(self.sha256.as_bytes()).unwrap_or_default();
        let hash = bytes.try_into().map_err(|_| "`sha256` must be 64 hexadecimal digits")?;
        let scopes = self.scopes.iter().map(|name| Scope::parse(name)).collect::<Result<_, _>>()?;
        let credential = Credential {
            subject: Subject::Key(self.name.as_str().into()),
            scopes,
            profiles: Profiles::parse(self.profiles.iter().map(String::as_str))?,
            expires: None,
            claims: None,
        };
        Ok((hash, Arc::new(credential)))
    }
}

fn hash(key: &str) -> [u8; HASH_BYTES] {
    Sha256::digest(key.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, key: &NewKey, more: &str) -> String {
        let sha256 = &key.sha256;
        format!("[[key]]\nname = \"{name}\"\nsha256 = \"{sha256}\"\n{more}\n")
    }

    const ALL: &str = "scopes = [\"play\"]\nprofiles = [\"*\"]";

    #[test]
    fn only_the_exact_key_is_accepted() {
        let one = NewKey::from_random([1; 32]);
        let other = NewKey::from_random([2; 32]);
        let parsed = Keys::parse((file("one", &one, ALL) + &file("other", &other, ALL)).as_bytes());
        let keys = parsed.unwrap();
        let found = keys.find(&other.key).unwrap();
        assert_eq!(found.subject, Subject::Key("other".into()));
        assert_eq!(found.scopes, BTreeSet::from([Scope::Play]));
        for wrong in ["", KEY_PREFIX, &one.sha256, &one.key[..one.key.len() - 1], &one.key.to_lowercase()] {
            assert!(keys.find(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn errors_name_the_invalid_key_and_the_reason() {
        let key = NewKey::from_random([1; 32]);
        check_error(
            &file("one", &key, "scopes = [\"fly\"]\nprofiles = []"),
            "key \"one\": \"fly\" is not a scope",
        );
        check_error(&file("one", &key, "scopes = []\nprofiles = [\"ada\", \"*\"]"), "the only item");
        check_error(&file("one", &key, ALL).repeat(2), "duplicate name");
        check_error(&file("one", &key, ALL).replace(&key.sha256, "77"), "64 hexadecimal");
        check_error(&file("", &key, ALL), "1 to 64");
        check_error(&file("one", &key, "scopes = []"), "profiles");
        check_error(&file("one", &key, &format!("{ALL}\nkey = \"{}\"", key.key)), "unknown field");
        assert!(Keys::parse(b"").unwrap().find(&key.key).is_err());
    }

    #[test]
    fn debug_output_does_not_contain_the_key() {
        let key = NewKey::from_random([1; 32]);
        assert!(!format!("{key:?}").contains(&key.key[KEY_PREFIX.len()..]));
    }

    fn check_error(text: &str, expected: &str) {
        let error = Keys::parse(text.as_bytes()).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}

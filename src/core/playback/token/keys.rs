//! Session tokens: claims with a signature of the replica set.
//!
//! ```text
//! pm1. base64url( epoch: u32 │ claims: version byte, MessagePack │ HMAC-SHA256 of all before )
//! ```
//!
//! The epoch is the day of issue. Each day has its own key, derived from the cluster's secret. So
//! partitioned nodes can verify each other's tokens, and tokens of any past day. A signature never
//! expires, so a token that a node signed with a wrong clock stays valid. Admission checks which
//! sample times a token covers.

use std::{fmt, sync::Arc};

use arc_swap::ArcSwapOption;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use hkdf::Hkdf;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use crate::{
    crdt::{ContentId, ProfileId, TitleId, WallTime, decode, encode_named},
    playback::{Claims, Device, Rights, Series, SessionId},
};

/// Marks a text as a token, and names its format.
const PREFIX: &str = "pm1.";
/// Format version of the claims.
const FORMAT: u8 = 1;
const EPOCH_BYTES: usize = 4;
const MAC_BYTES: usize = 32;
const DAY_MS: u64 = 86_400_000;
const READ: u8 = 1;
const WRITE: u8 = 2;

/// Maximum length of a token. The longest ids, device and series take about 1,400 characters.
pub const TOKEN_CHARS_MAX: usize = 1_536;
/// Minimum length of the secret in bytes. As long as the keys derived from it.
pub const SECRET_BYTES_MIN: usize = 32;

/// The cluster's secrets. The first one derives the key of each day that signs tokens. All verify them,
/// so that a secret can be replaced while its tokens are in use.
#[derive(Clone)]
pub struct TokenKeys {
    secrets: Vec<Secret>,
}

/// A secret, and the keys that it has derived last.
#[derive(Clone)]
struct Secret {
    root: Hkdf<Sha256>,
    /// Cached keys for an even and an odd day, because sessions last beyond midnight. Deriving a
    /// key takes as long as verifying a token.
    days: Arc<[ArcSwapOption<DayKey>; 2]>,
    /// Signs requests that nodes forward to each other.
    forwarding: Hmac<Sha256>,
}

struct DayKey {
    epoch: u32,
    /// The HMAC state, already keyed and updated with [`PREFIX`].
    mac: Hmac<Sha256>,
}

impl TokenKeys {
    /// Creates the keys from the cluster's secret.
    ///
    /// # Errors
    /// See [`TokenKeys::add`].
    pub fn new(secret: &[u8]) -> Result<Self, SecretTooShort> {
        let mut keys = Self { secrets: Vec::new() };
        keys.add(secret)?;
        Ok(keys)
    }

    /// Adds a secret that only verifies tokens.
    ///
    /// # Errors
    /// A secret of less than [`SECRET_BYTES_MIN`] bytes can be guessed.
    pub fn add(&mut self, secret: &[u8]) -> Result<(), SecretTooShort> {
        if secret.len() < SECRET_BYTES_MIN {
            return Err(SecretTooShort { bytes: secret.len() });
        }
        let root = Hkdf::new(Some(b"playmark tokens"), secret);
        let forwarding = derive_key(&root, b"forwarding");
        self.secrets.push(Secret { root, days: Arc::default(), forwarding });
        Ok(())
    }

    /// Identifies the secret that signs tokens, without revealing it.
    ///
    /// # Panics
    /// Never: the length is valid.
    pub fn fingerprint(&self) -> String {
        let mut bytes = [0; 4];
        self.secrets[0].root.expand(b"fingerprint", &mut bytes).expect("one block is within HKDF's 255");
        format!("{:08x}", u32::from_be_bytes(bytes))
    }

    /// Signs claims with the key of the current day.
    pub fn sign(&self, claims: &Claims, now: WallTime) -> String {
        let epoch = u32::try_from(now.as_ms() / DAY_MS).unwrap_or(u32::MAX);
        let mut bytes = epoch.to_be_bytes().to_vec();
        bytes.extend(encode_named(FORMAT, &WireClaims::from(claims)));
        let mac = self.secrets[0].mac(epoch, &bytes).finalize().into_bytes();
        bytes.extend_from_slice(&mac);
        let mut text = PREFIX.to_owned();
        URL_SAFE_NO_PAD.encode_string(&bytes, &mut text);
        text
    }

    /// Verifies a token's signature in constant time, and returns the claims.
    ///
    /// Admission checks the expiry, because it knows when the sample was taken.
    ///
    /// # Errors
    /// See [`TokenError`].
    pub fn verify(&self, text: &str) -> Result<Claims, TokenError> {
        let bytes = decode_base64(text)?;
        let (signed, signature) = bytes.split_last_chunk::<MAC_BYTES>().ok_or(TokenError::Malformed)?;
        let (epoch, body) = signed.split_first_chunk::<EPOCH_BYTES>().ok_or(TokenError::Malformed)?;
        let epoch = u32::from_be_bytes(*epoch);
        if !self.secrets.iter().any(|secret| secret.mac(epoch, signed).verify_slice(signature).is_ok()) {
            return Err(TokenError::BadSignature);
        }
        let wire: WireClaims = decode(FORMAT, body).map_err(|_| TokenError::Malformed)?;
        Ok(wire.into())
    }

    /// The profile that a token names, whether or not it is genuine. Only use it to find the node that verifies it.
    pub fn unverified_profile(text: &str) -> Option<ProfileId> {
        let bytes = decode_base64(text).ok()?;
        let (signed, _) = bytes.split_last_chunk::<MAC_BYTES>()?;
        let wire: WireClaims = decode(FORMAT, signed.get(EPOCH_BYTES..)?).ok()?;
        Some(wire.profile)
    }

    /// Signs what a node asserts about a request that it forwards. The signature is never valid for
    /// a token.
    pub fn sign_forwarding(&self, text: &str) -> [u8; MAC_BYTES] {
        self.secrets[0].forwarding.clone().chain_update(text).finalize().into_bytes().into()
    }

    /// Whether a node with one of the secrets has signed this text. It takes constant time.
    pub fn verify_forwarding(&self, text: &str, signature: &[u8]) -> bool {
        self.secrets
            .iter()
            .any(|secret| secret.forwarding.clone().chain_update(text).verify_slice(signature).is_ok())
    }
}

fn decode_base64(token: &str) -> Result<Vec<u8>, TokenError> {
    let encoded = token.strip_prefix(PREFIX).ok_or(TokenError::Malformed)?;
    if token.len() > TOKEN_CHARS_MAX {
        return Err(TokenError::Malformed);
    }
    URL_SAFE_NO_PAD.decode(encoded).map_err(|_| TokenError::Malformed)
}

fn derive_key(root: &Hkdf<Sha256>, purpose: &[u8]) -> Hmac<Sha256> {
    let mut key = [0; MAC_BYTES];
    root.expand(purpose, &mut key).expect("one block is within HKDF's 255");
    Hmac::new_from_slice(&key).expect("HMAC takes keys of any length")
}

impl Secret {
    fn mac(&self, epoch: u32, signed: &[u8]) -> Hmac<Sha256> {
        self.day_key(epoch).chain_update(signed)
    }

    fn day_key(&self, epoch: u32) -> Hmac<Sha256> {
        let kept = &self.days[usize::from(epoch % 2 == 1)];
        if let Some(key) = &*kept.load()
            && key.epoch == epoch
        {
            return key.mac.clone();
        }
        let mac = derive_key(&self.root, &epoch.to_be_bytes()).chain_update(PREFIX);
        kept.store(Some(Arc::new(DayKey { epoch, mac: mac.clone() })));
        mac
    }
}

impl fmt::Debug for TokenKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenKeys").finish_non_exhaustive()
    }
}

/// The encoding of claims in a token. Keys are short, and later builds may add some.
#[derive(Serialize, Deserialize)]
struct WireClaims {
    #[serde(rename = "p")]
    profile: ProfileId,
    #[serde(rename = "c")]
    content: ContentId,
    #[serde(rename = "i", with = "serde_bytes")]
    session: [u8; 16],
    #[serde(rename = "v", default, skip_serializing_if = "Option::is_none")]
    device: Option<Device>,
    #[serde(rename = "a")]
    anchor: WallTime,
    #[serde(rename = "b")]
    base: WallTime,
    #[serde(rename = "r")]
    rights: u8,
    #[serde(rename = "x")]
    expires: WallTime,
    #[serde(rename = "k", default, skip_serializing_if = "Option::is_none")]
    series: Option<Series>,
    #[serde(rename = "g", default, skip_serializing_if = "std::ops::Not::not")]
    incognito: bool,
    #[serde(rename = "l", default, skip_serializing_if = "std::ops::Not::not")]
    live: bool,
    #[serde(rename = "w", default, skip_serializing_if = "Option::is_none")]
    row: Option<bool>,
}

impl From<&Claims> for WireClaims {
    fn from(claims: &Claims) -> Self {
        let Rights { read, write } = claims.rights;
        Self {
            profile: claims.title.profile.clone(),
            content: claims.title.content.clone(),
            session: *claims.session.as_bytes(),
            device: claims.device.clone(),
            anchor: claims.anchor,
            base: claims.base,
            rights: if read { READ } else { 0 } | if write { WRITE } else { 0 },
            expires: claims.expires,
            series: claims.series.clone(),
            incognito: claims.incognito,
            live: claims.live,
            row: claims.row,
        }
    }
}

impl From<WireClaims> for Claims {
    fn from(wire: WireClaims) -> Self {
        Self {
            title: TitleId { profile: wire.profile, content: wire.content },
            session: SessionId::from_bytes(wire.session),
            device: wire.device,
            anchor: wire.anchor,
            base: wire.base,
            rights: Rights { read: wire.rights & READ != 0, write: wire.rights & WRITE != 0 },
            expires: wire.expires,
            series: wire.series,
            incognito: wire.incognito,
            live: wire.live,
            row: wire.row,
        }
    }
}

/// Why a token is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TokenError {
    /// The text is not a token. A retry does not help.
    #[error("not a token: send one exactly as returned with a session or resume point")]
    Malformed,
    /// The token was changed, or signed with another secret.
    #[error("the token was altered or signed by another cluster")]
    BadSignature,
}

/// The cluster's secret is too short.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the cluster secret is {bytes} {}, but the minimum is {SECRET_BYTES_MIN}",
    if *bytes == 1 { "byte" } else { "bytes" }
)]
pub struct SecretTooShort {
    /// Length of the secret.
    pub bytes: usize,
}

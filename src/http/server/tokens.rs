//! Signs and verifies session tokens, with secrets that an operator can replace.
//!
//! Each request verifies its tokens. A cache of them was slower with 100,000 sessions: finding a token in memory takes
//! longer than its signature.

use std::{path::Path, sync::Arc};

use arc_swap::Guard;
use data_encoding::HEXLOWER_PERMISSIVE;
use playmark_core::{
    crdt::WallTime,
    playback::{Claims, SECRET_BYTES_MIN, TokenKeys},
};
use playmark_util::file_watch::Reloaded;

/// Signs and verifies session tokens.
#[derive(Clone, Debug)]
pub struct Tokens(Reloaded<TokenKeys>);

impl Tokens {
    /// Reads the secrets from a file, and again when it changes. Call it on a runtime.
    ///
    /// # Errors
    /// Describes why the file is invalid.
    pub fn start(path: &Path) -> Result<Self, String> {
        Reloaded::from_file(path, parse_secrets).map(Self)
    }

    pub(super) fn sign(&self, claims: &Claims, now: WallTime) -> String {
        self.0.current().sign(claims, now)
    }

    /// Identifies the secret that signs tokens, without revealing it.
    pub(crate) fn fingerprint(&self) -> String {
        self.0.current().fingerprint()
    }

    /// The current keys, which verify tokens. Drop them before an `await`.
    pub(crate) fn keys(&self) -> Guard<Arc<TokenKeys>> {
        self.0.load()
    }
}

impl From<TokenKeys> for Tokens {
    fn from(keys: TokenKeys) -> Self {
        Self(Reloaded::fixed(keys))
    }
}

/// Parses secrets, one per line in hexadecimal digits. The first one signs tokens.
fn parse_secrets(bytes: &[u8]) -> Result<TokenKeys, String> {
    let mut keys: Option<TokenKeys> = None;
    for line in String::from_utf8_lossy(bytes).split_whitespace() {
        let secret = HEXLOWER_PERMISSIVE.decode(line.as_bytes()).map_err(|_| {
            format!("expected one hex-encoded secret per line, each at least {SECRET_BYTES_MIN} bytes")
        })?;
        match &mut keys {
            Some(keys) => keys.add(&secret).map_err(|error| error.to_string())?,
            None => keys = Some(TokenKeys::new(&secret).map_err(|error| error.to_string())?),
        }
    }
    keys.ok_or_else(|| "the file is empty".to_owned())
}

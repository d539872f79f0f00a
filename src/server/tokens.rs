//! Signs and verifies session tokens, with secrets that an operator can replace.
//!
//! Heartbeats repeat the same token, whose signature and claims never change. So verified tokens are
//! cached. Admission checks with each heartbeat if a token is still valid.

use std::{path::Path, sync::Arc};

use data_encoding::HEXLOWER_PERMISSIVE;
use quick_cache::{Weighter, sync::Cache};

use crate::{
    crdt::WallTime,
    file_watch::Reloaded,
    playback::{Claims, SECRET_BYTES_MIN, TokenError, TokenKeys},
};

/// Maximum memory for tokens and claims: some 16,000 active sessions. Beyond it, tokens that have
/// not been used for long are evicted.
const TOKENS_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Estimated size of a token and its claims.
const TOKEN_BYTES: u64 = 1_024;

/// Signs and verifies session tokens.
#[derive(Debug)]
pub struct Tokens(Reloaded<Verifier>);

/// The secrets, and the tokens that they have verified.
#[derive(Debug)]
struct Verifier {
    keys: TokenKeys,
    verified: Cache<Box<str>, Arc<Claims>, ByBytes>,
}

impl Tokens {
    /// Reads the secrets from a file, and again when it changes. Call it on a runtime.
    ///
    /// # Errors
    /// Describes why the file is invalid.
    pub fn start(path: &Path) -> Result<Self, String> {
        Reloaded::from_file(path, |bytes| Ok(Verifier::new(parse_secrets(bytes)?))).map(Self)
    }

    pub(super) fn sign(&self, claims: &Claims, now: WallTime) -> String {
        self.0.current().keys.sign(claims, now)
    }

    /// Identifies the secret that signs tokens, without revealing it.
    pub(crate) fn fingerprint(&self) -> String {
        self.0.current().keys.fingerprint()
    }

    /// Returns the claims of a token that this cluster has signed.
    pub(crate) fn verify(&self, text: &str) -> Result<Arc<Claims>, TokenError> {
        let verifier = self.0.current();
        if let Some(claims) = verifier.verified.get(text) {
            return Ok(claims);
        }
        let claims = Arc::new(verifier.keys.verify(text)?);
        verifier.verified.insert(text.into(), Arc::clone(&claims));
        Ok(claims)
    }
}

impl From<TokenKeys> for Tokens {
    fn from(keys: TokenKeys) -> Self {
        Self(Reloaded::fixed(Verifier::new(keys)))
    }
}

impl Verifier {
    fn new(keys: TokenKeys) -> Self {
        let items = usize::try_from(TOKENS_BYTES_MAX / TOKEN_BYTES).unwrap_or(usize::MAX);
        Self { keys, verified: Cache::with_weighter(items, TOKENS_BYTES_MAX, ByBytes) }
    }
}

/// Parses secrets, one per line in hexadecimal digits. The first one signs tokens.
fn parse_secrets(bytes: &[u8]) -> Result<TokenKeys, String> {
    let mut keys: Option<TokenKeys> = None;
    for line in String::from_utf8_lossy(bytes).split_whitespace() {
        let secret = HEXLOWER_PERMISSIVE.decode(line.as_bytes()).map_err(|_| {
            format!(
                "expected one secret per line, with at least {SECRET_BYTES_MIN} bytes in hexadecimal digits"
            )
        })?;
        match &mut keys {
            Some(keys) => keys.add(&secret).map_err(|error| error.to_string())?,
            None => keys = Some(TokenKeys::new(&secret).map_err(|error| error.to_string())?),
        }
    }
    keys.ok_or_else(|| "it is empty".to_owned())
}

/// Weighs a token by its memory, with its claims.
#[derive(Clone, Debug)]
struct ByBytes;

impl Weighter<Box<str>, Arc<Claims>> for ByBytes {
    fn weight(&self, text: &Box<str>, _: &Arc<Claims>) -> u64 {
        /// The cache entry, and the reference counts.
        const OVERHEAD: usize = 128;
        // The token includes the texts of the claims, a third longer.
        u64::try_from(OVERHEAD + size_of::<Claims>() + 2 * text.len()).unwrap_or(u64::MAX)
    }
}

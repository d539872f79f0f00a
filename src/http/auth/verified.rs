//! Remembers bearer tokens whose signature was valid.
//!
//! An app sends the same token with each request for minutes or hours. To verify an RS256 or ES256 signature takes
//! as long as all the rest of a request.

use std::sync::Arc;

use playmark_core::crdt::{ProfileId, WallTime};
use quick_cache::{Weighter, sync::Cache};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use super::{Credential, Profiles, Revision, Subject};
use crate::problems::Problem;

/// Memory of a verified token, besides its subject and profiles: the entry, the credential, and their allocations.
const TOKEN_BYTES: usize = 288;

/// Memory of a usual token. It only sizes the cache's tables.
const USUAL_TOKEN_BYTES: u64 = 400;

/// Verified tokens. If it is full, it evicts those that are used least, and they are verified again.
#[derive(Debug)]
pub(super) struct VerifiedTokens(Cache<TokenHash, VerifiedToken, ByBytes>);

/// A cryptographic hash, so that nobody can make another token with the same. The tokens themselves have up to
/// kilobytes, and should not stay in memory.
type TokenHash = [u8; SHA256_OUTPUT_LEN];

#[derive(Clone, Debug)]
struct VerifiedToken {
    credential: Arc<Credential>,
    verified_by: Revision,
}

impl VerifiedTokens {
    pub(super) fn new(bytes_max: u64) -> Self {
        let tokens = usize::try_from(bytes_max / USUAL_TOKEN_BYTES).unwrap_or(usize::MAX);
        Self(Cache::with_weighter(tokens, bytes_max, ByBytes))
    }

    /// Returns the credential of a token. Calls `verify` if it is new, has expired, or the keys have changed.
    ///
    /// The caller must have read `keys` before `verify` reads them. Otherwise a withdrawn key could count as current.
    pub(super) fn get_or_verify(
        &self,
        token: &str,
        keys: Revision,
        now: WallTime,
        verify: impl FnOnce() -> Result<Credential, Problem>,
    ) -> Result<Arc<Credential>, Problem> {
        let hash: TokenHash =
            digest(&SHA256, token.as_bytes()).as_ref().try_into().expect("it has this length");
        if let Some(VerifiedToken { credential, verified_by }) = self.0.get(&hash) {
            if verified_by == keys && credential.expires.is_some_and(|expires| now < expires) {
                return Ok(credential);
            }
            self.0.remove(&hash);
        }
        let credential = Arc::new(verify()?);
        self.0.insert(hash, VerifiedToken { credential: Arc::clone(&credential), verified_by: keys });
        Ok(credential)
    }
}

#[derive(Clone, Debug)]
struct ByBytes;

impl Weighter<TokenHash, VerifiedToken> for ByBytes {
    fn weight(&self, _: &TokenHash, verified: &VerifiedToken) -> u64 {
        let (Subject::Token(subject) | Subject::Key(subject)) = &verified.credential.subject;
        let profiles = match &verified.credential.profiles {
            Profiles::All => 0,
            Profiles::Only(ids) => ids.iter().map(|id| size_of::<ProfileId>() + id.as_str().len()).sum(),
        };
        (TOKEN_BYTES + subject.len() + profiles) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, collections::BTreeSet};

    use super::*;

    const EXPIRES: WallTime = WallTime::from_ms(1_000);

    fn credential() -> Credential {
        Credential {
            subject: Subject::Token("ada".into()),
            scopes: BTreeSet::new(),
            profiles: Profiles::All,
            expires: Some(EXPIRES),
            claims: None,
        }
    }

    #[test]
    fn token_is_verified_again_after_its_expiry_and_with_other_keys() {
        let tokens = VerifiedTokens::new(1024 * 1024);
        for (token, keys, now_ms, is_verified) in [
            ("a", 1, 0, true),
            ("a", 1, 999, false),
            ("b", 1, 999, true),
            ("a", 2, 999, true),
            ("a", 2, 999, false),
            ("a", 2, 1_000, true),
        ] {
            let was_called = Cell::new(false);
            let found = tokens.get_or_verify(token, Revision(keys), WallTime::from_ms(now_ms), || {
                was_called.set(true);
                Ok(credential())
            });
            assert_eq!(found, Ok(credential().into()));
            assert_eq!(was_called.get(), is_verified, "{token} with keys {keys} at {now_ms}");
        }
    }

    #[test]
    fn rejected_token_is_not_remembered() {
        let tokens = VerifiedTokens::new(1024 * 1024);
        let now = WallTime::from_ms(0);
        tokens.get_or_verify("a", Revision(1), now, || Ok(credential())).unwrap();
        for keys in [2, 1] {
            let found = tokens.get_or_verify("a", Revision(keys), now, || Err(Problem::UNAUTHENTICATED));
            assert_eq!(found, Err(Problem::UNAUTHENTICATED));
        }
    }
}

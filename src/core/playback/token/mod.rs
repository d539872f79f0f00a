//! Session tokens: their claims and their signatures.

mod claims;
mod keys;

pub use claims::{CLOCK_TOLERANCE_MS, CLOCKS_APART_MS_MAX, Claims, RENEW_BEHIND_MS, Rights};
pub use keys::{SECRET_BYTES_MIN, SecretTooShort, TOKEN_CHARS_MAX, TokenError, TokenKeys};

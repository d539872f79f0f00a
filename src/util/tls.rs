//! The cryptography of all TLS connections.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

/// Returns the algorithms for TLS and QUIC. They include no post-quantum key exchange.
#[expect(deprecated, reason = "the other provider is a second large C library to compile")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

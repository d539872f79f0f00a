//! TLS for the blocking HTTP client, with which commands reach a node and a node fetches its issuers' keys.

use std::path::Path;

use playmark_util::{pem, tls::crypto_provider};
use ureq::tls::{RootCerts, TlsConfig};

/// TLS options of a client that trusts the authorities in a file, or those of the system.
pub fn client_tls(ca: Option<&Path>) -> Result<TlsConfig, String> {
    let authorities = match ca {
        Some(path) => pem::read_certificates(path).map_err(|error| error.to_string())?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    if authorities.is_empty() {
        return Err("no system CA certificates found; install them or configure a CA file".into());
    }
    let authorities: Vec<_> =
        authorities.iter().map(|authority| ureq::tls::Certificate::from_der(authority).to_owned()).collect();
    Ok(TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&authorities))
        .unversioned_rustls_crypto_provider(crypto_provider())
        .build())
}

//! A web server certificate, and clients that trust it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use playmark_util::tls::crypto_provider;
use rcgen::{CertificateParams, KeyPair};
use rustls_pki_types::{CertificateDer, pem::PemObject};

/// The files of a self-signed certificate for `localhost`.
pub struct Certificate {
    /// The certificate, in PEM.
    pub chain: PathBuf,
    /// Its private key, in PEM.
    pub key: PathBuf,
}

impl Certificate {
    /// Writes both files to a directory, and replaces existing ones.
    pub fn create(directory: &Path) -> Self {
        Self::create_expiring(directory, 4_000)
    }

    /// The same for a certificate that expires at the start of this year.
    pub fn create_expiring(directory: &Path, year: i32) -> Self {
        let key = KeyPair::generate().expect("there is randomness");
        let mut params = CertificateParams::new(["localhost".into()]).expect("a name");
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = params.self_signed(&key).expect("it signs itself");
        let files = Self { chain: directory.join("localhost.crt"), key: directory.join("localhost.key") };
        fs::write(&files.key, key.serialize_pem()).expect("a file can be written");
        fs::write(&files.chain, certificate.pem()).expect("a file can be written");
        files
    }
}

/// The start of the TLS configuration of a client that trusts a CA.
pub fn trust(ca: &Path) -> rustls::ConfigBuilder<rustls::ClientConfig, rustls::client::WantsClientCert> {
    let mut roots = rustls::RootCertStore::empty();
    for root in CertificateDer::pem_file_iter(ca).expect("a file") {
        roots.add(root.expect("a certificate")).expect("a root");
    }
    rustls::ClientConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("TLS 1.3")
        .with_root_certificates(roots)
}

//! Mutual TLS 1.3 with certificates of the cluster's CA.
//!
//! The dialling side verifies the name that it dials. The other side learns the peer's name from
//! the hello, and checks it against the certificate ([`carries`]). Sessions are never resumed,
//! because they would outlive the certificate.

use std::{path::Path, sync::Arc, time::Duration};

use playmark_core::crdt::WallTime;
use playmark_util::{
    pem::{self, PemError},
    tls::crypto_provider,
};
use quinn::{
    TransportConfig,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature},
    server::{ParsedCertificate, WebPkiClientVerifier},
    version::TLS13,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::{NodeName, TlsPaths};

/// The ALPN protocol (RFC 7301). Nodes with another major version cannot connect.
pub const ALPN: &[u8] = b"playmark/7";

/// A node's certificate and trusted CA, as configurations for both roles.
pub(super) struct Identity {
    pub(super) client: quinn::ClientConfig,
    pub(super) server: quinn::ServerConfig,
    /// Expiry of the certificate.
    pub(super) expires: WallTime,
}

impl Identity {
    /// Reads the files and checks that the certificate carries the node's name.
    ///
    /// Accepts an expired certificate: the node must keep serving players, and its peers report it.
    pub(super) fn load(
        paths: &TlsPaths,
        name: &NodeName,
        quic: &Arc<TransportConfig>,
    ) -> Result<Self, PemError> {
        let chain = pem::read_certificates(&paths.certificate)?;
        let leaf = chain.first().expect("a file of certificates has one");
        if !carries(leaf, name) {
            let error = format!("it is not valid for {name}, this node's configured name");
            return Err(PemError::new(&paths.certificate, &error));
        }
        let expires = pem::expiry(&paths.certificate, &chain)?;
        let key = pem::read_key(&paths.key)?;
        let mut roots = RootCertStore::empty();
        for root in pem::read_certificates(&paths.ca)? {
            roots.add(root).map_err(|error| PemError::new(&paths.ca, &error))?;
        }
        let (client, server) = configure(name, Arc::new(roots), chain, key).map_err(|error| {
            PemError::new(&paths.key, &format!("it does not match its certificate and CA: {error}"))
        })?;
        let mut client = quinn::ClientConfig::new(Arc::new(client));
        client.transport_config(Arc::clone(quic));
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(server));
        server.transport_config(Arc::clone(quic));
        Ok(Self { client, server, expires })
    }
}

/// Checks that the cluster's CA has signed a node's certificate. Returns when it expires.
///
/// An expired certificate is accepted, because the clock may be wrong.
///
/// # Errors
/// Names the file that an operator must replace.
pub fn check_identity(paths: &TlsPaths, name: &NodeName, now: WallTime) -> Result<WallTime, PemError> {
    let identity = Identity::load(paths, name, &Arc::default())?;
    let chain = pem::read_certificates(&paths.certificate)?;
    let Some((leaf, intermediates)) = chain.split_first() else { return Ok(identity.expires) };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pem::read_certificates(&paths.ca)?);
    let verified = ParsedCertificate::try_from(leaf).and_then(|leaf| {
        let algorithms = crypto_provider().signature_verification_algorithms.all;
        let at = UnixTime::since_unix_epoch(Duration::from_millis(now.as_ms()));
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, at, algorithms)
    });
    match verified {
        Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            let error = format!("no CA in {} signed this certificate", paths.ca.display());
            Err(PemError::new(&paths.certificate, &error))
        }
        // The clock may not be set yet.
        Ok(()) | Err(_) => Ok(identity.expires),
    }
}

/// Whether a certificate carries a node's name.
pub(super) fn carries(certificate: &CertificateDer<'_>, name: &NodeName) -> bool {
    ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| verify_server_name(&parsed, &name.server_name()).is_ok())
}

/// The name of a node in its certificate. Certificates of another kind may have several.
pub(super) fn node_name(certificate: &CertificateDer<'_>, cluster: &str) -> Option<NodeName> {
    let [name, region, _] = three_label_names(certificate).into_iter().find(|[.., last]| last == cluster)?;
    NodeName::new(&name, region.parse().ok()?, cluster).ok()
}

/// Reads the names in a certificate that have the form `name.region.cluster`. The first label may be `*`.
///
/// # Errors
/// The file has no certificate.
pub fn read_node_names(certificate: &Path) -> Result<Vec<[String; 3]>, PemError> {
    let chain = pem::read_certificates(certificate)?;
    Ok(chain.first().map_or_default(three_label_names))
}

fn three_label_names(certificate: &CertificateDer<'_>) -> Vec<[String; 3]> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let Ok(Some(alternatives)) = parsed.subject_alternative_name() else { return Vec::new() };
    let mut names = Vec::new();
    for name in &alternatives.value.general_names {
        if let GeneralName::DNSName(text) = name
            && let Ok(labels) = text.split('.').map(str::to_owned).collect::<Vec<_>>().try_into()
        {
            names.push(labels);
        }
    }
    names
}

fn configure(
    name: &NodeName,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<(QuicClientConfig, QuicServerConfig), Box<dyn std::error::Error>> {
    let provider = crypto_provider();
    let verifier = PeerVerifier {
        any_node: ServerName::try_from(name.cluster().to_owned()).expect("a label of a name is a name"),
        roots: Arc::clone(&roots),
        provider: Arc::clone(&provider),
    };
    let mut client = rustls::ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(chain.clone(), key.clone_key())?;
    client.alpn_protocols = vec![ALPN.to_vec()];
    client.resumption = Resumption::disabled();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider)).build()?;
    let mut server = rustls::ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)?;
    server.alpn_protocols = vec![ALPN.to_vec()];
    server.send_tls13_tickets = 0;
    Ok((client.try_into()?, server.try_into()?))
}

/// Verifies the certificate of a dialled peer.
#[derive(Debug)]
struct PeerVerifier {
    /// The cluster's name. Dials to an address without a known node use it.
    any_node: ServerName<'static>,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&certificate, &self.roots, intermediates, now, algorithms)?;
        if *name != self.any_node {
            verify_server_name(&certificate, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

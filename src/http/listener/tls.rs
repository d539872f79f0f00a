//! TLS for players, if no gateway terminates it.
//!
//! Open connections keep their certificate when it is replaced. For half a day, players can resume
//! a session without a new signature, with a ticket that only they store (RFC 8446, 2.2).

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use anyhow::anyhow;
use playmark_core::crdt::WallTime;
use playmark_util::{clock::Clock, fairness::next_slice, file_watch::Reloaded, pem, tls::crypto_provider};
use rustls::{ServerConfig, crypto::ring, server::Acceptor};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

/// Timeout of a handshake: three round trips to the other side of the world, and a slow TV.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The ALPN id of HTTP/2 (RFC 9113, 3.1).
const HTTP2: &[u8] = b"h2";

/// The PEM files of a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificate {
    /// The certificate, and its intermediate certificates.
    pub chain: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

impl Certificate {
    /// Checks that the key belongs to the certificate, and returns the certificate's expiry time.
    pub fn check(&self) -> anyhow::Result<WallTime> {
        Ok(read(self)?.expires)
    }
}

/// Accepts TLS 1.2 and 1.3 connections.
#[derive(Clone, Debug)]
pub struct Tls(Reloaded<ActiveCertificate>);

/// The current certificate.
#[derive(Clone, Debug)]
struct ActiveCertificate {
    server: Arc<ServerConfig>,
    expires: WallTime,
}

impl Tls {
    /// Loads a certificate, and reloads it if its files change, unless the new one has expired. Needs the HTTP
    /// server's runtime.
    pub fn start(certificate: &Certificate) -> Result<Self, String> {
        let files = [certificate.chain.as_path(), &certificate.key];
        let certificate = certificate.clone();
        let active = Reloaded::start(files, move |previous| {
            let active = read(&certificate)?;
            if previous.is_some() {
                pem::check_not_expired(&certificate.chain, active.expires, Clock::wall())?;
            }
            anyhow::Ok(active)
        });
        active.map(Self).map_err(|error| error.to_string())
    }

    /// When the certificate expires.
    pub(crate) fn expires(&self) -> WallTime {
        self.0.current().expires
    }

    /// Completes the handshake with a client.
    ///
    /// Signing takes up to a millisecond. A handshake first waits for its [slice](next_slice), so
    /// that a burst of new connections does not delay other clients' requests.
    pub(super) async fn accept<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let handshake = async {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            next_slice().await;
            hello.into_stream(Arc::clone(&self.0.current().server)).await
        };
        timeout(HANDSHAKE_TIMEOUT, handshake).await?
    }
}

/// Whether the connection uses HTTP/2.
pub(super) fn is_http2<S>(stream: &TlsStream<S>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(HTTP2)
}

fn read(Certificate { chain, key }: &Certificate) -> anyhow::Result<ActiveCertificate> {
    let certificates = pem::read_certificates(chain)?;
    let expires = pem::expiry(chain, &certificates)?;
    let mut server = ServerConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(certificates, pem::read_key(key)?)
        .map_err(|error| anyhow!("{} does not match {}: {error}", key.display(), chain.display()))?;
    server.alpn_protocols = vec![HTTP2.into(), b"http/1.1".into()];
    server.ticketer = ring::Ticketer::new()?;
    Ok(ActiveCertificate { server: Arc::new(server), expires })
}

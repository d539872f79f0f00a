//! A client with a valid certificate that violates the protocol.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use harness::{trust, with_timeout};
use playmark_core::{
    crdt::{Origin, ReplicaId, encode},
    membership::ClusterId,
};
use playmark_transport::{ALPN, NodeName, TlsPaths};
use quinn::crypto::rustls::QuicClientConfig;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

use super::fixtures::LOOPBACK;

/// A QUIC client that can send arbitrary bytes.
pub(crate) struct RawClient {
    pub(crate) endpoint: quinn::Endpoint,
}

impl RawClient {
    pub(crate) fn bind() -> Self {
        Self { endpoint: quinn::Endpoint::client(LOOPBACK).unwrap() }
    }

    /// Connects to a node with the identity in `paths`.
    pub(crate) async fn connect(
        &self,
        address: SocketAddr,
        name: &NodeName,
        paths: &TlsPaths,
    ) -> Result<quinn::Connection, quinn::ConnectionError> {
        let chain = vec![CertificateDer::from_pem_file(&paths.certificate).unwrap()];
        let key = PrivateKeyDer::from_pem_file(&paths.key).unwrap();
        let tls = trust(&paths.ca).with_client_auth_cert(chain, key).unwrap();
        self.connect_with(address, name, tls).await
    }

    /// Connects to a node without a client certificate.
    pub(crate) async fn connect_without_certificate(
        &self,
        address: SocketAddr,
        name: &NodeName,
        ca: &Path,
    ) -> Result<quinn::Connection, quinn::ConnectionError> {
        self.connect_with(address, name, trust(ca).with_no_client_auth()).await
    }

    async fn connect_with(
        &self,
        address: SocketAddr,
        name: &NodeName,
        mut tls: rustls::ClientConfig,
    ) -> Result<quinn::Connection, quinn::ConnectionError> {
        tls.alpn_protocols = vec![ALPN.to_vec()];
        let quic = QuicClientConfig::try_from(tls).unwrap();
        let mut config = quinn::ClientConfig::new(Arc::new(quic));
        let mut transport = quinn::TransportConfig::default();
        transport.keep_alive_interval(Some(Duration::from_millis(500)));
        config.transport_config(Arc::new(transport));
        with_timeout(self.endpoint.connect_with(config, address, &name.to_string()).unwrap()).await
    }
}

/// An encoded hello, built independently of the transport's code.
pub(crate) fn encode_hello(name: &NodeName, replica: u128) -> Vec<u8> {
    encode_hello_after(name, replica, Duration::ZERO)
}

/// The hello of a node that was started this long ago.
pub(crate) fn encode_hello_after(name: &NodeName, replica: u128, uptime: Duration) -> Vec<u8> {
    let id = ReplicaId::from_random(replica);
    let origin = Origin::from_random(replica);
    let uptime_ms = u64::try_from(uptime.as_millis()).unwrap();
    encode(
        1,
        &(
            name.cluster(),
            name.region(),
            name.name(),
            id,
            origin,
            1,
            uptime_ms,
            None::<&str>,
            (ClusterId::default(), "new"),
        ),
    )
}

pub(crate) async fn send_hello(connection: &quinn::Connection, hello: &[u8]) -> quinn::SendStream {
    send_frame(connection, hello.len(), hello).await
}

/// Opens a stream and writes one frame that claims to have `length` bytes.
pub(crate) async fn send_frame(
    connection: &quinn::Connection,
    length: usize,
    bytes: &[u8],
) -> quinn::SendStream {
    let mut stream = connection.open_uni().await.unwrap();
    let length = u32::try_from(length).unwrap();
    // Fails if the node has closed the connection. The test notices that itself.
    let _ = stream.write_all(&[&length.to_be_bytes()[..], bytes].concat()).await;
    stream
}

/// Waits until the node closes the connection, and returns the code and the reason.
pub(crate) async fn wait_closed(connection: &quinn::Connection) -> (u64, String) {
    let error = with_timeout(connection.closed()).await;
    let quinn::ConnectionError::ApplicationClosed(close) = error else {
        panic!("{error} where the node was to close");
    };
    (close.error_code.into_inner(), String::from_utf8_lossy(&close.reason).into_owned())
}

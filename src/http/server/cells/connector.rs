//! Opens connections to a cell, and lets each one prove that cell before it carries a request.
//!
//! A stranger can take an address at any time, but not a connection that is open.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    BoxError,
    body::{Body, Bytes},
    http::{HeaderMap, HeaderValue, Method, Request, Uri, header, uri::PathAndQuery},
};
use futures_util::future::BoxFuture;
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use playmark_core::cells::Hop;
use playmark_util::clock::Clock;
use tokio::{net::TcpStream, time::timeout};
use tower_service::Service;

use super::{
    Outgoing, describe_error,
    signature::{FORWARDED, Forwarding, PROOF, is_proof},
};
use crate::server::tokens::Tokens;

/// The path of the first request on each connection. It has nothing of a viewer.
const PROOF_PATH: &str = "/healthz";

/// Maximum time for the response to a health check, or for the proof of a connection.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of the response that proves a connection. It has one word, or an error.
const PROOF_BYTES_MAX: usize = 4_096;

/// A response lacks the proof that it comes from the cell for which its request was meant.
#[derive(Debug, thiserror::Error)]
#[error("cannot verify the cell's identity: {0}")]
pub(super) struct Unproven(pub(super) String);

type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;

/// Yields only connections on which a node of `cell` has answered.
#[derive(Clone)]
pub(super) struct ProvingConnector {
    pub(super) transport: HttpsConnector<HttpConnector>,
    pub(super) cell: Arc<str>,
    pub(super) tokens: Tokens,
}

impl Service<Uri> for ProvingConnector {
    type Response = Stream;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Stream, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.transport.poll_ready(context)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let connecting = self.transport.call(url.clone());
        let connector = self.clone();
        Box::pin(async move {
            let mut stream = connecting.await?;
            // The pool continues an attempt that its request no longer waits for, so it needs its own limit.
            let proof = timeout(SILENCE_TIMEOUT, connector.request_proof(&mut stream, &url));
            proof.await.map_err(io::Error::from)??;
            Ok(stream)
        })
    }
}

impl ProvingConnector {
    /// Sends one request and reads its whole response, so that the pool can continue on the stream.
    async fn request_proof(&self, stream: &mut Stream, url: &Uri) -> Result<(), BoxError> {
        let path = PathAndQuery::from_static(PROOF_PATH);
        let outgoing = Outgoing { method: Method::GET, path, headers: HeaderMap::new(), body: Bytes::new() };
        let time = Clock::wall();
        let forwarding = Forwarding { cell: &self.cell, hop: Hop::Forwarded, time, client: None, body: None };
        let signature = forwarding.sign(&self.tokens, &outgoing);
        let request = Request::get(PROOF_PATH)
            .header(header::HOST, url.authority().expect("an address has a host").as_str())
            .header(FORWARDED, &signature)
            .body(Empty::<Bytes>::new())?;
        let (mut sender, connection) = http1::handshake(stream).await?;
        let mut exchange = std::pin::pin!(async {
            let response = sender.send_request(request).await?.map(Body::new);
            let headers = response.headers();
            if !headers.get(PROOF).is_some_and(|proof| is_proof(&self.tokens, &signature, proof)) {
                return Err(Unproven(describe_error(response).await).into());
            }
            if headers.get(header::CONNECTION) == Some(&HeaderValue::from_static("close")) {
                return Err("the server closed the connection after one request; enable keep-alive".into());
            }
            axum::body::to_bytes(response.into_body(), PROOF_BYTES_MAX).await?;
            Ok(())
        });
        tokio::select! {
            result = &mut exchange => return result,
            // The exchange reports why it has ended.
            _ = connection => {}
        }
        exchange.await
    }
}

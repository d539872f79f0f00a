//! Sends requests to other cells.
//!
//! A failed cell must not slow down the requests for others. So each cell has its own limit of waiting requests,
//! and an address that does not answer its health check gets no requests.
//!
//! Clouds give the addresses of dead machines to others. So an address gets requests only after it has proven its
//! cell in a health check. Each connection and each response must prove it again.

use std::{error::Error, fmt, io, path::PathBuf, time::Duration};

use axum::{
    body::{Body, Bytes, HttpBody},
    http::{HeaderMap, HeaderName, Method, Request, Uri, header, uri::PathAndQuery},
    response::Response,
};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{self, Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use playmark_core::{
    cells::Hop,
    crdt::{Region, WallTime},
};
use playmark_node::Handle;
use playmark_util::{pem, tls::crypto_provider};
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio::time::{sleep, timeout};

use super::{
    REGION,
    connector::{ProvingConnector, SILENCE_TIMEOUT, Unproven},
    directory::{Address, AddressHealth, RemoteCell},
    signature::{FORWARDED, Forwarding, PROOF, is_proof},
};
use crate::{problems::Problem, server::tokens::Tokens};

/// Maximum number of requests that wait for one cell. Further ones are rejected.
pub const FORWARDS_MAX: usize = 1_024;

/// Maximum time for the response of a cell. Shorter than the timeout of the client's request, so that the
/// client gets the results of the other cells.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);

/// Maximum time for a connection. It allows for one lost packet, and leaves time for other addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval between two health checks of an address.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of idle connections of a thread to one address. Those of a burst are closed after it.
const IDLE_MAX: usize = 64;

/// Number of connections that a request tries, if the cell has no more addresses. A Service can have several nodes behind one address.
const ATTEMPTS_MAX: usize = 3;

/// Time after which an idle connection is closed, before the other node does that.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a response that is not streamed. No page of a list is as large.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Headers of a response that are about its connection, or that this node sets itself.
const OWN_HEADERS: [HeaderName; 4] =
    [header::CONNECTION, header::DATE, header::TRANSFER_ENCODING, header::VARY];

/// How a node verifies the `https` addresses of other cells.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CellTls {
    /// CA certificates, by default the system's.
    pub ca: Option<PathBuf>,
    /// The name in the certificates of the nodes, by default the host of the address.
    pub server_name: Option<String>,
}

/// A request with its whole body, which can be sent several times.
#[derive(Clone, Debug)]
pub(crate) struct Outgoing {
    pub(crate) method: Method,
    pub(crate) path: PathAndQuery,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// The connections of one thread to one address.
pub(super) type Pool = Client<ProvingConnector, Full<Bytes>>;

/// The client for other cells.
pub(super) struct CellClient {
    transport: HttpsConnector<HttpConnector>,
    /// This node's region, whose addresses requests prefer.
    region: Region,
}

impl CellClient {
    pub(super) fn new(CellTls { ca, server_name }: &CellTls, region: Region) -> Result<Self, String> {
        let mut authorities = RootCertStore::empty();
        // A system without any is no error, because most cells use plain HTTP.
        authorities.add_parsable_certificates(match ca {
            Some(path) => pem::read_certificates(path).map_err(|error| format!("cells_tls.ca: {error}"))?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let tls = ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports them")
            .with_root_certificates(authorities)
            .with_no_client_auth();
        let mut builder = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        if let Some(name) = server_name {
            let name = ServerName::try_from(name.clone())
                .map_err(|_| format!("cells_tls.server_name: \"{name}\" must be a host name"))?;
            builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name));
        }
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        Ok(Self { transport: builder.enable_http1().wrap_connector(tcp), region })
    }

    /// Sends a request to a cell. If a connection fails, it tries the next address, as a client would.
    pub(super) async fn send(
        &self,
        cell: &RemoteCell,
        request: &Outgoing,
        tokens: &Tokens,
        forwarding: Forwarding<'_>,
    ) -> Result<Response, Problem> {
        let name = &cell.name;
        let addresses = cell.choose();
        if addresses.is_empty() {
            return Err(Problem::UNAVAILABLE.because(format!("cell {name} is not responding; retry later")));
        }
        let Ok(_permit) = cell.permits.try_acquire() else {
            let detail = format!("{FORWARDS_MAX} requests are already waiting for cell {name}; retry later");
            return Err(Problem::UNAVAILABLE.because(detail));
        };
        let attempts = async {
            let mut problem = Problem::UNAVAILABLE;
            // Each address at least once, so that strangers cannot hide a node.
            for address in addresses.iter().cycle().take(ATTEMPTS_MAX.max(addresses.len())) {
                if !address.health().is_proven()
                    && !self.check_address(address, tokens, name, forwarding.time).await.is_proven()
                {
                    continue;
                }
                let error = match self.send_to(address, request, tokens, forwarding).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };
                tracing::debug!(cell = name, url = %address.url, error = %innermost(&*error), "cannot forward request");
                if let Some(unproven) = innermost(&*error).downcast_ref::<Unproven>() {
                    record_health(name, address, AddressHealth::Stranger, &unproven.to_string());
                }
                // After the first attempt that may have arrived, the outcome stays unknown.
                if !error.downcast_ref().is_some_and(legacy::Error::is_connect) {
                    problem = Problem::OUTCOME_UNKNOWN;
                }
            }
            if addresses.iter().any(|address| address.health() == AddressHealth::Stranger) {
                return Err(problem.because(format!(
                    "cannot verify that the server belongs to cell {name}: check `urls` in cells_file; all \
                     cells need the same tokens.secret_file and synchronised clocks"
                )));
            }
            Err(problem.because(format!("the connection to cell {name} failed; retry the request")))
        };
        timeout(RESPONSE_TIMEOUT, attempts).await.unwrap_or_else(|_| {
            let detail =
                format!("cell {name} did not respond within {RESPONSE_TIMEOUT:?}; retry the request");
            Err(Problem::OUTCOME_UNKNOWN.because(detail))
        })
    }

    /// Returns a response only if it has the proof of its cell.
    async fn send_to(
        &self,
        address: &Address,
        outgoing: &Outgoing,
        tokens: &Tokens,
        forwarding: Forwarding<'_>,
    ) -> Result<Response, axum::BoxError> {
        let Outgoing { method, path, headers, body } = outgoing;
        let signature = forwarding.sign(tokens, outgoing);
        let mut request = Request::new(Full::new(body.clone()));
        *request.method_mut() = method.clone();
        *request.uri_mut() = with_path(&address.url, path.clone());
        *request.headers_mut() = headers.clone();
        request.headers_mut().insert(FORWARDED, signature.clone());
        let (mut head, body) =
            self.pool(address, forwarding.cell, tokens).request(request).await?.into_parts();
        for name in OWN_HEADERS {
            head.headers.remove(name);
        }
        let is_proven = head.headers.remove(PROOF).is_some_and(|proof| is_proof(tokens, &signature, &proof));
        // Streams and exports have no length.
        let body = match body.size_hint().exact() {
            Some(_) => Body::from(Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes()),
            None if is_proven => Body::new(body),
            None => Body::empty(),
        };
        let response = Response::from_parts(head, body);
        if is_proven { Ok(response) } else { Err(Unproven(describe_error(response).await).into()) }
    }

    /// Checks the health of an address again and again. Never returns.
    pub(super) async fn watch(&self, address: &Address, tokens: &Tokens, cell: &str, node: &Handle) {
        loop {
            self.check_address(address, tokens, cell, node.now().wall).await;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Asks an address for its readiness and its proof. The request has nothing of a viewer.
    async fn check_address(
        &self,
        address: &Address,
        tokens: &Tokens,
        cell: &str,
        time: WallTime,
    ) -> AddressHealth {
        let path = PathAndQuery::from_static("/readyz");
        let request = Outgoing { method: Method::GET, path, headers: HeaderMap::new(), body: Bytes::new() };
        let forwarding = Forwarding { cell, hop: Hop::Forwarded, time, client: None, body: None };
        let check = self.send_to(address, &request, tokens, forwarding);
        let (health, reason) = match timeout(SILENCE_TIMEOUT, check).await {
            Ok(Ok(response)) if response.status().is_success() => {
                let is_local = response.headers().get(REGION).is_none_or(|name| name == self.region.as_str());
                (if is_local { AddressHealth::Ready } else { AddressHealth::ReadyElsewhere }, String::new())
            }
            Ok(Ok(response)) => (AddressHealth::NotReady, describe_error(response).await),
            Ok(Err(error)) if innermost(&*error).is::<Unproven>() => {
                (AddressHealth::Stranger, innermost(&*error).to_string())
            }
            Ok(Err(error)) if is_timeout(&*error) => {
                (AddressHealth::Silent, "no answer when connecting".into())
            }
            Ok(Err(error)) => (AddressHealth::Unreachable, innermost(&*error).to_string()),
            Err(_) => (AddressHealth::Silent, format!("no answer within {SILENCE_TIMEOUT:?}")),
        };
        record_health(cell, address, health, &reason);
        health
    }

    /// Returns the calling thread's connection pool for an address of a cell.
    fn pool<'a>(&self, address: &'a Address, cell: &str, tokens: &Tokens) -> &'a Pool {
        address.pools.get_or(|| {
            let transport = self.transport.clone();
            Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .pool_max_idle_per_host(IDLE_MAX)
                .build(ProvingConnector { transport, cell: cell.into(), tokens: tokens.clone() })
        })
    }
}

impl fmt::Debug for CellClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CellClient").finish_non_exhaustive()
    }
}

/// Sets the health of an address, and logs a change.
fn record_health(cell: &str, address: &Address, health: AddressHealth, reason: &str) {
    if health == address.health() {
        return;
    }
    address.set_health(health);
    let url = &address.url;
    if health.is_ready() {
        tracing::info!(cell, %url, "remote cell address is ready");
    } else {
        tracing::warn!(cell, %url, reason, "remote cell address is not ready");
    }
}

fn with_path(url: &Uri, path: PathAndQuery) -> Uri {
    let mut parts = url.clone().into_parts();
    parts.path_and_query = Some(path);
    Uri::from_parts(parts).expect("an address has a scheme and a host")
}

/// The detail of an error response, or its status if it comes from a proxy.
pub(crate) async fn describe_error(response: Response) -> String {
    let status = response.status();
    let body = axum::body::to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await.unwrap_or_default();
    let document: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    document["detail"].as_str().map_or_else(|| format!("received HTTP {status}"), str::to_owned)
}

/// The innermost cause of an error. hyper's own messages name only the step.
fn innermost<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error
}

fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    causes
        .any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::TimedOut))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use playmark_core::playback::TokenKeys;
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    /// A machine that has lost its power looks like this. Requests would try an address that is only not ready.
    #[tokio::test]
    async fn address_that_drops_new_connections_is_silent() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = socket.local_addr().unwrap();
        let client = CellClient::new(&CellTls::default(), "eu".parse().unwrap()).unwrap();
        let address = Address::new(format!("http://{port}").parse().unwrap());
        let tokens = Tokens::from(TokenKeys::new(&[1; 32]).unwrap());
        let check = || client.check_address(&address, &tokens, "b", WallTime::default());
        assert_eq!(check().await, AddressHealth::Unreachable, "it refuses connections until it listens");

        // Linux queues one connection more than this, and then ignores new ones.
        let _listener = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(port).await.unwrap();
        assert_eq!(check().await, AddressHealth::Silent);
    }
}

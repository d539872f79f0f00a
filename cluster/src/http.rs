//! HTTP client for the nodes.

use std::{
    collections::BTreeMap,
    error::Error,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use axum::body::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Response};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use tokio::{sync::Semaphore, time::timeout};

/// Response timeout of a player. It must exceed the two seconds that a node may wait for `?after=`.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Connect timeout. A local process accepts a connection immediately, or is not running.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Maximum number of concurrent requests per node. Further ones wait until their timeout. If all nine
/// nodes of a large topology stall together, this exceeds the limit of open files on some systems.
const REQUESTS_MAX: usize = 256;

/// Maximum size of a response body. The largest is a node's overview.
const BODY_BYTES_MAX: usize = 16 << 20;

/// A client for all nodes. Cheap to clone, because clones share connections.
#[derive(Clone, Debug)]
pub(crate) struct HttpClient {
    client: Client<HttpConnector, Full<Bytes>>,
    /// Permits for requests, by host and port of the node.
    permits: Arc<Mutex<BTreeMap<String, Arc<Semaphore>>>>,
}

impl Default for HttpClient {
    fn default() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let mut builder = Client::builder(TokioExecutor::new());
        // Closes idle connections after 90 s.
        builder.pool_timer(TokioTimer::new());
        Self { client: builder.build(connector), permits: Arc::default() }
    }
}

impl HttpClient {
    /// Sends a request and reads the whole response.
    ///
    /// # Errors
    /// There was no complete response. The node may still have executed the request.
    pub(crate) async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, String> {
        let permits = self.permits(request.uri().authority().map_or("", |node| node.as_str()));
        let exchange = async {
            let _permit = permits.acquire().await.expect("the semaphore is never closed");
            let response = self.client.request(request).await.map_err(|error| {
                if error.is_connect() { "cannot connect".to_owned() } else { connection_lost(&error) }
            })?;
            let (parts, body) = response.into_parts();
            let collected = Limited::new(body, BODY_BYTES_MAX).collect().await;
            let body = collected.map_err(|error| connection_lost(&*error))?;
            Ok(Response::from_parts(parts, body.to_bytes()))
        };
        timeout(RESPONSE_TIMEOUT, exchange).await.unwrap_or_else(|_| Err("timed out".to_owned()))
    }

    fn permits(&self, node: &str) -> Arc<Semaphore> {
        let mut permits = self.permits.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(of_node) = permits.get(node) {
            return Arc::clone(of_node);
        }
        let of_node = Arc::new(Semaphore::new(REQUESTS_MAX));
        permits.insert(node.to_owned(), Arc::clone(&of_node));
        of_node
    }
}

fn connection_lost(error: &dyn Error) -> String {
    format!("connection lost: {error}")
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn times_out_if_the_node_does_not_respond() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = listener.local_addr().unwrap();
        let request = Request::get(format!("http://{node}/")).body(Full::default()).unwrap();
        let response = HttpClient::default().send(request).await;
        assert_eq!(response.expect_err("it does not accept the request"), "timed out");
    }
}

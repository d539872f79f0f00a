//! Response data that an HTTP/2 client has not accepted yet.
//!
//! HTTP/2 flow control is per stream. A client can keep its connection alive while accepting no
//! data, so the socket's write timeout never fires. The server would then buffer one response per
//! concurrent request. To prevent that, it closes the connection if a piece of a response waits
//! longer than [`ACCEPT_TIMEOUT`].

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Maximum time for a client to accept a piece of a response: 64 KiB at 4 kbit/s.
pub(super) const ACCEPT_TIMEOUT: Duration = Duration::from_mins(2);

/// The unsent pieces of a connection, with the times at which they were ready. Clones share them.
#[derive(Clone, Default, Debug)]
pub(super) struct Unsent(Arc<Mutex<Pieces>>);

#[derive(Default, Debug)]
struct Pieces {
    next: u64,
    ready_at: BTreeMap<u64, Instant>,
}

/// A guard that removes a piece from [`Unsent`] when dropped.
#[derive(Debug)]
struct Piece {
    id: u64,
    unsent: Unsent,
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.unsent.0.lock().ready_at.remove(&self.id);
    }
}

impl Unsent {
    /// Completes once any piece has waited for `limit`.
    pub(super) async fn stalled(&self, limit: Duration) {
        loop {
            let now = Instant::now();
            let oldest = self.0.lock().ready_at.first_key_value().map_or(now, |(_, ready_at)| *ready_at);
            if now.duration_since(oldest) >= limit {
                return;
            }
            sleep_until(oldest + limit).await;
        }
    }

    /// Wraps a response body so that each piece is tracked until it is sent.
    pub(super) fn track(&self, body: Body) -> Body {
        let waiting = Some(self.add());
        Body::new(Tracked { body, unsent: self.clone(), waiting })
    }

    fn add(&self) -> Piece {
        let mut pieces = self.0.lock();
        let id = pieces.next;
        pieces.next += 1;
        pieces.ready_at.insert(id, Instant::now());
        Piece { id, unsent: self.clone() }
    }
}

struct Tracked {
    body: Body,
    unsent: Unsent,
    /// The next piece, requested only if the client accepts data. `None` while the body has none.
    waiting: Option<Piece>,
}

impl HttpBody for Tracked {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.waiting = None;
        let polled = ready!(Pin::new(&mut self.body).poll_frame(context));
        self.waiting = Some(self.unsent.add());
        let Some(Ok(frame)) = polled else { return Poll::Ready(polled) };
        Poll::Ready(Some(Ok(
            frame.map_data(|data| Bytes::from_owner(Sent { data, _piece: self.unsent.add() }))
        )))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Data in the send buffer of a stream, which drops it when all of it is sent.
struct Sent {
    data: Bytes,
    _piece: Piece,
}

impl AsRef<[u8]> for Sent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::http::{Request, Response};
    use http_body_util::{BodyExt, Empty};
    use hyper::{client, server, service::service_fn};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::{io::duplex, spawn, time::timeout};

    use super::*;

    /// Requests a response over HTTP/2. The client accepts `window` bytes of it.
    async fn exchange(window: u32) -> (Unsent, Response<hyper::body::Incoming>) {
        let unsent = Unsent::default();
        let (client, server) = duplex(1_024);
        let tracked = unsent.clone();
        let service = service_fn(move |_| {
            let body = tracked.track(Body::from("four"));
            async move { Ok::<_, Infallible>(Response::new(body)) }
        });
        spawn(
            server::conn::http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(server), service),
        );
        let mut builder = client::conn::http2::Builder::new(TokioExecutor::new());
        let connected = builder.initial_stream_window_size(window).handshake(TokioIo::new(client)).await;
        let (mut client, connection) = connected.unwrap();
        spawn(connection);
        let request = Request::new(Empty::<Bytes>::new());
        (unsent, client.send_request(request).await.unwrap())
    }

    #[tokio::test]
    async fn a_response_that_the_client_does_not_accept_stalls_its_connection() {
        for window in [0, 1] {
            let (unsent, response) = exchange(window).await;
            unsent.stalled(Duration::from_millis(5)).await;
            drop(response);
        }
    }

    #[tokio::test]
    async fn a_response_that_the_client_accepts_does_not_stall() {
        let (unsent, response) = exchange(1_024).await;
        assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "four");
        while !unsent.0.lock().ready_at.is_empty() {
            tokio::task::yield_now().await;
        }
        let stalled = timeout(Duration::from_millis(20), unsent.stalled(Duration::from_millis(5))).await;
        assert!(stalled.is_err(), "nothing is left to send");
    }
}

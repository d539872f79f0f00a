//! Request bodies that a handler did not read to the end.
//!
//! Closing a connection while the client is still sending resets it, and the client may never see
//! the response. The server therefore drains a short remainder of the body before it responds. If
//! the remainder is long or slow, it responds with `Connection: close` and lets the client finish.
//!
//! In HTTP/2, the connection stays open, and the end of the response resets the stream. curl 7.88
//! loses a response that arrives together with the reset. The server therefore responds
//! immediately, and keeps reading for a while before the reset.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    body::{Body, Bytes, HttpBody},
    http::{Request, Version, header},
};
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use playmark_util::timeout::with_timeout;

use crate::listener::BODY_BYTES_MAX;

/// Maximum number of bytes that are read and discarded before a response: one whole body.
const DISCARDED_BYTES_MAX: usize = BODY_BYTES_MAX;

/// Maximum number of bytes drained after an HTTP/2 response. The flow control window is smaller,
/// and the client receives the response before it may send more than one window.
const HTTP2_DISCARDED_BYTES_MAX: usize = 16 * BODY_BYTES_MAX;

/// Maximum time for which a response waits for the rest of its request, or an HTTP/2 stream for its
/// reset.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// A body that the handler and the server can both read.
struct Shared(Arc<Mutex<Rest>>);

struct Rest {
    body: Incoming,
    /// Whether the body was read to the end. hyper does not report this for chunked bodies.
    has_ended: bool,
}

impl HttpBody for Shared {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let rest = &mut *self.0.lock();
        let polled = Pin::new(&mut rest.body).poll_frame(context);
        rest.has_ended |= matches!(polled, Poll::Ready(None));
        polled
    }

    fn is_end_stream(&self) -> bool {
        let rest = self.0.lock();
        rest.has_ended || rest.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.lock().body.size_hint()
    }
}

/// The part of a request body that the handler left unread.
pub(super) struct Unread {
    /// `None` if the request has no body.
    body: Option<Shared>,
    /// Whether the client waits for `100 Continue`. It need not send the body after another answer.
    awaits_continue: bool,
    is_http2: bool,
}

impl Unread {
    /// Gives the handler its request, and keeps access to the body.
    pub(super) fn split_request(request: Request<Incoming>) -> (Request<Body>, Self) {
        let is_http2 = request.version() == Version::HTTP_2;
        if request.body().is_end_stream() {
            return (request.map(|_| Body::empty()), Self { body: None, awaits_continue: false, is_http2 });
        }
        let awaits_continue = request.headers().contains_key(header::EXPECT);
        let (head, body) = request.into_parts();
        let body = Arc::new(Mutex::new(Rest { body, has_ended: false }));
        let request = Request::from_parts(head, Body::new(Shared(Arc::clone(&body))));
        (request, Self { body: Some(Shared(body)), awaits_continue, is_http2 })
    }

    /// Reads the rest of the body. Returns `false` if that would take too long, and the connection
    /// cannot be used for another request.
    pub(super) async fn discard(self) -> bool {
        let Some(body) = self.body.filter(|body| !body.is_end_stream()) else { return true };
        if self.is_http2 {
            tokio::spawn(with_timeout(DISCARD_TIMEOUT, read_to_end(body, HTTP2_DISCARDED_BYTES_MAX)));
            return true;
        }
        let is_long =
            usize::try_from(body.size_hint().lower()).map_or(true, |left| left > DISCARDED_BYTES_MAX);
        if self.awaits_continue || is_long {
            return false;
        }
        with_timeout(DISCARD_TIMEOUT, read_to_end(body, DISCARDED_BYTES_MAX)).await == Some(true)
    }
}

/// Reads and drops a body. Returns `false` if it is longer than `bytes_max`, or cannot be read.
async fn read_to_end(mut body: Shared, bytes_max: usize) -> bool {
    let mut left = bytes_max;
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else { return false };
        let Some(rest) = left.checked_sub(frame.data_ref().map_or(0, Bytes::len)) else { return false };
        left = rest;
    }
    true
}

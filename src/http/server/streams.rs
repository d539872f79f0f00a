//! Event streams, and their maximum number on a node and for a viewer.

use std::{convert::Infallible, time::Duration};

use axum::{
    body::Body,
    http::{HeaderName, header},
    response::{IntoResponse, Response},
};
use futures_util::stream::unfold;
use playmark_core::crdt::ProfileId;
use playmark_util::plural::counted;
use rand::RngExt;
use tokio::time::{Instant, timeout_at};

use crate::{
    auth::RequestAuth,
    problems::Problem,
    server::permits::{Full, Permit, Permits, Viewer},
};

/// Maximum number of event streams on a node. Clients that get none receive 503, and try another
/// node.
pub const STREAMS_MAX: usize = 10_000;

/// Maximum silence on a stream. Common proxies close a connection after 30 seconds or more.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Maximum duration of a stream. The client then continues at its cursor, at any node. So streams
/// spread over the nodes again after a restart, and those of a vanished client free their permits.
const LIFETIME: Duration = Duration::from_mins(5);

/// Tells proxies to forward each piece immediately.
const NO_BUFFER: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The open streams of a node.
#[derive(Debug)]
pub struct Streams {
    /// Maximum number of streams.
    pub max: usize,
    /// Maximum silence on a stream.
    pub keep_alive_interval: Duration,
    open: Permits,
}

impl Streams {
    pub(super) fn new(max: usize) -> Self {
        Self { max, keep_alive_interval: KEEP_ALIVE_INTERVAL, open: Permits::default() }
    }

    /// Opens a stream of a profile, unless the node or the viewer has the maximum number. A
    /// `viewer_max` of 0 is no limit.
    pub(crate) fn acquire(
        &self,
        auth: &RequestAuth,
        profile: &ProfileId,
        viewer_max: u32,
    ) -> Result<Permit, Problem> {
        self.open.acquire(Viewer::new(auth, profile), viewer_max, self.max).map_err(|full| match full {
            Full::Viewer => {
                let streams = counted(viewer_max, "event stream", "event streams");
                let detail =
                    format!("the viewer already has {streams} (limits.streams_per_viewer); close one");
                // By then, a keep-alive has been sent to each of them, which finds those that are closed.
                Problem::too_many("streams", KEEP_ALIVE_INTERVAL, detail)
            }
            Full::Node => Problem::UNAVAILABLE
                .because("this node has reached its event stream limit; use another node, or retry later"),
        })
    }
}

/// The content of an event stream.
pub(crate) trait EventSource: Send + 'static {
    /// Returns the next events, or `None` at the end of the stream.
    fn next(&mut self) -> impl Future<Output = Option<Vec<u8>>> + Send;
}

/// Responds with server-sent events, until the source ends or the stream is too old.
///
/// Operators need no permit, so that viewers cannot keep them out. Their connections are limited.
pub(crate) fn respond(permit: Option<Permit>, source: impl EventSource) -> Response {
    let head =
        [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-store"), (NO_BUFFER, "no")];
    // Random, so that streams that began together do not end together.
    let ends_at = Instant::now() + rand::rng().random_range(LIFETIME / 2..LIFETIME);
    let pieces = unfold((permit, source), move |(permit, mut source)| async move {
        let piece = timeout_at(ends_at, source.next()).await.ok()??;
        Some((Ok::<_, Infallible>(piece), (permit, source)))
    });
    (head, Body::from_stream(pieces)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Silence;

    impl EventSource for Silence {
        async fn next(&mut self) -> Option<Vec<u8>> {
            std::future::pending().await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stream_ends_after_its_lifetime_and_frees_its_permit() {
        let streams = Streams::new(1);
        let ada = Viewer::Profile { profile: ProfileId::parse("ada").unwrap(), service: None };
        let acquire = || streams.open.acquire(ada.clone(), 1, streams.max);
        let response = respond(Some(acquire().unwrap()), Silence);
        assert!(acquire().is_err());
        let body = axum::body::to_bytes(response.into_body(), 1).await.unwrap();
        assert!(body.is_empty() && acquire().is_ok());
    }
}

//! The time for which a request waits because its client has asked for that.
//!
//! A client can name writes that the response must include, with `?after=` or a cursor. During a partition,
//! such a request waits until its timeout at a node that is not slow at all. So the wait is no latency.

use std::{cell::Cell, time::Duration};

use axum::response::Response;
use tokio::time::Instant;

tokio::task_local! {
    /// Sum of the waits of the current request.
    static WAITED: Cell<Duration>;
}

/// An extension of a response: the part of its duration that is no latency.
#[derive(Clone, Copy, Debug)]
struct RequestedWait(Duration);

/// Runs a wait that the client has asked for. Its time does not count as latency.
pub(crate) async fn exclude<T>(wait: impl Future<Output = T>) -> T {
    let started = Instant::now();
    let result = wait.await;
    // `try_with` fails in the body of a stream, whose latency has already been recorded.
    let _ = WAITED.try_with(|waited| waited.set(waited.get() + started.elapsed()));
    result
}

/// Runs a handler, and notes its requested waits in the response.
pub(in crate::server) async fn measure<E>(
    handler: impl Future<Output = Result<Response, E>>,
) -> Result<Response, E> {
    let measured = async {
        let mut response = handler.await?;
        let waited = WAITED.with(Cell::get);
        if !waited.is_zero() {
            response.extensions_mut().insert(RequestedWait(waited));
        }
        Ok(response)
    };
    WAITED.scope(Cell::default(), measured).await
}

/// The time that [`measure`] has noted in a response.
pub(in crate::server) fn of(response: &Response) -> Duration {
    response.extensions().get().map_or(Duration::ZERO, |RequestedWait(waited)| *waited)
}

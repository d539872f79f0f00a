//! A timeout that creates no timer if the future is soon ready.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use tokio::{task::yield_now, time::timeout};

/// Number of polls before a timer is created. Enough for a future that only yields.
const POLLS_BEFORE_TIMER: usize = 4;

/// Waits for a future for at most `limit`. Returns `None` on timeout.
pub async fn with_timeout<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    for _ in 0..POLLS_BEFORE_TIMER {
        let polled = poll_fn(|context| match future.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => Poll::Ready(None),
        });
        if let Some(output) = polled.await {
            return Some(output);
        }
        yield_now().await;
    }
    Box::pin(timeout(limit, future)).await.ok()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn returns_the_output_or_none_on_timeout() {
        let limit = Duration::from_mins(1);
        assert_eq!(with_timeout(Duration::ZERO, ready(1)).await, Some(1));
        assert_eq!(
            with_timeout(limit, async {
                yield_now().await;
                2
            })
            .await,
            Some(2)
        );
        assert_eq!(with_timeout(Duration::ZERO, pending::<()>()).await, None);
    }
}

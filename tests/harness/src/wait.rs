//! Timeouts and polling for tests.

use std::time::Duration;

use tokio::time::{sleep, timeout};

/// Long enough for a busy machine. Only failing tests wait this long.
pub const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Fails the test if a future takes longer than [`TEST_TIMEOUT`].
pub async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    timeout(TEST_TIMEOUT, future).await.expect("it happens in time")
}

/// Polls until `condition` holds.
pub async fn wait_until(mut condition: impl AsyncFnMut() -> bool) {
    wait_for(async || condition().await.then_some(())).await;
}

/// Polls until `condition` returns a value.
pub async fn wait_for<T>(mut condition: impl AsyncFnMut() -> Option<T>) -> T {
    with_timeout(async {
        loop {
            match condition().await {
                Some(value) => return value,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    })
    .await
}

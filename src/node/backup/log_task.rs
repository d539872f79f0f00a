//! The task that keeps the erasure log up to date.

use std::{mem, sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};

use super::erasure_log::{ErasureLog, WATERMARK_INTERVAL, Watermarking};
use crate::{Handle, Readiness};

/// How long changes are collected before a scan. Erasures are rare, and a backup takes longer.
const LINGER: Duration = Duration::from_secs(1);

/// Pause after a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Maintains the log until the task is dropped. One task serves all incarnations, so a hanging directory blocks
/// only one thread.
pub(crate) async fn log_erasures(node: Handle, log: Arc<ErasureLog>) {
    let mut has_opened = false;
    let mut logged_state = node.cell().descriptor().state;
    loop {
        // Take the store before the vector, so that the update fails if it is reopened in between.
        let Ok(store) = node.job_store() else {
            sleep(LINGER).await;
            continue;
        };
        let mut commits = node.commits();
        // Read the clock before the vector, so that the vector covers everything up to that time.
        let now = node.now();
        let is_caught_up = node.health().readiness.is_some_and(Readiness::is_caught_up);
        // Behind a closed gate, erasures are missing.
        has_opened = has_opened || is_caught_up && matches!(node.gate().is_closed().await, Ok(false));
        let is_current = is_caught_up && has_opened && !node.is_behind();
        let state = node.cell().descriptor().state;
        let watermarking = if !is_current {
            Watermarking::Never
        } else if mem::replace(&mut logged_state, state) == state {
            Watermarking::IfDue(now)
        } else {
            // A retired cell is soon stopped, and a restore needs the names of its successors.
            Watermarking::Always(now)
        };
        let up_to = commits.borrow_and_update().clone();
        let writer = Arc::clone(&log);
        let maintaining = store.spawn_blocking(move |store| writer.maintain(store, &up_to, watermarking));
        match maintaining.await.unwrap_or_else(|panic| Err(panic.into())) {
            Ok(()) => {}
            // The incarnation has ended, so the next one's store takes over.
            Err(_) if store.is_closed() => continue,
            Err(error) => {
                tracing::error!(%error, "cannot write erasure log: check backup.dir");
                sleep(RETRY_DELAY).await;
                continue;
            }
        }
        sleep(LINGER).await;
        // A node that is behind can catch up without a commit, so it does not wait for one.
        if is_current {
            let _ = timeout(WATERMARK_INTERVAL, commits.changed()).await;
        }
    }
}

//! Titles that were watched before the soak, and are only read during it.
//!
//! Old titles make the store larger than a node's caches, which could otherwise fill for hours and look like a leak.
//! Each check reads a different sample, so the caches keep evicting.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{sleep, timeout};

use super::crowd::heartbeat_line;
use crate::api::{Api, Durability};

/// Titles in a request.
const BATCH: u64 = 200;

/// Maximum number of titles that a check reads at each node.
const SAMPLE_MAX: u64 = 2_000;

/// Maximum time to retry a batch. A node rejects writes while its disk is behind.
const WRITE_TIMEOUT: Duration = Duration::from_mins(5);

/// Interval between attempts to write a batch.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Writes `count` titles to a node, each in its own profile.
pub(super) async fn write(api: &Api, node: &str, count: u64) -> Result<()> {
    for batch in 0..count.div_ceil(BATCH) {
        let titles = (batch * BATCH..count.min((batch + 1) * BATCH)).map(title);
        let lines: String =
            titles.map(|(profile, position_ms)| heartbeat_line(&profile, position_ms)).collect();
        let attempts = async {
            while !try_write(api, node, lines.clone()).await {
                sleep(RETRY_INTERVAL).await;
            }
        };
        timeout(WRITE_TIMEOUT, attempts)
            .await
            .with_context(|| format!("{node} keeps rejecting old titles"))?;
    }
    Ok(())
}

async fn try_write(api: &Api, node: &str, lines: String) -> bool {
    let response = api.send_batch(node, lines, Durability::Process).await;
    response.is_ok_and(|(results, _)| {
        results.iter().all(|heartbeat| heartbeat.result.as_ref().is_some_and(|result| result != "refused"))
    })
}

/// The profiles that a check reads, with their positions in milliseconds.
pub(super) fn sample(count: u64, check: u64) -> Vec<(String, u64)> {
    (0..count.min(SAMPLE_MAX)).map(|index| title((check * SAMPLE_MAX + index) % count)).collect()
}

fn title(number: u64) -> (String, u64) {
    // An odd factor keeps the profiles distinct, and scatters them across the store.
    let scattered = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (format!("old-{scattered:016x}"), 100_000 + scattered % 5_000_000)
}

//! A node whose store fails restarts within its process and recovers.

use std::collections::BTreeSet;

use harness::{LoadGenerator, ServeCommand};
use tempfile::TempDir;

const VIEWERS: usize = 8;

/// Number of incarnations that fail.
const INCARNATIONS: usize = 4;

#[tokio::test]
#[ignore = "slow"]
async fn node_restarts_itself_after_store_failures_without_losing_acked_writes() {
    let home = TempDir::new().unwrap();
    // Limits files to 512 KB. The signal is ignored, so that writes fail with an error. Each
    // incarnation has a new log, and reaches the limit again.
    let limited = ["sh", "-c", "trap '' XFSZ; ulimit -f 1024; exec \"$@\"", "sh"];
    // The load ends at its first error, which must be the store's and not a 429.
    let serve = ServeCommand::with_config(home.path(), "limits.subject_requests_per_s = 0");
    let node = serve.run_under(&limited).start().await;
    let mut load = LoadGenerator::create(&node, VIEWERS).await;
    let mut origins = BTreeSet::new();
    for _ in 0..INCARNATIONS {
        origins.insert(node.status().await["origin"].to_string());
        load = load.start(&node).wait_until_stopped().await;
        node.wait_until_ready().await;
        load.assert_nothing_lost(&node).await;
    }
    let status = node.status().await;
    assert!(!origins.contains(&status["origin"].to_string()), "the origin is new: {status}");
    assert_eq!(origins.len(), INCARNATIONS);
    assert_eq!(status["incarnations_total"], INCARNATIONS + 1);
    // If a sync fails first, the next commit reports only that an earlier write has failed.
    let error = status["last_failure"]["reason"].to_string();
    assert!(["File too large", "Writer has previous error"].iter().any(|it| error.contains(it)), "{status}");
    assert!(load.acknowledged() > 100, "the file limit should allow some heartbeats");
}

//! Behaviour on a full disk, and recovery when space is free again.

use std::{fs, path::PathBuf};

use harness::{ServeCommand, anonymous_heartbeat, expect_problem, wait_until};
use tempfile::TempDir;

/// Mounts a small file system in a separate mount namespace, which needs no root.
const MOUNT_256_MB: &str = r#"mkdir -p "$0" && mount -t tmpfs -o size=256m tmpfs "$0" && exec "$@""#;

/// Enough to leave less free space than the reserve.
const BALLAST_BYTES: usize = 160 * 1_024 * 1_024;

#[tokio::test]
async fn node_with_a_full_disk_still_reads_and_erases_and_recovers_later() {
    let home = TempDir::new().expect("a directory can be made");
    let data = home.path().join("data");
    let script = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", MOUNT_256_MB];
    let mount = [&script[..], &[data.to_str().expect("temporary directories have plain names")]].concat();
    let node = ServeCommand::with_config(home.path(), "disk_reserve_mb = 64").run_under(&mount).start().await;
    node.store_position("metropolis", 61_000).await;
    let before = node.status().await;

    // The file system as the process sees it.
    let mounted = PathBuf::from(format!("/proc/{}/root", node.pid()))
        .join(data.strip_prefix("/").expect("it is absolute"));
    let ballast = mounted.join("ballast");
    fs::write(&ballast, vec![0; BALLAST_BYTES]).expect("there is room for it");
    wait_until(async || node.status().await["disk_full"] == true).await;
    let rejected = node.post_heartbeat(&anonymous_heartbeat("metropolis", 99_000, "playing")).await;
    expect_problem(rejected, 503, "unavailable", "write to another node").await;
    assert_eq!(node.position("metropolis").await, Some(61_000), "it still accepts reads");
    expect_problem(node.get("/readyz").await, 503, "unavailable", "load balancers use another node").await;
    assert!(node.get("/readyz/reads").await.status().is_success());
    let output = node.run_command(&["status"]).await.expect_failure(1);
    assert!(output.contains("rejects writes until its disk has free space"), "{output}");
    let erased = node.delete("/v1/profiles/bob").await;
    assert!(erased.status().is_success(), "it still accepts erasures: {erased:?}");

    fs::remove_file(&ballast).expect("it is there");
    wait_until(async || node.status().await["disk_full"] == false).await;
    node.store_position("metropolis", 99_000).await;
    assert_eq!(node.position("metropolis").await, Some(99_000));
    assert_eq!(node.status().await["origin"], before["origin"], "it is the same incarnation");
}

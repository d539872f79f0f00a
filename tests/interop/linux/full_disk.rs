//! Behaviour on a full disk, and recovery when space is free again.

use std::{fs, path::PathBuf};

use harness::{Node, ServeCommand, anonymous_heartbeat, expect_problem, wait_until};
use rand::{RngExt, distr::Alphanumeric};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Mounts a small file system in a separate mount namespace, which needs no root.
const MOUNT_256_MB: &str = r#"mkdir -p "$0" && mount -t tmpfs -o size=256m tmpfs "$0" && exec "$@""#;

const RESERVE_MB: u64 = 64;

/// Enough to leave less free space than the reserve.
const BALLAST_BYTES: usize = 160 * 1_024 * 1_024;

#[tokio::test]
async fn node_with_a_full_disk_still_reads_and_erases_and_recovers_later() {
    let home = TempDir::new().unwrap();
    let (node, mounted) = start_on_small_disk(&home).await;
    node.store_position("metropolis", 61_000).await;
    let before = node.status().await;

    let ballast = mounted.join("ballast");
    fs::write(&ballast, vec![0; BALLAST_BYTES]).unwrap();
    wait_until(async || node.status().await["disk_full"] == true).await;
    let rejected = node.post_heartbeat(&anonymous_heartbeat("metropolis", 99_000, "playing")).await;
    expect_problem(rejected, 503, "unavailable", "write to another node").await;
    assert_eq!(node.position("metropolis").await, Some(61_000), "it still accepts reads");
    expect_problem(node.get("/readyz").await, 503, "unavailable", "load balancers use another node").await;
    assert!(node.get("/readyz/reads").await.status().is_success());
    let output = node.run_command(&["status"]).await.expect_failure(1);
    assert!(output.contains("is rejecting writes because its disk is full"), "{output}");
    let erased = node.delete("/v1/profiles/bob").await;
    assert!(erased.status().is_success(), "it still accepts erasures: {erased:?}");

    fs::remove_file(&ballast).unwrap();
    wait_until(async || node.status().await["disk_full"] == false).await;
    node.store_position("metropolis", 99_000).await;
    assert_eq!(node.position("metropolis").await, Some(99_000));
    assert_eq!(node.status().await["origin"], before["origin"], "the origin is unchanged");
}

#[tokio::test]
async fn purge_begins_only_if_it_fits_above_the_reserve() {
    /// Less than the store, which has 1 MB of random text.
    const SPARE_BYTES: u64 = 300_000;
    let home = TempDir::new().unwrap();
    let (node, mounted) = start_on_small_disk(&home).await;
    for batch in 0..20 {
        let heartbeat = |number| {
            let state: String = rand::rng().sample_iter(Alphanumeric).take(1_000).map(char::from).collect();
            json!({ "profile": "ada", "content": format!("{batch}/{number}"), "position_ms": 99_000, "state": state })
        };
        assert_eq!(node.post_heartbeat(&(0..50).map(heartbeat).collect::<Value>()).await.status(), 200);
    }
    node.run_command(&["purge"]).await.expect_success();

    let disk = rustix::fs::statvfs(&mounted).unwrap();
    let left = (RESERVE_MB << 20) + SPARE_BYTES;
    let ballast_bytes = usize::try_from(disk.f_bavail * disk.f_frsize - left).unwrap();
    fs::write(mounted.join("ballast"), vec![0; ballast_bytes]).unwrap();
    wait_until(async || node.status_view().await.members[0].health.disk_free_bytes <= Some(left)).await;
    let output = node.run_command(&["purge"]).await.expect_failure(1);
    assert!(output.contains(&format!("including the reserve of {}", RESERVE_MB << 20)), "{output}");
    node.store_position("metropolis", 61_000).await;

    fs::remove_file(mounted.join("ballast")).unwrap();
    wait_until(async || node.run_command(&["purge"]).await.code() == Some(0)).await;
}

/// Follows "An account fills the disk" in docs/operations/runbooks.md.
#[tokio::test]
async fn operator_recovers_the_space_that_an_account_has_filled() {
    let home = TempDir::new().unwrap();
    let (node, mounted) = start_on_small_disk(&home).await;
    node.store_position("metropolis", 61_000).await;
    for _ in 0..8 {
        let heartbeat = |_| {
            let content: String = rand::rng().sample_iter(Alphanumeric).take(256).map(char::from).collect();
            json!({ "profile": "eve", "content": content, "position_ms": 99_000 })
        };
        assert_eq!(node.post_heartbeat(&(0..100).map(heartbeat).collect::<Value>()).await.status(), 200);
    }
    node.run_command(&["purge"]).await.expect_success();
    let table_bytes = || -> u64 {
        let files = fs::read_dir(mounted.join("store")).unwrap().flatten();
        let tables = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
        tables.map(|file| file.metadata().map_or(0, |metadata| metadata.len())).sum()
    };
    let filled_bytes = table_bytes();
    // This leaves room for a new write-ahead log, but less than the reserve.
    let disk = rustix::fs::statvfs(&mounted).unwrap();
    let ballast_bytes = usize::try_from(disk.f_bavail * disk.f_frsize - ((RESERVE_MB - 4) << 20)).unwrap();
    fs::write(mounted.join("ballast"), vec![0; ballast_bytes]).unwrap();
    wait_until(async || node.status().await["disk_full"] == true).await;

    assert!(node.get_text("/v1/changes?limit=10").await.contains("eve"));
    assert_eq!(node.delete("/v1/profiles/eve/account").await.status(), 202);
    assert!(node.run_command(&["purge"]).await.expect_failure(1).contains("a purge needs"));
    fs::remove_file(mounted.join("ballast")).unwrap();
    wait_until(async || node.run_command(&["purge"]).await.code() == Some(0)).await;
    assert!(table_bytes() < filled_bytes / 10, "{} of {filled_bytes} bytes remain", table_bytes());
    assert_eq!(node.position("metropolis").await, Some(61_000));
    node.store_position("metropolis", 99_000).await;
}

/// Returns the node, and its file system as the process sees it.
async fn start_on_small_disk(home: &TempDir) -> (Node, PathBuf) {
    let data = home.path().join("data");
    let script = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", MOUNT_256_MB];
    let mount = [&script[..], &[data.to_str().unwrap()]].concat();
    let serve = ServeCommand::with_config(home.path(), &format!("disk_reserve_mb = {RESERVE_MB}"));
    let node = serve.run_under(&mount).start().await;
    let root = PathBuf::from(format!("/proc/{}/root", node.pid()));
    (node, root.join(data.strip_prefix("/").unwrap()))
}

//! Files that disappear or become unwritable while a node runs.

use std::{fs, path::Path};

use harness::{
    Authority, Node, ServeCommand, anonymous_heartbeat, copy_directory, expect_problem, wait_until,
};
use tempfile::TempDir;

#[tokio::test]
async fn node_acknowledges_no_writes_while_its_data_directory_is_gone_or_replaced() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("film", 61_000).await;
    let data = home.path().join("data");
    let moved = home.path().join("moved");
    fs::rename(&data, &moved).unwrap();
    expect_critical(&node, "data/store").await;
    copy_directory(&moved, &data).await;
    expect_critical(&node, "was replaced").await;

    fs::remove_dir_all(&data).unwrap();
    fs::rename(&moved, &data).unwrap();
    node.wait_until_ready().await;
    node.store_position("film", 75_000).await;
}

#[tokio::test]
async fn node_notices_each_kind_of_deleted_file() {
    let check = async |name| {
        let (home, node) = Node::start_in_temp_dir().await;
        node.store_position("film", 61_000).await;
        // The restart creates tables.
        node.stop().await;
        let node = Node::start_in(home.path()).await;
        remove_files(&home.path().join("data/store"), name);
        expect_critical(&node, name).await;
    };
    tokio::join!(check("FORMAT"), check(".sst"), check("MANIFEST"), check("CURRENT"));
}

#[tokio::test]
async fn peer_whose_store_was_deleted_confirms_no_write() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    eu.store_position("film", 61_000).await;
    let serve_us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await;
    let us = serve_us.start_for_players().await;
    fs::remove_dir_all(serve_us.store()).unwrap();
    expect_critical(&us, "data/store").await;
    let pause = anonymous_heartbeat("film", 99_000, "paused");
    let response = eu.post_json("/v1/heartbeats?durability=replicated", &pause).await;
    assert_eq!(response.headers()["playmark-durability"], "synced");
}

#[tokio::test]
async fn purge_saves_the_writes_of_a_deleted_write_ahead_log() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("film", 61_000).await;
    remove_files(&home.path().join("data/store"), ".log");
    expect_critical(&node, "*.log").await;
    node.run_command(&["purge"]).await.expect_success();
    node.wait_until_ready().await;
    node.kill().await;
    assert_eq!(Node::start_in(home.path()).await.position("film").await, Some(61_000));
}

#[tokio::test]
#[ignore = "slow"]
async fn unwritable_erasure_log_is_a_warning_until_it_is_written() {
    let home = TempDir::new().unwrap();
    let backups = home.path().join("backups");
    // Permissions would not stop root.
    fs::write(&backups, "not a directory").unwrap();
    let node = ServeCommand::new(home.path()).with_setting("backup.dir", backups.join("eu")).start().await;
    let wait_for_status = async |verdict| {
        wait_until(async || node.run_command(&["status"]).await.expect_success().starts_with(verdict)).await;
    };
    node.wait_until_ready().await;
    assert!(node.delete("/v1/profiles/ada").await.status().is_success());
    wait_for_status("Warning: node cannot write the erasure log").await;
    assert_eq!(node.get_text("/readyz").await, "ready\n");
    fs::remove_file(backups).unwrap();
    wait_for_status("All is well").await;
}

/// Waits until the status names a fault of the files. The node must then serve only reads.
async fn expect_critical(node: &Node, fault: &str) {
    wait_until(async || {
        let alarms = node.status_view().await.members.remove(0).health.alarms;
        alarms.iter().any(|alarm| alarm.is_critical && alarm.text.contains(fault))
    })
    .await;
    assert_eq!(node.get("/readyz").await.status(), 503);
    assert!(node.get_text("/metrics").await.contains("\nplaymark_store_failed 1\n"));
    let pause = node.post_heartbeat(&anonymous_heartbeat("film", 99_000, "paused")).await;
    expect_problem(pause, 503, "unavailable", "a restart would lose it").await;
    assert_eq!(node.position("film").await, Some(61_000));
}

fn remove_files(directory: &Path, part_of_name: &str) {
    for entry in fs::read_dir(directory).unwrap().flatten() {
        if entry.file_name().to_string_lossy().contains(part_of_name) {
            fs::remove_file(entry.path()).unwrap();
        }
    }
}

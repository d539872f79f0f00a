//! Files of cells that are wrong.

use std::{fs, path::Path};

use harness::{
    Node, ServeCommand, Service, cell_entry, expect_problem, playmark, start_in_process, wait_until,
};
use playmark_core::{
    cells::{CellDescriptor, ShardRange},
    crdt::{Stamp, TitleId},
    playback::{Write, slot::TOMBSTONE},
};
use playmark_node::{DurabilityLevel, NodeBackups, ReadError, WriteError};
use reqwest::StatusCode;
use tempfile::TempDir;

use super::{TWO_CELLS, heartbeat, position};

const REJECTED: &str = "cannot reload file";

/// A file with the entries `NAME=SHARDS`, which all lead to one node.
fn file_for(cells: &str, node: &Node) -> String {
    let urls = [format!("http://{}", node.address)];
    let entries = cells.split_whitespace().map(|entry| entry.split_once('=').unwrap());
    entries.map(|(name, shards)| cell_entry(name, shards, &urls)).collect()
}

#[tokio::test]
async fn running_node_rejects_a_wrong_file_and_keeps_the_old_one() {
    let service = Service::start(TWO_CELLS).await;
    let node = service.cell("a");
    for (cells, reason) in [
        ("a=0-2047 b=2049-4095", "no cell owns shard 2048"),
        ("x=0-2047 b=2048-4095", "no cell matches this node's cluster name"),
        ("a=0-999 b=1000-4095", "this cell, which permanently owns 0-2047"),
        ("x=0-4095 a=0-2047 b=2048-4095", "it lists x before this cell"),
    ] {
        node.reload(&service.file(), &file_for(cells, node), reason).await;
        let errors = node.status_view().await.reload_errors;
        assert!(errors.len() == 1 && errors[0].contains("cells_file"), "{errors:?}");
        node.store_heartbeat(&heartbeat(&service.cell("b").profile(), 70_000)).await;
    }
    assert!(node.log().contains(REJECTED));
}

#[tokio::test]
async fn cluster_with_data_becomes_the_first_cell_only_with_all_shards() {
    let home = TempDir::new().unwrap();
    let serve = ServeCommand::new(home.path()).with_setting("cluster", "demo");
    let node = serve.start().await;
    node.store_heartbeat(&heartbeat("ada", 70_000)).await;
    let [half, misordered, whole] = ["demo=0-2047 b=2048-4095", "a=0-4095 demo=0-4095", "demo=0-4095"]
        .map(|cells| file_for(cells, &node));
    node.stop().await;
    let file = home.path().join("cells.toml");
    let serve = serve.with_setting("cells_file", &file);
    fs::write(&file, &whole).unwrap();
    assert!(serve.expect_failure(2).await.concat().contains("tokens.secret_file"));

    let serve = serve.with_setting("tokens.secret_file", home.path().join("data/cluster.secret"));
    for (text, reason) in [(half, "permanently owns 0-4095"), (misordered, "it lists a before this cell")] {
        fs::write(&file, text).unwrap();
        let node = serve.start_for_players().await;
        expect_problem(node.post_heartbeat(&heartbeat("ada", 80_000)).await, 503, "unavailable", "").await;
        assert_eq!(node.get("/readyz").await.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(node.status_view().await.cells_error.is_some_and(|error| error.contains(reason)), "{reason}");
        node.reload(&file, &whole, "file reloaded").await;
        node.wait_until_ready().await;
        assert_eq!(position(&node, "ada").await, Some(70_000));
        node.stop().await;
    }
}

#[tokio::test]
async fn new_cell_that_is_listed_before_the_old_ones_does_not_serve() {
    let service = Service::start("ab=0-4095 a=0-2047 b=2048-4095").await;
    let node = service.cell("ab");
    expect_problem(node.post_heartbeat(&heartbeat("ada", 70_000)).await, 503, "unavailable", "ab").await;
    assert!(node.get_text("/readyz").await.contains("list old cells first"));
    node.reload(&service.file(), &file_for("a=0-2047 b=2048-4095 ab=0-4095", node), "cells.toml").await;
    node.wait_until_logged(&["cell descriptor changed", "filling"]).await;
}

#[tokio::test]
async fn cell_with_another_secret_is_an_error_of_the_service_and_not_of_the_viewer() {
    let mut service = Service::start(TWO_CELLS).await;
    let secret = service.home().join("other.secret");
    fs::write(&secret, "ab".repeat(32)).unwrap();
    let cell = service.cell_mut("a");
    cell.nodes.remove(0).stop().await;
    let node = cell.commands[0].clone().with_setting("tokens.secret_file", secret).start().await;
    let response = node.post_heartbeat(&heartbeat(&service.cell("b").profile(), 70_000)).await;
    let problem = expect_problem(response, 503, "unavailable", "another secret").await;
    assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains("tokens.secret_file")));
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_with_the_same_name_can_share_a_directory_for_backups() {
    let backups = TempDir::new().unwrap();
    let config = format!("[backup]\ndir = \"{}\"\ninterval_h = 24\nkeep = 1", backups.path().display());
    let mut service = Service::start_with_config("a=0-4095", &config).await;
    let count = |is_wanted: fn(&Path) -> bool| {
        let entries = fs::read_dir(backups.path()).unwrap().flatten();
        entries.filter(|entry| is_wanted(&entry.path())).count()
    };
    let is_backup: fn(&Path) -> bool = |path| path.is_dir() && path.extension().is_none();
    wait_until(async || count(is_backup) == 1).await;
    service.cell("a").store_position("film", 70_000).await;
    service.add_cells("b=0-4095").await;
    service.cell("b").run_command(&["reshard", "--from", "a"]).await.expect_success();
    wait_until(async || count(is_backup) == 2).await;

    // The new cell has made its first backup when it had the data, and not while it was empty.
    let cluster_id = service.cell("b").status().await["cluster_id"].take();
    let cluster_id = serde_json::from_value(cluster_id).unwrap();
    let listed = NodeBackups::list(backups.path(), "eu-1", "b", cluster_id).unwrap().own;
    let home = TempDir::new().unwrap();
    let data = home.path().join("data");
    let backup = listed.values().next().unwrap();
    let [from, to] = [backup, &data].map(|path| path.to_str().unwrap());
    playmark(["restore", "--from", from, "--data-dir", to, "--last-copy"]).await.expect_success();
    let restored = ServeCommand::new(home.path()).with_setting("cluster", "b").start_for_players().await;
    assert_eq!(restored.position("film").await, Some(70_000));
    assert_eq!(count(|path| path.extension().is_some_and(|it| it == "erasures")), 2);
}

#[tokio::test]
async fn node_of_a_cell_does_not_serve_without_the_file() {
    let mut service = Service::start(TWO_CELLS).await;
    let cell = service.cell_mut("a");
    cell.nodes.remove(0).stop().await;
    let node = cell.commands[0].clone().without_setting("cells_file").start_for_players().await;
    expect_problem(node.post_heartbeat(&heartbeat(&cell.profile(), 70_000)).await, 503, "unavailable", "")
        .await;
    assert!(node.get_text("/readyz").await.contains("this node has no cells_file"));
}

#[tokio::test]
async fn address_of_another_cell_is_reported_as_such() {
    let service = Service::start("a=0-999 b=1000-1999 c=2000-4095").await;
    let node = service.cell("a");
    let text = file_for("a=0-999 b=1000-1999 c=2000-4095", service.cell("c"));
    node.reload(&service.file(), &text, "file reloaded").await;
    let to_b = heartbeat(&service.cell("b").profile(), 70_000);
    node.wait_until_logged(&["meant for cell b"]).await;
    let problem = expect_problem(node.post_heartbeat(&to_b).await, 503, "unavailable", "another cell").await;
    assert!(problem["detail"].to_string().contains("`urls` in cells_file"), "{problem}");
}

#[tokio::test]
async fn node_refuses_foreign_profiles_below_all_routing() {
    let home = TempDir::new().unwrap();
    let node = start_in_process(&home);
    let handle = node.handle();
    let title = TitleId::parse("ada", "film").unwrap();
    let shard = title.profile.shard();
    let shards = ShardRange::new(shard + 1, 4_095).unwrap();
    handle.cell().write_descriptor(&CellDescriptor { shards, ..CellDescriptor::default() }).await.unwrap();
    let write = Write { key: title.key(TOMBSTONE), stamp: Stamp::default(), value: [].into() };
    assert_eq!(
        handle.operator().write(vec![write], DurabilityLevel::Process).await,
        Err(WriteError::ForeignProfile)
    );
    assert!(matches!(handle.profiles().title(&title).await, Err(ReadError::ForeignProfile)));
    assert!(matches!(
        handle.profiles().titles(&title.profile, None, 1).await,
        Err(ReadError::ForeignProfile)
    ));
    assert!(matches!(handle.profiles().profile_state(&title.profile).await, Err(ReadError::ForeignProfile)));
    node.shut_down().await.unwrap();
}

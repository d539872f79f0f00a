//! The log of deferred heartbeats: kills, damage, failures and purges.

use std::fs;

use harness::{ServeCommand, copy_directory, playmark, title_path, wait_until};
use tempfile::TempDir;

use super::{Player, START_MS, committed_position, is_deferred, log_directory, log_files, start_node};

#[tokio::test]
async fn start_replays_the_log_up_to_its_torn_end() {
    let (_home, serve, node) = start_node().await;
    let mut player = Player::start(&node, "film").await;
    let position_ms = player.defer(&node).await;
    node.kill().await;
    for file in log_files(&serve) {
        let bytes = fs::read(&file).unwrap();
        fs::write(file, [&bytes, &bytes[..bytes.len() - 1]].concat()).unwrap();
    }
    // Also if the node defers nothing any more.
    let node = serve.clone().with_deferral_window_s(0).start().await;
    wait_until(async || committed_position(&node, "film").await == Some(position_ms)).await;
    wait_until(async || log_files(&serve).is_empty()).await;
}

#[tokio::test]
async fn lost_log_costs_at_most_twelve_seconds_of_a_film() {
    let (_home, serve, node) = start_node().await;
    let mut player = Player::start(&node, "film").await;
    player.defer(&node).await;
    // The next heartbeat is 13 s ahead of the stored position. The next sweep would be too late for it.
    player.position_ms += 11_000;
    assert!(!is_deferred(&node.post_heartbeat(&player.advance("playing")).await));
    node.kill().await;
    fs::remove_dir_all(log_directory(&serve)).unwrap();
    let position_ms = serve.start().await.position("film").await.unwrap();
    assert!(position_ms + 12_000 >= player.position_ms, "{position_ms}");
}

#[tokio::test]
async fn shutdown_promotes_all_and_leaves_no_log() {
    let (_home, serve, node) = start_node().await;
    let position_ms = Player::start(&node, "film").await.defer(&node).await;
    node.stop().await;
    assert!(log_files(&serve).is_empty());
    assert_eq!(serve.start().await.position("film").await, Some(position_ms));
}

#[tokio::test]
#[ignore = "slow"]
async fn heartbeats_are_written_at_once_while_the_log_fails() {
    let (_home, serve, node) = start_node().await;
    fs::write(log_directory(&serve), []).unwrap();
    let mut player = Player::start(&node, "film").await;
    let position_ms = player.defer(&node).await;
    assert_eq!(committed_position(&node, "film").await, Some(position_ms));
    assert_eq!(node.status_view().await.deferral_window_ms, 0);
    assert!(!is_deferred(&node.post_heartbeat(&player.advance("playing")).await));

    fs::remove_file(log_directory(&serve)).unwrap();
    wait_until(async || node.status_view().await.deferral_window_ms > 0).await;
    player.defer(&node).await;
    assert!(!log_files(&serve).is_empty());
}

#[tokio::test]
async fn purge_deletes_the_log_with_an_erased_title_and_keeps_other_positions() {
    let (_home, serve, node) = start_node().await;
    Player::start(&node, "erased").await.defer(&node).await;
    assert!(node.delete(&title_path("titles", "ada", "erased")).await.status().is_success());
    let position_ms = Player::start(&node, "kept").await.defer(&node).await;
    node.run_command(&["purge"]).await.expect_success();
    assert!(log_files(&serve).is_empty());
    node.kill().await;
    let node = serve.start().await;
    assert_eq!(node.position("kept").await, Some(position_ms));
    node.expect_no_position("erased").await;
}

#[tokio::test]
async fn restored_store_does_not_replay_the_log_of_its_original() {
    let [home, restored] = [(); 2].map(|()| TempDir::new().unwrap());
    let backups = home.path().join("backups");
    let serve =
        ServeCommand::new(home.path()).with_deferral_window_s(10).with_setting("backup.dir", &backups);
    let node = serve.start().await;
    let mut player = Player::start(&node, "film").await;
    node.run_command(&["backup"]).await.expect_success();
    player.defer(&node).await;
    node.kill().await;

    let mut entries = fs::read_dir(backups).unwrap().map(|entry| entry.unwrap().path());
    let backup = entries.find(|path| path.is_dir()).unwrap();
    let data = restored.path().join("data");
    let [backup, data] = [&backup, &data].map(|path| path.to_str().unwrap());
    playmark(["restore", "--from", backup, "--data-dir", data, "--last-copy"]).await.expect_success();
    let serve_restored = ServeCommand::new(restored.path());
    copy_directory(&log_directory(&serve), &log_directory(&serve_restored)).await;
    assert_eq!(serve_restored.start().await.position("film").await, Some(START_MS));
    assert!(log_files(&serve_restored).is_empty());
}

//! The rows of "If a cell is lost or full" in `docs/operations/cells.md`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use harness::{HttpClient, Node, ServeCommand, Service, playmark, wait_until};
use reqwest::StatusCode;
use tempfile::TempDir;

use super::{TWO_CELLS, heartbeat, position, reshard::copy_and_retire};

const RESHARD: [&str; 3] = ["reshard", "--from", "demo"];

#[tokio::test]
async fn cell_with_full_disks_is_split() {
    let mut service = Service::start("demo=0-4095").await;
    let first = service.cell("demo").commands[0].replication_address();
    service.add_node("demo", first).await;
    service.cell("demo").store_position("film", 70_000).await;
    let old = service.cell_mut("demo");
    old.nodes.remove(1).stop().await;
    // The second node lacks it, and later the descriptor.
    old.store_position("other film", 80_000).await;
    let full = old.commands[1].clone().with_variable("PLAYMARK_DISK_RESERVE_MB", "1000000");
    old.nodes.push(full.start().await);
    service.add_cells(TWO_CELLS).await;
    service.cell("a").run_command(&RESHARD).await.expect_success();
    service.remove_cell("demo").await;
    assert_eq!(service.cell("a").position("film").await, Some(70_000));
    assert_eq!(service.cell("a").position("other film").await, Some(80_000));
}

#[tokio::test]
async fn split_waits_for_a_new_node_with_a_full_disk_and_names_it() {
    let mut service = Service::start("demo=0-4095").await;
    service.cell("demo").store_position("film", 70_000).await;
    service.add_cells("a=0-4095").await;
    let new = service.cell_mut("a");
    new.nodes.remove(0).stop().await;
    let full = new.commands[0].clone().with_variable("PLAYMARK_DISK_RESERVE_MB", "1000000");
    new.nodes.push(full.start().await);
    service.distribute_file().await;

    let home = TempDir::new().unwrap();
    let old = HttpClient::clone(service.cell("demo"));
    let (output, ()) =
        tokio::join!(old.run_script(home.path(), "playmark reshard --from demo >output"), async {
            let is_named =
                |text: String| text.lines().any(|line| line.contains("eu-1.eu.a") && line.contains("disk"));
            wait_until(async || fs::read_to_string(home.path().join("output")).is_ok_and(is_named)).await;
            old.store_position("film", 80_000).await;
            let new = service.cell_mut("a");
            new.nodes.remove(0).stop().await;
            new.nodes.push(new.commands[0].start_for_players().await);
            service.distribute_file().await;
        });
    output.expect_success();
    service.remove_cell("demo").await;
    assert_eq!(service.cell("a").position("film").await, Some(80_000));
}

#[tokio::test]
#[ignore = "slow"]
async fn new_cell_that_is_lost_after_the_change_is_restored() {
    let (_backups, mut service) = start_with_backups().await;
    service.add_cells(TWO_CELLS).await;
    let profile = service.cell("b").profile();
    service.cell("demo").store_heartbeat(&heartbeat(&profile, 70_000)).await;
    service.cell("a").run_command(&RESHARD).await.expect_success();
    let backup = back_up(service.cell("b")).await;
    service.remove_cell("demo").await;
    restore_cell(&mut service, "b", &backup).await;
    assert_eq!(position(service.cell("b"), &profile).await, Some(70_000));
}

#[tokio::test]
async fn lost_new_cell_is_filled_again_before_and_after_the_switch() {
    let mut service = Service::start("demo=0-4095").await;
    service.add_cells(TWO_CELLS).await;
    let profile = service.cell("b").profile();
    service.cell("demo").store_heartbeat(&heartbeat(&profile, 70_000)).await;
    service.wipe_cell("b").await;
    copy_and_retire(&service).await;
    service.wipe_cell("b").await;
    service.cell("a").run_command(&RESHARD).await.expect_success();
    assert_eq!(position(service.cell("b"), &profile).await, Some(70_000));

    // The same after "done", while the old cell is still there.
    service.wipe_cell("b").await;
    service.cell("a").run_command(&RESHARD).await.expect_success();
    service.remove_cell("demo").await;
    assert_eq!(position(service.cell("a"), &profile).await, Some(70_000));
}

#[tokio::test]
async fn new_cells_serve_what_they_have_if_the_old_one_is_lost() {
    let mut service = Service::start("demo=0-4095").await;
    service.cell("demo").store_position("film", 70_000).await;
    service.add_cells(TWO_CELLS).await;
    let lost = ["reshard", "--from", "demo", "--lost", "--force"];
    let error = service.cell("a").run_command(&lost).await.expect_failure(2);
    assert!(error.contains("demo is not lost"), "{error}");

    copy_and_retire(&service).await;
    service.cell_mut("demo").nodes.remove(0).kill().await;
    let node = service.cell("a");
    assert_eq!(node.get_resume_point("film").await.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(node.run_command(&lost[..4]).await.expect_failure(2).contains("--force"));
    let output = node.run_command(&lost).await.expect_success();
    assert!(output.contains("except for data held only by demo."), "{output}");
    service.remove_cell("demo").await;
    assert_eq!(service.cell("b").position("film").await, Some(70_000));
}

#[tokio::test]
#[ignore = "slow"]
async fn old_cell_that_is_lost_before_the_switch_is_restored() {
    let (_backups, mut service) = start_with_backups().await;
    service.cell("demo").store_position("film", 70_000).await;
    let backup = back_up(service.cell("demo")).await;
    service.add_cells(TWO_CELLS).await;
    service.remove_cells(&["a", "b"]).await;
    restore_cell(&mut service, "demo", &backup).await;
    service.add_cells("c=0-4095").await;
    service.cell("c").run_command(&RESHARD).await.expect_success();
    service.remove_cell("demo").await;
    assert_eq!(service.cell("c").position("film").await, Some(70_000));
}

#[tokio::test]
async fn backup_from_before_a_split_gets_the_erasures_of_the_new_cells() {
    let (backups, mut service) = start_with_backups().await;
    service.add_cells(TWO_CELLS).await;
    let [kept, closed] = ["a", "b"].map(|name| service.cell(name).profile());
    for profile in [&kept, &closed] {
        service.cell("demo").store_heartbeat(&heartbeat(profile, 70_000)).await;
    }
    let backup = back_up(service.cell("demo")).await;
    service.cell("a").run_command(&RESHARD).await.expect_success();
    // Its log now says that it is retired.
    back_up(service.cell("demo")).await;
    service.remove_cell("demo").await;
    service.cell("a").delete(&format!("/v1/profiles/{closed}/account")).await;
    wait_until(async || find_log(backups.path(), &closed).is_some()).await;
    let backup_of_a = back_up(service.cell("a")).await;
    let home = TempDir::new().unwrap();
    let output = playmark(restore(&backup_of_a, &home.path().join("a"))).await.expect_success();
    assert!(output.contains("applied 0"), "the profile belongs to another cell: {output}");
    back_up(service.cell("b")).await;
    drop(service);

    let data = home.path().join("data");
    let log = find_log(backups.path(), &closed).unwrap();
    let hidden = log.with_extension("hidden");
    fs::rename(&log, &hidden).unwrap();
    let error = playmark(restore(&backup, &data)).await.expect_failure(2);
    assert!(error.contains("no erasure log for cluster b"), "{error}");
    fs::rename(&hidden, &log).unwrap();
    playmark(restore(&backup, &data)).await.expect_success();
    let node = ServeCommand::new(home.path()).with_setting("cluster", "demo").start_for_players().await;
    assert_eq!(position(&node, &kept).await, Some(70_000));
    assert_eq!(node.post_heartbeat(&heartbeat(&closed, 70_000)).await.status(), StatusCode::GONE);
}

async fn start_with_backups() -> (TempDir, Service) {
    let backups = TempDir::new().unwrap();
    let config = format!("[backup]\ndir = \"{}\"", backups.path().display());
    (backups, Service::start_with_config("demo=0-4095", &config).await)
}

async fn back_up(node: &Node) -> PathBuf {
    let output = node.run_command(&["backup"]).await.expect_success();
    output.split_once(": ").unwrap().0.into()
}

/// Destroys the only node of a cell, and starts it from a backup.
async fn restore_cell(service: &mut Service, name: &str, backup: &Path) {
    let cell = service.cell_mut(name);
    cell.nodes.remove(0).kill().await;
    let data = cell.commands[0].store().with_file_name("");
    fs::remove_dir_all(&data).unwrap();
    playmark(restore(backup, &data)).await.expect_success();
    cell.nodes.push(cell.commands[0].start_for_players().await);
}

fn restore<'a>(backup: &'a Path, data: &'a Path) -> [&'a str; 6] {
    let [from, to] = [backup, data].map(|path| path.to_str().unwrap());
    ["restore", "--from", from, "--data-dir", to, "--last-copy"]
}

/// The erasure log that names a profile.
fn find_log(backups: &Path, profile: &str) -> Option<PathBuf> {
    let mut files = fs::read_dir(backups).unwrap().flatten().map(|entry| entry.path());
    files.find(|file| {
        file.extension().is_some_and(|it| it == "erasures")
            && fs::read_to_string(file).is_ok_and(|text| text.contains(&format!("\"{profile}\"")))
    })
}

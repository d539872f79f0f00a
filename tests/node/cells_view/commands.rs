//! The commands of operators.

use std::{fmt::Write, fs};

use harness::{Node, Service, playmark, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use super::{TWO_CELLS, heartbeat};

#[tokio::test]
async fn status_lists_the_cells_and_fails_if_one_has_failed() {
    let mut service = Service::start(TWO_CELLS).await;
    service.cell_mut("b").nodes.remove(0).kill().await;
    let node = service.cell("a");
    let [text, _] = node.run_command(&["status"]).await.expect_code(1);
    assert!(text.starts_with("Critical: cell b is not responding\n"), "{text}");
    for part in [
        "\ncell  shards",
        "\na     0-2047     serving    1/1",
        "\nb     2048-4095  no answer  -",
        "\nno answer from b: ",
    ] {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
    let [json, _] = node.run_command(&["status", "--json"]).await.expect_code(1);
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["cells"][0]["state"], "serving");
    assert!(json["cells"][1]["error"].is_string(), "{json}");
    let bundle = node.run_command(&["support-bundle"]).await.expect_success();
    assert!(bundle.contains("\"shards\": \"2048-4095\""), "{bundle}");
}

#[tokio::test]
async fn status_fails_if_a_node_of_another_cell_is_not_ready() {
    let mut service = Service::start(TWO_CELLS).await;
    let cell = service.cell_mut("b");
    cell.nodes.remove(0).stop().await;
    let serve = cell.commands[0].clone().with_setting("disk_reserve_mb", "1000000");
    cell.nodes.push(serve.start_for_players().await);
    service.distribute_file().await;
    wait_until(async || service.view("a").await.iter().any(|cell| !cell.alarms.is_empty())).await;
    let [text, error] = service.cell("a").run_command(&["status"]).await.expect_code(1);
    assert!(error.contains("in cell b, ") && error.contains("its disk is full"), "{text}");
}

#[tokio::test]
async fn probe_permits_the_removal_of_a_cell_only_if_no_node_needs_it() {
    let mut service = Service::start(TWO_CELLS).await;
    let address = service.cell("a").nodes[0].admin_address;
    let probe = async |flag: &str| playmark(["probe", "cells", &format!("{flag}={address}")]).await;
    probe("--serving=b").await.expect_success();
    probe("--unlisted=old").await.expect_success();
    let error = probe("--unlisted=b").await.expect_failure(1);
    assert!(error.contains("nothing was changed: some nodes may still list cell b"), "{error}");

    service.cell_mut("b").nodes.remove(0).kill().await;
    let error = probe("--serving=b").await.expect_failure(1);
    assert!(error.contains("cell b is not serving"), "{error}");
    probe("--unlisted=old").await.expect_failure(1);
    playmark(["probe", "ready", "--node", &address.to_string(), "--peers", "localhost:1"])
        .await
        .expect_success();
}

#[tokio::test]
async fn node_without_its_file_fails_the_status_and_raises_an_alarm() {
    let mut service = Service::start(TWO_CELLS).await;
    let cell = service.cell_mut("a");
    cell.nodes.remove(0).stop().await;
    let node = cell.commands[0].clone().without_setting("cells_file").start_for_players().await;
    let reason = "this node has no cells_file";
    let [_, error] = node.run_command(&["status"]).await.expect_code(1);
    assert!(error.contains(reason), "{error}");
    let overview = node.get_json("/v1/admin/overview").await;
    assert!(overview["nodes"][0]["health"]["alarms"].to_string().contains(reason), "{overview}");
    let metrics = node.get_text("/metrics").await;
    assert!(metrics.contains("\nplaymark_cells_error 1\n") && metrics.contains("\nplaymark_ready 0\n"));
}

#[tokio::test]
async fn single_cluster_never_mentions_cells() {
    let backups = TempDir::new().unwrap();
    let (_home, node) = Node::start_with_config(&backup_config(&backups)).await;
    node.store_heartbeat(&heartbeat("ada")).await;
    let mut texts = vec![node.get_text("/metrics").await, node.get_text("/v1/admin/overview").await];
    for command in [&["status"][..], &["status", "--json"], &["init"]] {
        texts.extend(node.run_command(command).await.expect_code(0));
    }
    let [_, notes] = node.run_command(&["backup"]).await.expect_code(0);
    texts.push(notes);
    for text in texts {
        assert!(!text.contains("cell") && !text.contains("forward"), "{text}");
    }
}

#[tokio::test]
async fn verify_rejects_nodes_of_different_cells() {
    let service = Service::start(TWO_CELLS).await;
    let [a, b] = ["a", "b"].map(|name| service.cell(name).admin_address.to_string());
    let error = playmark(["verify", "--admin", &a, "--admin", &b]).await.expect_failure(2);
    assert!(error.contains("different clusters or cells (a, b)"), "{error}");
}

#[tokio::test]
async fn init_and_backup_say_what_a_new_cell_lacks() {
    let backups = TempDir::new().unwrap();
    let mut service = Service::start_with_config("demo=0-4095", &backup_config(&backups)).await;
    service.cell("demo").store_heartbeat(&heartbeat("ada")).await;
    service.add_cells(TWO_CELLS).await;
    let node = service.cell("a");
    let output = node.run_command(&["init"]).await.expect_success();
    assert!(output.contains("run `playmark reshard --from demo`"), "{output}");
    let [_, warning] = node.run_command(&["backup"]).await.expect_code(0);
    assert!(warning.contains("this backup is incomplete"), "{warning}");
}

#[tokio::test]
async fn import_compare_and_export_work_through_any_node() {
    let service = Service::start(TWO_CELLS).await;
    let [a, b] = ["a", "b"].map(|name| service.cell(name));
    let mut rows = "profile,content,position_s,duration_s,time\n".to_owned();
    for profile in a.profiles().take(5).chain(b.profiles().take(5)) {
        let _ = writeln!(rows, "{profile},film,600,5400,1700000000");
    }
    let path = service.home().join("old.csv");
    let file = path.to_str().unwrap();
    fs::write(file, &rows).unwrap();
    a.run_command(&["import", file]).await.expect_success();
    for node in [a, b] {
        node.run_command(&["compare", file]).await.expect_success();
    }

    // A difference in one cell is found through the other.
    b.delete(&format!("/v1/profiles/{}", b.profile())).await;
    let output = a.run_command(&["compare", file]).await.expect_code(1).concat();
    assert!(output.contains(&b.profile()), "{output}");

    // An export of one cell goes into a profile of the other.
    let path = service.home().join("export.ndjson");
    let export = path.to_str().unwrap();
    fs::write(export, b.get_text(&format!("/v1/profiles/{}/export", a.profile())).await).unwrap();
    let copy = b.profiles().nth(5).unwrap();
    a.run_command(&["import", export, "--profile", &copy]).await.expect_success();
    let point = a.get_json(&format!("/v1/profiles/{copy}/resume-points/film")).await;
    assert_eq!(point["position_ms"], 600_000);
}

fn backup_config(directory: &TempDir) -> String {
    format!("backup.dir = '{}'", directory.path().display())
}

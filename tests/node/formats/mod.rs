//! Stored data opens, whole, in this build. Each test runs on what a build of every store format has really written,
//! and compares the answers of both builds. `tests/node/formats/record` adds a format.

mod recording;

use std::{fs, ops::ControlFlow, path::Path};

use harness::{Authority, HttpClient};
use playmark_core::{crdt::SHARDS, store::Read};
use playmark_rocks::{RocksOptions, RocksStore, STORE_FORMATS};
use tempfile::TempDir;

use recording::{
    ERASED_DEVICE, Exchange, REGIONS, Recording, archive, import, restore, single_node, start_cluster, tar,
    wait_until_converged,
};

/// The recorded logs ended long ago.
const STALE: &[&str] = &["--allow-stale-logs"];

#[test]
fn every_format_since_the_first_release_has_a_store() {
    assert_eq!(*STORE_FORMATS.start(), 7);
    for format in STORE_FORMATS {
        let (files, _) = unpack(format);
        let found = fs::read_to_string(files.path().join("data/store/FORMAT")).unwrap();
        assert_eq!(found, format!("playmark store {format}\n"));
    }
}

#[tokio::test]
async fn data_directory_tokens_and_cursors_of_every_format_give_the_same_answers() {
    for format in STORE_FORMATS {
        let (home, recording) = unpack(format);
        let serve = single_node(home.path());
        // What a kill leaves while the format is being raised.
        fs::write(serve.store().join("FORMAT.new"), "playmark st").unwrap();
        serve.start_for_players().await.kill().await;
        let found = fs::read_to_string(serve.store().join("FORMAT")).unwrap();
        assert_eq!(found, format!("playmark store {}\n", STORE_FORMATS.end()));

        let node = serve.start_for_players().await;
        assert_answers(&node, &recording.restarted, format).await;
        assert_eq!(node.get(&format!("/v1/changes?cursor={}", recording.cursor)).await.status(), 200);
        node.run_command(&["purge"]).await.expect_success();
        assert_answers(&node, &recording.restarted, format).await;
        assert_answers(&node, &recording.late, format).await;
    }
}

#[tokio::test]
async fn backup_of_every_format_is_restored_without_what_its_log_erases() {
    for format in STORE_FORMATS {
        let (files, recording) = unpack(format);
        assert_restores(files.path(), &recording, format).await;
    }
}

/// This build continues an old log, compacts it, and writes it again if it is lost.
#[tokio::test]
async fn log_that_this_build_has_rewritten_keeps_the_erasures_of_every_format() {
    for format in STORE_FORMATS {
        for is_log_lost in [false, true] {
            let (home, recording) = unpack(format);
            for entry in fs::read_dir(home.path().join("backups")).unwrap() {
                let path = entry.unwrap().path();
                if is_log_lost && path.is_file() {
                    fs::remove_file(path).unwrap();
                }
            }
            let node = single_node(home.path()).start_for_players().await;
            node.run_command(&["purge"]).await.expect_success();
            node.run_command(&["backup"]).await.expect_success();
            node.kill().await;
            assert_restores(home.path(), &recording, format).await;
        }
    }
}

#[tokio::test]
async fn exports_of_every_format_are_imported() {
    for format in STORE_FORMATS {
        let (files, recording) = unpack(format);
        let home = TempDir::new().unwrap();
        let node = import(&files.path().join("exports"), home.path()).await;
        assert_answers(&node, &recording.imported, format).await;
    }
}

#[tokio::test]
async fn cluster_of_every_format_converges_on_erasures_that_one_node_lacked() {
    for format in STORE_FORMATS {
        let (files, recording) = unpack(format);
        assert!(has_erased_report(&files.path().join("ap")), "format {format}");
        let authority = Authority::create().await;
        let nodes = start_cluster(&authority, files.path()).await;
        for node in &nodes {
            assert_answers(node, &recording.converged, format).await;
        }

        // One purge removes the reports that only `ap` had, and its peers follow.
        nodes[0].run_command(&["purge"]).await.expect_success();
        wait_until_converged(&nodes).await;
        for (region, node) in REGIONS.into_iter().zip(nodes) {
            assert_answers(&node, &recording.converged, format).await;
            node.stop().await;
            assert!(!has_erased_report(&authority.home_dir(region).join("data/store")), "format {format}");
        }
    }
}

fn unpack(format: u32) -> (TempDir, Recording) {
    assert!(archive(format).exists(), "format {format} has no store: run tests/node/formats/record");
    let files = TempDir::new().unwrap();
    tar(files.path(), "-xzf", &archive(format), &[]);
    let recording = serde_json::from_slice(&fs::read(files.path().join("answers.json")).unwrap()).unwrap();
    (files, recording)
}

async fn assert_restores(files: &Path, recording: &Recording, format: u32) {
    let home = TempDir::new().unwrap();
    let node = restore(&files.join("backups").join(&recording.backup), home.path(), STALE).await;
    assert_answers(&node, &recording.restored, format).await;
}

async fn assert_answers(node: &HttpClient, exchanges: &[Exchange], format: u32) {
    assert!(!exchanges.is_empty());
    for Exchange { request, answer } in exchanges {
        assert_eq!(request.send(node).await, *answer, "format {format}: {request:?}");
    }
}

/// Whether a store holds a report from [`ERASED_DEVICE`], hidden or not. Reads a copy, which keeps its format.
fn has_erased_report(store: &Path) -> bool {
    let copy = TempDir::new().unwrap();
    for entry in fs::read_dir(store).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
    }
    let mut is_found = false;
    let store = RocksStore::open(copy.path(), RocksOptions::default()).unwrap();
    let visited = store.visit_titles(0..SHARDS, None, &mut |title| {
        let mut values = title.registers.iter().map(|(_, register)| String::from_utf8_lossy(&register.value));
        is_found |= values.any(|value| value.contains(ERASED_DEVICE));
        ControlFlow::Continue(())
    });
    visited.unwrap();
    is_found
}

//! A standalone node with corrupt data on its disk.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use harness::{Node, ServeCommand, copy_directory, corrupt_log, corrupt_table, resume_point_path};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    regions::backups::{create_backup, restore},
    store::corruption::corrupt_titles,
};

/// Their registers fill more than three blocks of a table.
const VIEWERS: usize = 1_000;

/// Without its newest table, the store shows what the older ones hold.
#[tokio::test]
async fn unreadable_table_with_erasures_keeps_the_node_from_serving() {
    let home = TempDir::new().unwrap();
    let serve = ServeCommand::new(home.path()).with_setting("backup.dir", home.path().join("backups"));
    let node = serve.start().await;
    node.store_position("film", 61_000).await;
    store_pause(&node, "bob").await;
    node.run_command(&["purge"]).await.expect_success();
    close_account(&node).await;
    // A backup brings the erasure log up to date.
    create_backup(&node).await;
    node.stop().await;
    // Opening the store moves the closing from the journal to a new table.
    serve.start().await.stop().await;
    let table = newest_table_of_titles(&serve.store());
    flip_bit(&table, fs::read(&table).unwrap().len() * 8 - 1);

    let error = expect_refusal(&serve).await;
    assert!(error.contains(table.file_name().unwrap().to_str().unwrap()), "{error}");

    // The steps of "Damaged files": accept the store, and let a restore replay the erasure log.
    accept_damage(&serve);
    let node = serve.start().await;
    let backup = create_backup(&node).await;
    node.stop().await;
    let data = home.path().join("data");
    fs::remove_dir_all(&data).unwrap();
    restore(&backup, &data, &["--last-copy"]).await.expect_success();
    let node = serve.start().await;
    assert_eq!(node.get_resume_point("film").await.status(), 410);
    assert_eq!(node.get_json(&resume_point_path("bob", "film")).await["position_ms"], 60_000);
}

#[tokio::test]
async fn damaged_or_missing_log_with_a_closing_keeps_the_node_from_serving() {
    let remove_log = |store: &Path| fs::remove_file(newest_file(store, "log", |_| true)).unwrap();
    for damage in [corrupt_log, remove_log] {
        let home = TempDir::new().unwrap();
        let serve = ServeCommand::new(home.path());
        let node = serve.start().await;
        node.store_position("film", 61_000).await;
        node.kill().await;
        let node = serve.start().await;
        assert_eq!(node.status_view().await.damage, None, "a process that is killed loses nothing");
        node.store_films(10).await;
        close_account(&node).await;
        node.kill().await;
        damage(&serve.store());

        expect_refusal(&serve).await;
        accept_damage(&serve);
        assert_eq!(serve.start().await.position("film").await, Some(61_000));
    }
}

/// RocksDB takes a directory without `CURRENT` for a new database, and deletes its tables.
#[tokio::test]
async fn store_with_missing_files_is_refused_and_keeps_its_data() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_films(3).await;
    node.run_command(&["purge"]).await.expect_success();
    node.stop().await;
    for (missing, named) in [
        (&["CURRENT"][..], "CURRENT"),
        (&["CURRENT", "MANIFEST", "OPTIONS", ".log"], "CURRENT"),
        (&["CURRENT", "FORMAT"], "FORMAT"),
        (&["MANIFEST"], "MANIFEST"),
        (&["OPTIONS", ".log"], "DAMAGED"),
    ] {
        let copy = TempDir::new().unwrap();
        copy_directory(&home.path().join("data"), copy.path()).await;
        let serve = ServeCommand::new(copy.path());
        for entry in fs::read_dir(serve.store()).unwrap().flatten() {
            if missing.iter().any(|part| entry.file_name().to_string_lossy().contains(part)) {
                fs::remove_file(entry.path()).unwrap();
            }
        }
        let error = serve.try_start().await.err().expect("the node refuses the store");
        assert!(error.contains(named), "{missing:?}: {error}");

        fs::copy(home.path().join("data/store/FORMAT"), serve.store().join("FORMAT")).unwrap();
        if named != "DAMAGED" {
            fs::write(serve.store().join("CURRENT"), []).unwrap();
        }
        expect_refusal(&serve).await;
        accept_damage(&serve);
        serve.start().await.assert_has_films(3).await;
    }
}

/// A file system can save the new length of a file before its content.
#[tokio::test]
async fn log_that_a_power_cut_ended_with_zeros_is_not_damaged() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_in_new_session("film", 61_000, "paused").await;
    node.store_position("unsynced", 61_000).await;
    node.kill().await;
    let log = newest_file(&home.path().join("data/store"), "log", |_| true);
    let mut bytes = fs::read(&log).unwrap();
    let torn_at = bytes.len() - 20;
    bytes[torn_at..].fill(0);
    fs::write(log, bytes).unwrap();
    assert_eq!(Node::start_in(home.path()).await.position("film").await, Some(61_000));
}

#[tokio::test]
async fn corrupt_closing_stops_the_node_instead_of_reopening_the_account() {
    let home = TempDir::new().unwrap();
    let serve = ServeCommand::new(home.path());
    let node = serve.start().await;
    close_account(&node).await;
    node.run_command(&["purge"]).await.expect_success();
    node.stop().await;
    corrupt_titles(&serve.store());

    let node = serve.start().await;
    let read = node.try_get(&resume_point_path("ada", "film")).await;
    assert!(read.is_none_or(|read| read.status().is_server_error()));
    assert_eq!(node.wait_for_exit().await.0, Some(1));
    expect_refusal(&serve).await;
}

#[tokio::test]
async fn operator_can_serve_the_rest_of_a_corrupt_table() {
    let (home, node) = Node::start_in_temp_dir().await;
    for viewers in [0..VIEWERS / 2, VIEWERS / 2..VIEWERS] {
        let heartbeats: String = viewers.map(heartbeat_line).collect();
        assert!(node.post("/v1/heartbeats", "application/x-ndjson", heartbeats).await.status().is_success());
    }
    let before = node.status_view().await;
    node.kill().await;
    let serve = ServeCommand::new(home.path());
    // Opening the store flushes the log to tables.
    serve.start().await.kill().await;
    corrupt_table(&serve.store());

    // The node finds the damage while it starts, or with its first scan.
    if let Ok(node) = serve.try_start().await {
        node.wait_for_exit().await;
    }
    expect_refusal(&serve).await;
    accept_damage(&serve);
    let node = serve.start().await;
    let ready = node.get_text("/readyz").await;
    assert!(ready.contains("damaged"), "{ready}");
    let after = node.status_view().await;
    assert_eq!((after.cluster_id, after.replica), (before.cluster_id, before.replica), "it is the same node");
    let mut readable = 0;
    for viewer in 0..VIEWERS {
        let response = node.get(&resume_point_path(&viewer.to_string(), "film")).await;
        assert_eq!(response.status(), 200, "{viewer}");
        let point: Value = response.json().await.unwrap();
        readable += usize::from(point["position_ms"] == 60_000);
    }
    assert!((VIEWERS / 2..VIEWERS).contains(&readable), "{readable} of {VIEWERS} can be read");

    node.kill().await;
    let node = serve.start().await;
    assert!(
        node.status_view().await.damage.is_some(),
        "the status reports it until an operator has removed the damaged store"
    );
    fs::remove_dir_all(serve.store().with_extension("damaged")).unwrap();
    node.kill().await;
    assert_eq!(serve.start().await.status_view().await.damage, None);
}

/// `PLAYMARK_FLIPS=50` flips that many bits in each file, one at a time.
#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the environment asks for a longer run")]
#[ignore = "slow"]
async fn flipped_bit_in_any_file_never_changes_a_position() {
    let flips = env::var("PLAYMARK_FLIPS").map_or(1, |flips| flips.parse().unwrap());
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("in a table", 61_000).await;
    node.stop().await;
    let restarted = Node::start_in(home.path()).await;
    restarted.store_position("in the log", 61_000).await;
    restarted.kill().await;
    let mut kinds = BTreeSet::new();
    for directory in ["data", "data/store"] {
        for entry in fs::read_dir(home.path().join(directory)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let file = Path::new(directory).join(&name);
            let bits = fs::read(home.path().join(&file)).map_or(0, |bytes| bytes.len() * 8);
            for part in (1..=flips).filter(|_| bits > 0) {
                check_flipped_bit(home.path(), &file, bits * part / (flips + 1)).await;
                kinds.insert(name.replace(|c: char| !c.is_alphabetic(), ""));
            }
        }
    }
    for kind in ["sst", "log", "MANIFEST", "CURRENT", "OPTIONS", "IDENTITY", "FORMAT", "clustersecret"] {
        assert!(kinds.contains(kind), "{kind} is not among {kinds:?}");
    }
}

/// Starts a node on a copy of the data with one flipped bit. It has both positions, or ends with an error that
/// names the directory.
async fn check_flipped_bit(home: &Path, file: &Path, bit: usize) {
    let copy = TempDir::new().unwrap();
    let copied = Command::new("cp").arg("-a").arg(home.join("data")).arg(copy.path()).status();
    assert!(copied.unwrap().success());
    flip_bit(&copy.path().join(file), bit);
    let flipped = format!("bit {bit} of {}", file.display());
    let check_error = |log: String| {
        let directory = copy.path().join(file.parent().unwrap());
        println!("{flipped}: {}", log.lines().last().unwrap_or_default());
        assert!(log.contains(&directory.display().to_string()), "{flipped}: {log}");
    };
    let node = match ServeCommand::new(copy.path()).try_start().await {
        Ok(node) => node,
        Err(log) => return check_error(log),
    };
    for content in ["in a table", "in the log"] {
        let response = node.try_get(&resume_point_path("ada", content)).await;
        let Some(response) = response.filter(|response| response.status() == 200) else {
            return check_error(node.wait_for_exit().await.1.join("\n"));
        };
        let point: Value = response.json().await.unwrap();
        if point["position_ms"] != 61_000 {
            // If a record's length points beyond the end of the log, it looks as after a power cut.
            let events = fs::read_to_string(copy.path().join("data/store/LOG")).unwrap();
            let is_truncated = content == "in the log" && events.contains("truncated ");
            assert!(point["position_ms"].is_null() && is_truncated, "{flipped}: {point}");
        }
    }
}

/// Returns the error. A service manager that starts the node again must get the same one.
async fn expect_refusal(serve: &ServeCommand) -> String {
    assert!(serve.try_start().await.is_err(), "the node serves a store that may lack erasures");
    let error = serve.expect_failure(2).await.concat();
    assert!(error.contains(serve.store().join("DAMAGED").to_str().unwrap()), "{error}");
    error
}

fn accept_damage(serve: &ServeCommand) {
    fs::remove_file(serve.store().join("DAMAGED")).unwrap();
}

async fn close_account(node: &Node) {
    node.delete("/v1/profiles/ada/account").await.error_for_status().unwrap();
}

async fn store_pause(node: &Node, profile: &str) {
    let pause = json!({"profile": profile, "content": "film", "event": "paused", "position_ms": 60_000, "played_ms": 60_000});
    node.store_heartbeat(&pause).await;
}

fn flip_bit(file: &Path, bit: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[bit / 8] ^= 1 << (bit % 8);
    fs::write(file, bytes).unwrap();
}

fn newest_table_of_titles(store: &Path) -> PathBuf {
    // How a table names its column family.
    const NAME: &[u8] = b"nametitles";
    newest_file(store, "sst", |bytes| bytes.windows(NAME.len()).any(|part| part == NAME))
}

fn newest_file(store: &Path, extension: &str, is_selected: fn(&[u8]) -> bool) -> PathBuf {
    let paths = fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.filter(|path| path.extension().is_some_and(|it| it == extension));
    files.filter(|file| is_selected(&fs::read(file).unwrap())).max().unwrap()
}

fn heartbeat_line(viewer: usize) -> String {
    format!(
        "{{\"profile\":\"{viewer}\",\"content\":\"film\",\"event\":\"stopped\",\"position_ms\":60000,\"played_ms\":60000}}\n"
    )
}

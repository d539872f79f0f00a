//! Data directories that a node must refuse: in use, of another format, or not writable.

use std::{fs, path::Path};

use harness::{Node, ServeCommand, playmark, playmark_in, session_heartbeat, with_timeout};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};

#[cfg(target_os = "linux")]
use crate::store::disk::Disk;

/// Number of times that a start asks for the status of a file before it opens the store, and a few more.
const STATUS_CALLS: u64 = 8;

#[tokio::test]
async fn data_directory_in_use_is_rejected_until_the_other_node_exits() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    let serve = ServeCommand::new(home.path());
    expect_rejected(&serve, 1, "another process has it open").await;
    let published = fs::read_to_string(home.path().join("data/http.addr")).unwrap();
    assert_eq!(published.trim(), node.address.to_string(), "it is still the address of the first node");
    node.store_position("metropolis", 99_000).await;
    node.kill().await;
    assert_eq!(serve.start().await.position("metropolis").await, Some(99_000));
}

#[tokio::test]
async fn data_directory_of_another_format_is_rejected_and_left_unchanged() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    node.kill().await;
    let format = home.path().join("data/store/FORMAT");
    let original = fs::read_to_string(&format).unwrap();
    fs::write(&format, "playmark store 6\n").unwrap();
    let before = files(&home.path().join("data"));
    let serve = ServeCommand::new(home.path());
    expect_rejected(&serve, 2, "its format is \"playmark store 6\\n\"").await;
    let config = home.path().join("playmark.toml");
    fs::write(&config, format!("data_dir = {:?}", home.path().join("data"))).unwrap();
    let checked = playmark(["check", "--config", config.to_str().unwrap()]).await.expect_failure(2);
    assert!(checked.contains("run the release that wrote it"), "{checked}");
    assert_eq!(files(&home.path().join("data")), before);
    fs::write(&format, original).unwrap();
    assert_eq!(serve.start().await.position("metropolis").await, Some(61_000));
}

#[tokio::test]
async fn file_as_data_directory_is_rejected() {
    let home = TempDir::new().unwrap();
    let data = home.path().join("data");
    fs::write(&data, "no directory").unwrap();
    expect_rejected(&ServeCommand::new(home.path()), 2, "is not a directory").await;
    fs::write(home.path().join("playmark.toml"), "data_dir = \"data\"").unwrap();
    let error = playmark_in(home.path(), ["check", "--config", "playmark.toml"]).await.expect_failure(2);
    assert!(error.contains("is not a directory"), "{error}");
    assert_eq!(fs::read(&data).unwrap(), b"no directory");
}

#[tokio::test]
async fn start_on_a_full_disk_exits_with_a_code_that_triggers_a_restart() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    node.kill().await;
    let serve = ServeCommand::new(home.path());
    // Limits files to 512 bytes.
    let limited = ["sh", "-c", "trap '' XFSZ; ulimit -f 1; exec \"$@\"", "sh"];
    expect_rejected(&serve.clone().run_under(&limited), 1, "File too large").await;
    assert_eq!(serve.start().await.position("metropolis").await, Some(61_000));

    let new = TempDir::new().unwrap();
    let full = ["sh", "-c", "trap '' XFSZ; ulimit -f 0; exec \"$@\"", "sh"];
    let lines = ServeCommand::new(new.path()).run_under(&full).expect_failure(1).await;
    assert!(lines.len() == 1 && lines[0].contains("File too large"), "{lines:?}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn start_on_a_disk_that_fails_for_a_moment_triggers_a_restart() {
    let (home, node) = Node::start_in_temp_dir().await;
    let session = node.open_session("film").await;
    node.store_heartbeat(&session_heartbeat(&session, 1, 95_000, "playing")).await;
    node.kill().await;
    let disk = Disk::new();
    for after in 0..STATUS_CALLS {
        let faults = disk.wrapper(&[
            format!("PLAYMARK_IT_STORE={}", home.path().join("data").display()),
            "FAIL_OPERATION=status".to_owned(),
            format!("FAIL_AFTER={after}"),
            "FAIL_TIMES=1".to_owned(),
            "FAIL_ERROR=5".to_owned(),
            format!("FAIL_LOG={}", home.path().join("errors").display()),
        ]);
        let faults: Vec<_> = faults.iter().map(String::as_str).collect();
        let mut process = ServeCommand::new(home.path()).run_under(&faults).spawn();
        let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
        if with_timeout(output.next_line()).await.unwrap().is_some() {
            with_timeout(process.kill()).await.unwrap();
            continue;
        }
        let status = with_timeout(process.wait()).await.unwrap();
        assert_eq!(status.code(), Some(1), "the call {after} failed");
    }
    let errors = fs::metadata(home.path().join("errors")).unwrap().len();
    assert_eq!(errors, STATUS_CALLS);
    let node = Node::start_in(home.path()).await;
    assert_eq!(node.position("film").await, Some(95_000), "the store was not replaced");
    // Nor was the secret that has signed the token.
    node.store_heartbeat(&session_heartbeat(&session, 2, 96_000, "playing")).await;
}

#[tokio::test]
async fn node_on_the_admin_port_of_another_names_the_setting() {
    let (_home, first) = Node::start_in_temp_dir().await;
    let home = TempDir::new().unwrap();
    let serve = ServeCommand::new(home.path()).replace_flag("--http-listen", first.admin_address.to_string());
    let error = serve.expect_failure(1).await.concat();
    assert!(error.contains("unless you set admin.listen, the next one"), "{error}");
}

#[tokio::test]
async fn empty_data_directory_beside_one_with_data_is_rejected() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.kill().await;
    fs::rename(home.path().join("data"), home.path().join("playmark-data")).unwrap();
    for changed in [home.path().join("playmark-data/new"), home.path().to_owned()] {
        let serve = ServeCommand::new(home.path()).replace_flag("--data-dir", &changed);
        expect_rejected(&serve, 2, "playmark-data contains data").await;
    }
    // The data is in the working directory.
    let errors = playmark_in(&home.path().join("playmark-data"), ["serve"]).await.expect_failure(2);
    assert!(errors.contains("/playmark-data contains data"), "{errors}");
}

#[tokio::test]
async fn data_of_another_cluster_is_rejected_and_left_unchanged_unless_that_is_renamed() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    node.kill().await;
    let serve = |cluster| ServeCommand::new(home.path()).with_setting("cluster", cluster);
    // Data without a name is adopted.
    serve("staging").start().await.kill().await;
    let before = files(&home.path().join("data/store"));
    let reason = r#"holds data from cluster "staging""#;
    expect_rejected(&serve("production"), 2, reason).await;
    expect_rejected(&serve("production").with_setting("cluster_renamed_from", "other"), 2, reason).await;
    assert_eq!(files(&home.path().join("data/store")), before);

    serve("production").with_setting("cluster_renamed_from", "staging").start().await.kill().await;
    expect_rejected(&serve("staging"), 2, r#"holds data from cluster "production""#).await;
    assert_eq!(serve("production").start().await.position("metropolis").await, Some(61_000));
}

#[tokio::test]
async fn data_directory_with_an_unfinished_restore_is_rejected() {
    let home = TempDir::new().unwrap();
    fs::create_dir_all(home.path().join("data/restore.partial")).unwrap();
    expect_rejected(&ServeCommand::new(home.path()), 2, "contains an unfinished restore").await;
    assert!(!home.path().join("data/store").exists());
}

/// Expects the start to fail with this exit code and one line that names the key.
async fn expect_rejected(serve: &ServeCommand, code: i32, reason: &str) {
    let lines = serve.expect_failure(code).await;
    let [line] = lines.as_slice() else { panic!("{lines:?}") };
    assert!(line.starts_with("playmark: data_dir: ") && line.contains(reason), "{line}");
}

/// Names and contents of all files below a directory.
fn files(directory: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(directory).unwrap();
    let mut contents = Vec::new();
    for path in entries.map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            contents.extend(files(&path));
        } else {
            contents.push((path.display().to_string(), fs::read(&path).unwrap()));
        }
    }
    contents.sort();
    contents
}

//! The commands for the worst day: rolling back, repeating erasures, and recovering single profiles.
//!
//! `tests/run migration` runs the pages that use them, through several disasters in a row.

use std::{
    fs,
    path::Path,
    process::Stdio,
    sync::{Arc, Mutex},
};

use axum::{
    body::Bytes,
    http::{HeaderMap, Method, Uri},
};
use harness::{
    Authority, CommandOutput, Node, ServeCommand, binary, copy_directory, playmark_in, wait_until,
};
use playmark_util::clock::Clock;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{net::TcpListener, process::Command};

use super::backups::{create_backup, restore};

/// A day in 2014.
const DAY_MS: u64 = 1_400_000_000_000;

#[tokio::test]
async fn each_rollback_skips_the_logs_and_needs_a_new_time() {
    let home = TempDir::new().unwrap();
    // The backup is an hour old, so that rollbacks can have started since.
    let serve = with_backups(ServeCommand::new(home.path()));
    let node = serve.clone().with_setting("testing.clock_offset_ms", "-3600000").start().await;
    node.store_position("film", 600_000).await;
    let backup = create_backup(&node).await;
    let mut ids = vec![node.status_view().await.cluster_id];
    node.stop().await;

    let data = home.path().join("data");
    let now_s = Clock::wall().as_ms() / 1_000;
    let roll_back =
        async |started_s: u64| restore(&backup, &data, &["--rollback-started", &started_s.to_string()]).await;
    for started_s in [now_s - 60, now_s] {
        let node = serve.start().await;
        node.delete("/v1/profiles/ada/account").await.error_for_status().unwrap();
        create_backup(&node).await;
        node.stop().await;
        fs::remove_dir_all(&data).unwrap();
        let output = roll_back(started_s).await.expect_success();

        let node = serve.start().await;
        assert_eq!(node.position("film").await, Some(600_000));
        let id = node.status_view().await.cluster_id;
        assert!(output.contains(&id) && !ids.contains(&id), "{output}");
        assert!(id.replace('-', "").starts_with(&format!("{:012x}", started_s * 1_000)), "{id}");
        ids.push(id);
        create_backup(&node).await;
        node.stop().await;
    }

    fs::remove_dir_all(&data).unwrap();
    for (started_s, reason) in [
        (now_s - 60, "an earlier rollback"),
        (now_s - 7_200, "before the backup"),
        (now_s + 3_600, "in the future"),
        (now_s * 1_000, "seconds since 1970"),
    ] {
        let output = roll_back(started_s).await.expect_failure(2);
        assert!(output.contains(reason) && !data.exists(), "{output}");
    }
}

#[tokio::test]
async fn restore_refuses_a_manifest_that_contradicts_its_store() {
    let home = TempDir::new().unwrap();
    let node = with_backups(ServeCommand::new(home.path())).with_setting("cluster", "demo").start().await;
    let backup = create_backup(&node).await;
    let file = backup.join("manifest.json");
    let original: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    for (field, value) in [("cluster_id", "00000000-0000-7000-8000-000000000001"), ("cluster", "staging")] {
        let mut edited = original.clone();
        edited[field] = value.into();
        fs::write(&file, edited.to_string()).unwrap();
        let data = home.path().join("restored");
        let output = restore(&backup, &data, &["--allow-missing-logs"]).await.expect_failure(1);
        assert!(output.contains("contradicts the store") && !data.exists(), "{output}");
    }
}

#[tokio::test]
async fn erase_sends_nothing_unless_all_lines_are_valid_and_it_is_no_dry_run() {
    let (home, node) = Node::start_in_temp_dir().await;
    let rows =
        [("ada", "a/b", 0), ("ada", "episode", 0), ("ada", "old", 0), ("ada", "kept", 2), ("bob", "film", 0)];
    import(&node, rows.map(|(profile, content, ms)| (profile, content.to_owned(), DAY_MS + ms))).await;
    let file = home.path().join("erasures.txt");
    let erase = async |text: &str, flags: &[&str]| {
        fs::write(&file, text).unwrap();
        node.run_command(&[&["erase", file.to_str().unwrap()], flags].concat()).await
    };
    let valid = "ada/titles/a%2Fb\r\n\nada/series/episode\nbob/account\nbob/titles/film\nbob/series/film";

    let output = erase(&format!("{valid}\nada\n"), &[]).await.expect_failure(2);
    assert!(output.contains("erasures.txt:7") && output.contains("nothing was erased"), "{output}");
    let [listed, notes] = erase(valid, &["--dry-run"]).await.expect_code(0);
    assert!(listed.contains(r#""ada": erase the title "a/b""#) && notes.contains("before players return"));
    assert_eq!(node.history_titles().await.len(), 4);

    erase(valid, &[]).await.expect_success();
    assert_eq!(node.history_titles().await, ["kept", "old"]);
    assert_eq!(node.get("/v1/profiles/bob/history").await.status(), 410);
    erase(&format!("ada/history?to_ms={}", DAY_MS + 1), &[]).await.expect_success();
    assert_eq!(node.history_titles().await, ["kept"]);
}

#[tokio::test]
async fn recover_changes_nothing_unless_every_profile_can_be_recovered_and_the_operator_agrees() {
    let home = TempDir::new().unwrap();
    let node = with_backups(ServeCommand::new(home.path())).start().await;
    import(&node, ["ada", "bob"].map(|profile| (profile, "film".to_owned(), DAY_MS))).await;
    let backup = create_backup(&node).await;
    for path in ["bob/account", "eve"] {
        node.delete(&format!("/v1/profiles/{path}")).await.error_for_status().unwrap();
    }
    let digest = node.status_view().await.digest;

    for (flags, code, reason) in [
        (&["--profile", "ada"][..], 1, "will return"),
        (&["--yes", "--profile", "ada", "bob"], 1, "closed for good"),
        (&["--yes", "--new-id", "ada", "eve"], 1, "has erasures"),
        (&["--yes", "--profile", "ada", "nobody"], 1, "no titles"),
        (&["--yes", "--profile", "ada", "--new-id", "bob", "ada"], 2, "named twice"),
        (&["--yes", "--profile", "ada", "--work-dir", "backups"], 2, "already exists"),
    ] {
        let output = recover(home.path(), &node, &backup, flags).await;
        let [printed, errors] = output.expect_code(code);
        assert!(printed.contains(reason) || errors.contains(reason), "{printed}{errors}");
        assert!(backup.exists() && !home.path().join("playmark-recover").exists(), "{flags:?}");
        assert_eq!(node.status_view().await.digest, digest, "{flags:?}");
    }
}

/// The profile takes several imports. The node has a peer, so the command must wait out the clock-skew margin.
#[tokio::test]
#[ignore = "slow"]
async fn recover_that_is_killed_after_its_erasure_finishes_from_its_work_files() {
    let authority = Authority::create().await;
    let serve = with_backups(authority.prepare_node("eu", &[]).await);
    let node = serve.start().await;
    let peer = authority.prepare_node("us", &[("eu", serve.replication_address())]).await.start().await;
    peer.wait_until_ready().await;
    import(&node, (0..700).map(|number| ("ada", format!("film {number}"), DAY_MS + number))).await;
    let backup = authority.dir().join("set-aside");
    copy_directory(&create_backup(&node).await, &backup).await;
    let mut expected = all_titles(&node).await;
    node.delete("/v1/profiles/ada/titles/film%20699").await.error_for_status().unwrap();
    node.store_position("since the backup", 600_000).await;
    expected.insert(0, "since the backup".to_owned());

    let work_dir = authority.dir().join("playmark-recover");
    for is_erasure_saved in [false, true] {
        let mut command = Command::new(binary());
        command
            .args(recover_args(&node, &backup, &["--yes", "--profile", "ada"]))
            .current_dir(authority.dir());
        let mut running =
            command.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        // The rows follow the erasure, and precede a wait of 9 s.
        wait_until(async || work_dir.join("0.rows").exists() || running.try_wait().unwrap().is_some()).await;
        running.kill().await.unwrap();
        if !is_erasure_saved {
            fs::remove_file(work_dir.join("0.rows")).unwrap();
        }
    }
    assert!(!work_dir.join("copy").exists());
    let other = recover(authority.dir(), &node, &backup, &["--yes", "--new-id", "ada", "eve"]).await;
    assert!(other.expect_failure(2).contains("repeat the recovery"));
    let declined = recover(authority.dir(), &node, &backup, &["--profile", "ada"]).await;
    assert!(declined.expect_failure(1).contains("keep playmark-recover"));

    // A row that the node will never take must not keep the command from finishing.
    node.delete("/v1/profiles/ada/titles/film%200").await.error_for_status().unwrap();
    expected.pop();
    let output =
        recover(authority.dir(), &node, &backup, &["--yes", "--profile", "ada"]).await.expect_success();
    assert!(output.contains("rejected 1 of") && !work_dir.exists(), "{output}");
    assert_eq!(all_titles(&node).await, expected);
    wait_until(async || all_titles(&peer).await == expected).await;
    node.store_position("film 1", 900_000).await;
    assert_eq!(all_titles(&node).await[0], "film 1");
}

/// Behind a load balancer, an export can come from a node that has yet to receive the erasure.
#[tokio::test]
async fn recover_dates_the_history_after_its_erasure_although_an_export_lags() {
    let home = TempDir::new().unwrap();
    let node = with_backups(ServeCommand::new(home.path())).start().await;
    import(&node, [("ada", "film".to_owned(), DAY_MS)]).await;
    let backup = create_backup(&node).await;
    node.delete(&format!("/v1/profiles/ada/history?to_ms={DAY_MS}")).await.error_for_status().unwrap();

    // The first export after the erasure is the one from before it.
    let stale = Arc::new(Mutex::new(None));
    let upstream = format!("http://{}", node.admin_address);
    let forward = move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| async move {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let send = |method, path: &str| client.request(method, format!("{upstream}{path}"));
        if method == Method::DELETE {
            let export =
                send(Method::GET, "/v1/profiles/ada/export").send().await.unwrap().text().await.unwrap();
            *stale.lock().unwrap() = Some(export);
        } else if let Some(export) = stale.lock().unwrap().take() {
            return export;
        }
        send(method, uri.path()).headers(headers).body(body).send().await.unwrap().text().await.unwrap()
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(forward)).into_future());

    let args =
        ["recover", "--admin", &address, "--from", backup.to_str().unwrap(), "--yes", "--profile", "ada"];
    playmark_in(home.path(), args).await.expect_success();
    assert_eq!(all_titles(&node).await, ["film"]);
}

fn with_backups(serve: ServeCommand) -> ServeCommand {
    let backups = serve.home().join("backups");
    serve.with_setting("backup.dir", backups)
}

/// Imports a position for each profile, title and event time. Each title is its own series.
async fn import(node: &Node, rows: impl IntoIterator<Item = (&str, String, u64)>) {
    let mut lines = Vec::new();
    for (profile, content, time_ms) in rows {
        let row = json!({
            "profile": profile, "content": content, "series": content, "time_ms": time_ms, "position_ms": 600_000,
        });
        lines.push(row.to_string());
    }
    for lines in lines.chunks(500) {
        node.post("/v1/import", "application/x-ndjson", lines.join("\n")).await.error_for_status().unwrap();
    }
}

/// Ada's titles, the latest first.
async fn all_titles(node: &Node) -> Vec<String> {
    let mut titles = Vec::new();
    for line in node.get_text("/v1/profiles/ada/export").await.lines() {
        let title: Value = serde_json::from_str(line).unwrap();
        if let Some(time_ms) = title["resume_point"]["stamp"]["time_ms"].as_u64() {
            titles.push((time_ms, title["content"].as_str().unwrap().to_owned()));
        }
    }
    titles.sort();
    titles.into_iter().rev().map(|(_, content)| content).collect()
}

async fn recover(folder: &Path, node: &Node, backup: &Path, flags: &[&str]) -> CommandOutput {
    playmark_in(folder, recover_args(node, backup, flags)).await
}

fn recover_args(node: &Node, backup: &Path, flags: &[&str]) -> Vec<String> {
    let address = node.admin_address.to_string();
    let args = [&["recover", "--admin", &address, "--from", backup.to_str().unwrap()], flags].concat();
    args.into_iter().map(str::to_owned).collect()
}

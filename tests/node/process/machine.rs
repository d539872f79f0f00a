//! What a machine refuses to a node: CPU time, a reader of its log, or a place to print.

use std::{fs, process::Stdio};

use harness::{Authority, HttpClient, ServeCommand, binary, send_signal, wait_for, with_timeout};
use tempfile::TempDir;
use tokio::process::Command;

/// Number of requests whose log lines fill a pipe several times.
const REQUESTS: usize = 1_000;

#[tokio::test]
#[ignore = "slow"]
async fn node_serves_requests_and_exits_if_its_log_has_no_reader() {
    let home = TempDir::new().unwrap();
    let pipe = home.path().join("unread").display().to_string();
    // The node itself keeps the pipe open for reading. Otherwise each write would fail immediately.
    let unread = ["sh", "-c", "mkfifo \"$0\"; exec \"$@\" 2<>\"$0\"", &pipe];
    let serve = ServeCommand::with_config(home.path(), "log.filter = \"info,access=debug\"");
    let node = serve.run_under(&unread).start().await;
    for _ in 0..REQUESTS {
        assert!(with_timeout(node.get("/v1/profiles/ada/history")).await.status().is_success());
    }
    node.store_position("metropolis", 61_000).await;
    node.stop().await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn node_starts_serves_and_exits_if_it_cannot_print() {
    let home = TempDir::new().unwrap();
    let full = ["sh", "-c", "exec \"$@\" >/dev/full 2>/dev/full", "sh"];
    let mut process = ServeCommand::new(home.path()).run_under(&full).spawn();
    let address = wait_for(async || {
        assert_eq!(process.try_wait().unwrap(), None);
        fs::read_to_string(home.path().join("data/http.addr")).ok()
    })
    .await;
    HttpClient::new(address.trim().parse().unwrap()).store_position("film", 61_000).await;
    send_signal("TERM", process.id().unwrap()).await;
    assert!(with_timeout(process.wait()).await.unwrap().success());
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn commands_that_cannot_print_end_with_a_documented_code() {
    let home = TempDir::new().unwrap();
    fs::write(home.path().join("empty.toml"), "").unwrap();
    for (arguments, code) in [
        ("keys new --name gateway --scope play", 1),
        ("certs ca --cluster demo --out certs", 1),
        ("check --config empty.toml", 1),
        ("check --config missing.toml", 2),
    ] {
        let full = || Stdio::from(fs::File::create("/dev/full").unwrap());
        let mut command = Command::new(binary());
        command.args(arguments.split(' ')).current_dir(home.path()).stdout(full()).stderr(full());
        let status = with_timeout(command.status()).await.unwrap();
        assert_eq!(status.code(), Some(code), "{arguments}");
    }
}

/// Busy neighbours would starve such a thread, and all requests that wait for it.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn no_thread_runs_at_a_lower_priority() {
    let authority = Authority::create().await;
    let node = authority.prepare_node("eu", &[]).await.start_for_players().await;
    node.store_position("metropolis", 61_000).await;
    // RocksDB sets the priority of a thread with its first flush or compaction.
    node.run_command(&["purge"]).await.expect_success();
    let process = fs::read_to_string(format!("/proc/{}/stat", node.pid())).unwrap();
    for thread in fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten() {
        let Ok(stat) = fs::read_to_string(thread.path().join("stat")) else { continue };
        assert_eq!(nice_value(&stat), nice_value(&process), "{stat}");
    }
}

/// Field 19 of `/proc/PID/stat`. Field 2 is the name, in parentheses.
fn nice_value(stat: &str) -> &str {
    let (_, after_name) = stat.rsplit_once(") ").unwrap();
    after_name.split(' ').nth(19 - 3).unwrap()
}

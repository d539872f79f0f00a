//! What a node tells scripts is true when they see it: its files, its readiness and its exit code.

use std::{fs, net::UdpSocket};

use harness::{Authority, HttpClient, ServeCommand, anonymous_heartbeat};
#[cfg(target_os = "linux")]
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tempfile::TempDir;

#[tokio::test]
async fn address_files_exist_only_while_the_node_listens() {
    let authority = Authority::create().await;
    let silent_peer = UdpSocket::bind("127.0.0.1:0").unwrap();
    let serve = authority.prepare_node("eu", &[("ap", silent_peer.local_addr().unwrap())]).await;
    let data = authority.home_dir("eu").join("data");
    fs::create_dir_all(&data).unwrap();
    fs::write(data.join("http.addr"), "127.0.0.1:9\n").unwrap();
    let node = serve.start().await;
    assert!(!data.join("http.addr").exists(), "the file of an earlier process is gone");

    node.run_command(&["init", "--force"]).await.expect_success();
    let address = fs::read_to_string(data.join("http.addr")).expect("init has waited for the address");
    HttpClient::new(address.trim().parse().unwrap()).store_position("metropolis", 61_000).await;

    node.stop().await;
    assert!(!data.join("http.addr").exists() && !data.join("admin.addr").exists());
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn shutdown_before_a_failed_store_has_recovered_is_not_clean() {
    let home = TempDir::new().unwrap();
    // The signal is ignored, so that writes beyond the limit fail with an error.
    let node = ServeCommand::new(home.path());
    let node = node.run_under(&["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"]).start().await;
    let pid = node.pid().try_into().ok().and_then(Pid::from_raw).unwrap();
    prlimit(Some(pid), Resource::Fsize, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
    let response = node.post_heartbeat(&anonymous_heartbeat("metropolis", 61_000, "paused")).await;
    assert!(response.status().is_server_error());
    assert_eq!(node.get("/readyz").await.status(), 503, "the error comes after the end of readiness");
    node.signal("TERM").await;
    assert_eq!(node.wait_for_exit().await.0, Some(1));
}

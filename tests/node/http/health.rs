//! Health checks and status.

use harness::{HttpClient, Node};
use reqwest::StatusCode;

#[tokio::test]
async fn running_node_is_live_and_ready_and_reports_its_status() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for (path, output) in [("/healthz", "ok\n"), ("/readyz", "ready\n")] {
        let response = node.get(path).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert_eq!(response.text().await.unwrap(), output);
    }
    let before = node.status_view().await;
    assert_eq!(
        (before.name.as_str(), before.region.as_str(), before.cluster.as_str()),
        ("node", "local", "local")
    );
    assert_eq!((before.vector.len(), before.peers.len(), before.heartbeats_total), (0, 0, 0));
    assert_eq!((before.write_queue.len, before.write_queue.max), (0, playmark_node::INBOX_WRITES_MAX));

    let dot = node.store_position("metropolis", 61_000).await;
    let after = node.status_view().await;
    assert_eq!(after.heartbeats_total, 1);
    assert_ne!(after.digest, before.digest);
    let [entry] = after.vector.as_slice() else { panic!("one origin has written: {after:?}") };
    assert!(entry.is_local && entry.origin == after.origin && entry.lag_ms == 0, "{entry:?}");
    assert_eq!(
        format!("{}:{}", entry.origin, entry.version),
        dot,
        "the stored version is the acknowledged one"
    );
}

#[tokio::test]
async fn status_command_prints_the_status() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    let published = std::fs::read_to_string(home.path().join("data/http.addr")).unwrap();
    assert_eq!(published, format!("{}\n", node.address));
    let player = HttpClient::clone(&node);
    let output = player.run_command(&["status"]).await.expect_success();
    for word in ["node.local.local", "heartbeats 1 ", &node.status_view().await.digest] {
        assert!(output.contains(word), "{output}");
    }
    node.kill().await;
    let output = player.run_command(&["status"]).await.expect_failure(1);
    assert!(output.starts_with("playmark: --admin 127.0.0.1:") && output.lines().count() == 1, "{output}");
}

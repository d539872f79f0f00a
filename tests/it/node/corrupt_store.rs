//! A single node with corrupt data on its disk.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    harness::{Node, ServeCommand, corrupt_log, corrupt_table, resume_point_path},
    wait::wait_for,
};

const VIEWERS: usize = 300;

#[tokio::test]
async fn single_node_with_a_corrupt_table_serves_the_rest_and_reports_damage() {
    let (home, node) = Node::start_in_temp_dir().await;
    let heartbeat = |viewer| {
        format!(
            "{{\"profile\":\"{viewer}\",\"content\":\"film\",\"event\":\"stopped\",\"position_ms\":60000,\"played_ms\":60000}}\n"
        )
    };
    let heartbeats: String = (0..VIEWERS).map(heartbeat).collect();
    assert!(node.post("/v1/heartbeats", "application/x-ndjson", heartbeats).await.status().is_success());
    node.kill().await;
    let serve = ServeCommand::new(home.path());
    // Opening the store flushes the log to tables.
    serve.start().await.kill().await;
    corrupt_table(&serve.store());

    let node = serve.start().await;
    let damage = wait_for(async || node.status_view().await.damage).await;
    assert!(damage.contains("restore a backup"), "{damage}");
    node.wait_until_ready().await;
    let ready = node.get_text("/readyz").await;
    assert!(ready.contains("damaged"), "{ready}");
    let mut readable = 0;
    for viewer in 0..VIEWERS {
        let response = node.get(&resume_point_path(&viewer.to_string(), "film")).await;
        assert_eq!(response.status(), 200, "{viewer}");
        let point: Value = response.json().await.expect("it is JSON");
        readable += usize::from(point["position_ms"] == 60_000);
    }
    assert!((VIEWERS / 2..VIEWERS).contains(&readable), "{readable} of {VIEWERS} can be read");

    node.kill().await;
    let node = serve.start().await;
    assert!(
        node.status_view().await.damage.is_some(),
        "the status reports it until an operator has removed the damaged store"
    );
    fs::remove_dir_all(serve.store().with_extension("damaged")).expect("it is there");
    node.kill().await;
    assert_eq!(serve.start().await.status_view().await.damage, None);
}

#[tokio::test]
async fn single_node_reports_damage_after_losing_the_end_of_its_log() {
    let home = TempDir::new().expect("a directory can be made");
    let serve = ServeCommand::new(home.path());
    let node = serve.start().await;
    for position in 1..100 {
        node.store_position("film", position * 1_000).await;
    }
    node.kill().await;
    let node = serve.start().await;
    assert_eq!(node.status_view().await.damage, None, "a process that is killed loses nothing");
    for position in 100..200 {
        node.store_position("film", position * 1_000).await;
    }
    node.kill().await;
    corrupt_log(&serve.store());
    let damage = serve.start().await.status_view().await.damage.expect("the log had an end");
    assert!(damage.contains("write-ahead log"), "{damage}");
}

//! Graceful shutdown under load.

use harness::{LoadGenerator, Node};

const VIEWERS: usize = 8;

#[tokio::test]
async fn node_shuts_down_gracefully_under_load_and_keeps_all_writes() {
    let (home, mut node) = Node::start_in_temp_dir().await;
    let mut load = LoadGenerator::create(&node, VIEWERS).await;
    for signal in ["TERM", "INT"] {
        let running_load = load.start(&node);
        running_load.wait_for_acks(100).await;
        node.signal(signal).await;
        let (code, log) = node.wait_for_exit().await;
        assert_eq!(code, Some(0), "{signal}: {log:?}");
        assert!(log.iter().any(|line| line.contains("serve: shutting down")), "{log:?}");
        load = running_load.wait_until_stopped().await;
        node = Node::start_in(home.path()).await;
        load.assert_nothing_lost(&node).await;
    }
}

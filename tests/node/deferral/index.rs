//! An episode behind a load balancer leaves as many index entries as a few heartbeats do.

use harness::{Authority, Node};

use super::Player;

#[tokio::test]
#[ignore = "slow"]
async fn heartbeats_that_alternate_between_nodes_leave_no_entries() {
    for window_s in [0, 10] {
        let authority = Authority::create().await;
        let serve_first = authority.prepare_member("eu-1", "eu", "demo").await;
        let mut nodes = vec![serve_first.clone().with_deferral_window_s(window_s).start().await];
        for (name, region) in [("eu-2", "eu"), ("us-1", "us")] {
            let serve = authority.prepare_member(name, region, "demo").await;
            let serve = serve.with_setting("replication.join", serve_first.replication_address().to_string());
            let node = serve.with_deferral_window_s(window_s).start().await;
            node.wait_until_ready().await;
            nodes.push(node);
        }
        let mut player = Player::start(&nodes[0], "episode").await;
        for number in 0..270 {
            let node = &nodes[number % 2];
            assert!(node.post_heartbeat(&player.advance("playing")).await.status().is_success());
            // A read promotes a deferred heartbeat.
            node.wait_until_position("episode", player.position_ms).await;
        }
        for node in &nodes {
            node.wait_until_position("episode", player.position_ms).await;
            // One from each writing node.
            let entries = count_entries(node).await;
            assert_eq!(entries, 2, "with a window of {window_s} s");
        }
    }
}

/// The number of entries that a purge finds, before it removes any.
async fn count_entries(node: &Node) -> u64 {
    node.run_command(&["purge"]).await.expect_success();
    node.wait_until_logged(&["index_entries="]).await;
    let log = node.log();
    let (_, rest) = log.rsplit_once("index_entries=").unwrap();
    rest.split_whitespace().next().and_then(|count| count.parse().ok()).unwrap()
}

//! Discovery: nodes know one seed address or their saved members, and find all others.

use harness::{
    Authority, HttpClient, Node, ServeCommand, anonymous_heartbeat, copy_directory, established_links,
    wait_for, wait_until,
};
use playmark_http::admin::PeerStatusView;
use playmark_node::SOLO_TIMEOUT;
use tokio::time::Instant;

/// Three nodes. Two of them were started with the address of the first.
struct DiscoveredCluster {
    authority: Authority,
    serve_eu: ServeCommand,
    eu: Node,
    serve_us: ServeCommand,
    us: Node,
    serve_ap: ServeCommand,
    ap: Node,
}

impl DiscoveredCluster {
    async fn start() -> Self {
        let authority = Authority::create().await;
        let serve_eu = authority.prepare_node("eu", &[]).await;
        let eu = serve_eu.start().await;
        // A name with several addresses, on one of which `eu` does not listen.
        let eu_address = format!("localhost:{}", serve_eu.replication_address().port());
        let serve_us = authority.prepare_joining_node("us", &eu_address).await;
        let us = serve_us.start().await;
        let serve_ap = authority.prepare_joining_node("ap", &eu_address).await;
        let ap = serve_ap.start().await;
        let cluster = Self { authority, serve_eu, eu, serve_us, us, serve_ap, ap };
        for node in [&cluster.eu, &cluster.us, &cluster.ap] {
            wait_until_linked(node, 2).await;
            node.wait_until_ready().await;
        }
        cluster
    }
}

async fn wait_until_linked(node: &HttpClient, others: usize) {
    wait_until(async || established_links(&node.status_view().await) == others).await;
}

async fn find_peer(node: &HttpClient, name: &str) -> Option<PeerStatusView> {
    node.status_view().await.peers.into_iter().find(|peer| peer.name == name)
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_discover_all_members_from_one_address_and_save_them() {
    let cluster = DiscoveredCluster::start().await;
    for node in [&cluster.eu, &cluster.us, &cluster.ap] {
        let peers = node.status_view().await.peers;
        assert!(peers.len() == 2 && peers.iter().all(|peer| peer.address.is_some()), "{peers:?}");
    }
    // The seed node stops, and another node restarts on a new port.
    cluster.eu.kill().await;
    cluster.us.kill().await;
    let us = cluster.serve_us.start().await;
    wait_until_linked(&us, 1).await;
    let peer = find_peer(&cluster.ap, "us-1").await.unwrap();
    assert_eq!(peer.replica, Some(us.status_view().await.replica), "the same replica at another address");
    wait_for(async || (find_peer(&cluster.ap, "eu-1").await?.state != "up").then_some(())).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_that_restart_together_need_not_wait_for_a_ready_peer() {
    let cluster = DiscoveredCluster::start().await;
    cluster.us.kill().await;
    cluster.eu.store_position("metropolis", 61_000).await;
    cluster.eu.kill().await;
    cluster.ap.kill().await;
    let began = Instant::now();
    // The others join at this address.
    let serve_eu = cluster.serve_eu.with_replication_address(cluster.serve_eu.replication_address());
    let (eu, us, ap) = tokio::join!(serve_eu.start(), cluster.serve_us.start(), cluster.serve_ap.start());
    for node in [&eu, &us, &ap] {
        node.wait_until_ready().await;
        assert_eq!(node.position("metropolis").await, Some(61_000));
    }
    assert!(began.elapsed() < SOLO_TIMEOUT, "{:?}", began.elapsed());
}

/// The first write then starts a new origin.
#[tokio::test]
#[ignore = "slow"]
async fn large_batch_is_stored_after_a_start_while_a_member_is_down() {
    let cluster = DiscoveredCluster::start().await;
    cluster.us.store_position("metropolis", 61_000).await;
    cluster.ap.kill().await;
    cluster.us.kill().await;
    let us = cluster.serve_us.start_for_players().await;
    let batch = (0..500).map(|film| anonymous_heartbeat(&format!("film {film}"), 61_000, "playing"));
    assert_eq!(us.post_heartbeat(&batch.collect()).await.status(), 200);
}

#[tokio::test]
#[ignore = "slow"]
async fn removed_node_disappears_at_all_nodes() {
    let cluster = DiscoveredCluster::start().await;
    cluster.ap.kill().await;
    let output = cluster.us.run_command(&["remove", "ap-1"]).await.expect_success();
    assert!(output.starts_with("removed ap-1.ap, confirmed by us-1.us, eu-1.eu\n"), "{output}");
    for node in [&cluster.eu, &cluster.us] {
        assert!(find_peer(node, "ap-1").await.is_none());
        let metrics = node.get_text("/metrics").await;
        assert!(!metrics.contains("ap-1"), "{metrics}");
    }
    let error = cluster.us.run_command(&["remove", "eu-1"]).await.expect_failure(1);
    assert!(error.contains("eu-1.eu.demo is up"), "{error}");

    cluster.us.kill().await;
    let us = cluster.serve_us.start().await;
    wait_until_linked(&us, 1).await;
    assert!(find_peer(&us, "ap-1").await.is_none(), "it still knows that after a restart");
}

#[tokio::test]
async fn removal_accepts_only_the_dead_one_of_three_nodes() {
    let check = async |place: usize| {
        let DiscoveredCluster { authority: _authority, eu, us, ap, .. } = DiscoveredCluster::start().await;
        let mut nodes = [("ap-1", ap), ("eu-1", eu), ("us-1", us)];
        nodes.rotate_left(place);
        let [(dead_name, dead), (own_name, asked), (alive_name, alive)] = nodes;
        dead.stop().await;
        let error = asked.run_command(&["remove", alive_name]).await.expect_failure(1);
        assert!(error.contains(" is up"), "{error}");
        let output = asked.run_command(&["remove", dead_name]).await.expect_success();
        let (_, confirmed) = output.lines().next().unwrap().split_once("confirmed by").unwrap();
        assert!(confirmed.contains(own_name) && confirmed.contains(alive_name), "{output}");
        assert!(find_peer(&alive, dead_name).await.is_none());
    };
    tokio::join!(check(0), check(1), check(2));
}

#[tokio::test]
async fn removal_is_not_confirmed_by_a_node_that_is_down() {
    let cluster = DiscoveredCluster::start().await;
    cluster.ap.stop().await;
    cluster.eu.stop().await;
    let output = cluster.us.run_command(&["remove", "ap-1", "--force"]).await.expect_success();
    assert!(output.contains("confirmed by us-1.us\n") && output.contains("reconnect: eu-1.eu"), "{output}");
}

#[tokio::test]
async fn removal_survives_a_kill_right_after_its_answer() {
    let cluster = DiscoveredCluster::start().await;
    cluster.ap.kill().await;
    cluster.us.run_command(&["remove", "ap-1"]).await.expect_success();
    cluster.us.kill().await;
    // So that only its own file can tell the node.
    cluster.eu.kill().await;
    assert!(find_peer(&*cluster.serve_us.start().await, "ap-1").await.is_none());
}

#[tokio::test]
#[ignore = "slow"]
async fn first_of_two_nodes_on_copies_of_one_directory_gets_an_error() {
    let cluster = DiscoveredCluster::start().await;
    cluster.us.kill().await;
    let data = cluster.authority.home_dir("us").join("data");
    let copy = cluster.authority.home_dir("us").join("copy");
    copy_directory(&data, &copy).await;
    let first = cluster.serve_us.start().await;
    wait_until_linked(&first, 2).await;
    let second = cluster.serve_us.clone().replace_flag("--data-dir", &copy).start().await;
    wait_until_linked(&second, 2).await;
    wait_for(async || {
        let errors = first.status_view().await.peers.into_iter().filter_map(|peer| peer.last_error);
        errors.filter(|error| error.contains("so stop one")).nth(1)
    })
    .await;
    wait_until_linked(&second, 2).await;
}

#[tokio::test]
async fn second_node_with_the_same_name_is_rejected_with_a_reason() {
    let cluster = DiscoveredCluster::start().await;
    let empty = cluster.authority.home_dir("us").join("another");
    let second = cluster.serve_us.clone().replace_flag("--data-dir", &empty).start().await;
    wait_for(async || {
        let errors = second.status_view().await.peers.into_iter().filter_map(|peer| peer.last_error);
        errors.into_iter().find(|error| error.contains("two nodes have the same name"))
    })
    .await;
    assert_eq!(established_links(&second.status_view().await), 0);
    wait_until_linked(&cluster.us, 2).await;
}

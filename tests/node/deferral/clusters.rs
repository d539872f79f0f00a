//! Deferred heartbeats among several nodes and cells.

use harness::{
    Authority, HttpClient, Node, ServeCommand, Service, session_heartbeat, title_path, wait_until,
};
use playmark_core::crdt::WallTime;
use serde_json::json;

use super::{Player, START_MS, committed_position, is_deferred};

#[tokio::test]
async fn deferred_heartbeats_survive_a_kill_of_all_nodes() {
    let authority = Authority::create().await;
    let [(serve_eu, eu), (serve_us, us)] = start_pair(&authority).await;
    let mut player = Player::start(&eu, "film").await;
    us.wait_until_position("film", START_MS).await;
    // A session needs no stickiness.
    player.defer(&eu).await;
    let position_ms = player.defer(&us).await;
    assert_eq!(committed_position(&us, "film").await, Some(START_MS));
    let address = serve_eu.replication_address();
    eu.kill().await;
    us.kill().await;

    let eu = serve_eu.with_replication_address(address).start().await;
    let _us = serve_us.start().await;
    eu.wait_until_ready().await;
    eu.wait_until_position("film", position_ms).await;
}

#[tokio::test]
async fn heartbeat_that_is_timestamped_after_an_erasure_at_another_node_does_not_return() {
    let authority = Authority::create().await;
    let [(_, eu), (serve_us, us)] = start_pair(&authority).await;
    // A report from a clock that was an hour ahead moves the timeline of the session, so that the tombstone has
    // only a limited lead over the stored position.
    let opened = WallTime::from_ms(eu.status_view().await.now_ms);
    let mut claims = harness::claims("film", opened.minus_ms(20_000));
    claims = claims.anchored_after(opened.plus_ms(3_600_000));
    let signer = harness::TokenSigner::from_file(&authority.certs_dir().join("cluster.secret"));
    let session = json!({ "token": signer.sign(&claims) });
    let report = |seconds: u32| {
        let mut heartbeat =
            session_heartbeat(&session, seconds * 1_000, START_MS + u64::from(seconds) * 1_000, "playing");
        heartbeat["sent_elapsed_ms"] = json!(0);
        heartbeat
    };
    us.store_heartbeat(&report(0)).await;
    eu.wait_until_position("film", START_MS).await;
    assert!(is_deferred(&us.post_heartbeat(&report(2)).await));
    us.kill().await;
    assert!(eu.delete(&title_path("titles", "ada", "film")).await.status().is_success());

    let us = serve_us.start().await;
    us.wait_until_ready().await;
    us.expect_no_position("film").await;
}

#[tokio::test]
async fn change_of_cells_copies_the_deferred_heartbeats_of_every_member() {
    let mut service = Service::start_with_config("demo=0-4095", "playback.deferral_window_s = 10").await;
    service.add_node("demo", service.cell("demo").commands[0].replication_address()).await;
    service.add_cells("a=0-2047 b=2048-4095").await;
    let nodes = [0, 1].map(|index| HttpClient::clone(&service.cell("demo").nodes[index]));
    let mut players = [Player::start(&nodes[0], "first").await, Player::start(&nodes[1], "second").await];
    // They report until the old cell passes their heartbeats on, so its tables have entries at the switch.
    let play = async |node: &HttpClient, player: &mut Player| {
        let mut deferred_ms = None;
        wait_until(async || {
            player.seq += 1;
            player.position_ms += 1;
            let response = node.post_heartbeat(&player.heartbeat("playing")).await;
            let is_here = response.headers()["playmark-cell"] == "demo";
            if is_deferred(&response) && is_here {
                deferred_ms = Some(player.position_ms);
            }
            !is_here
        })
        .await;
        assert!(deferred_ms.is_some());
    };
    // Only the old cell gets the last heartbeats of these.
    let mut silent = [Player::start(&nodes[0], "third").await, Player::start(&nodes[1], "fourth").await];
    for (node, player) in nodes.iter().zip(&mut silent) {
        player.defer(node).await;
    }
    let [first, second] = &mut players;
    let reshard = service.cell("a").run_command(&["reshard", "--from", "demo"]);
    let (output, (), ()) = tokio::join!(reshard, play(&nodes[0], first), play(&nodes[1], second));
    output.expect_success();
    assert_eq!(nodes[0].status_view().await.deferral_window_ms, 0);

    service.remove_cell("demo").await;
    for (content, player) in ["first", "second", "third", "fourth"].iter().zip(players.iter().chain(&silent))
    {
        assert_eq!(service.cell("a").position(content).await, Some(player.position_ms), "{content}");
    }
}

async fn start_pair(authority: &Authority) -> [(ServeCommand, Node); 2] {
    let serve_eu = authority.prepare_node("eu", &[]).await.with_deferral_window_s(10);
    let eu = serve_eu.start().await;
    let peers = [("eu", serve_eu.replication_address())];
    let serve_us = authority.prepare_node("us", &peers).await.with_deferral_window_s(10);
    let us = serve_us.start().await;
    us.wait_until_ready().await;
    [(serve_eu, eu), (serve_us, us)]
}

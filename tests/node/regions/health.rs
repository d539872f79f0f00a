//! Any node shows the health of all members.

use harness::{Authority, HttpClient, Node, wait_for, wait_until};
use playmark_http::admin::HealthView;
use serde_json::Value;

/// Waits until a node shows this health of the member `eu-1`.
async fn wait_for_eu(node: &Node, is_expected: impl Fn(&HealthView) -> bool) {
    wait_until(async || {
        let members = node.status_view().await.members;
        members.iter().any(|member| member.name == "eu-1" && is_expected(&member.health))
    })
    .await;
}

#[tokio::test]
async fn messages_tell_nodes_with_the_same_name_apart() {
    let authority = Authority::create().await;
    let serve = authority.prepare_member("n1", "eu", "demo").await;
    let peers = r#"[{name="n1",region="us",address="127.0.0.1:1"}]"#;
    let node = serve.with_setting("replication.peers", peers).start().await;
    let [text, _] = node.run_command(&["status"]).await.expect_code(1);
    assert!(text.contains("\nn1.us is unreachable from n1.eu: "), "{text}");
    let overview = node.get_json("/v1/admin/overview").await;
    assert_eq!(
        (&overview["nodes"][0]["name"], &overview["links"][0]["to"]),
        (&"n1.eu".into(), &"n1.us".into())
    );
}

#[tokio::test]
async fn status_finds_the_odd_one_of_three_nodes_in_each_row() {
    let authority = Authority::create().await;
    let serve_ap = authority.prepare_node("ap", &[]).await;
    let ap = serve_ap.start().await;
    let mut peers = vec![("ap", serve_ap.replication_address())];
    let serve_us = authority.prepare_node("us", &peers).await;
    let us = serve_us.start().await;
    peers.push(("us", serve_us.replication_address()));
    let serve_eu = authority.prepare_node("eu", &peers).await;
    let eu = serve_eu.with_lines("testing.clock_offset_ms = 600000").start().await;

    // A node lists itself, and then its peers by name.
    for (row, node) in [&eu, &ap, &us].into_iter().enumerate() {
        let output = wait_for(async || {
            let output = node.run_command(&["status"]).await;
            let verdict = output.output().lines().next()?;
            (verdict.starts_with("Critical: eu-1 ") && verdict.contains("clock")).then_some(output)
        });
        output.await.expect_code(1);
        assert_eq!(node.status_view().await.members[row].name, "eu-1");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn status_and_overview_of_one_node_show_the_troubles_of_another() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    let serve_eu = serve_eu.with_replication_address(serve_eu.replication_address());
    let us = authority
        .prepare_node("us", &[("eu", serve_eu.replication_address())])
        .await
        .start_for_players()
        .await;
    wait_for_eu(&us, |health| health.is_ready == Some(true) && health.alarms.is_empty()).await;
    let text = us.run_command(&["status"]).await.expect_success();
    assert!(text.starts_with("All is well: 2 nodes in 2 regions\n"), "{text}");
    let row = text.lines().find(|line| line.starts_with("eu-1 ")).unwrap();
    assert!(row.contains(" yes ") && row.contains("B ") && row.ends_with(" d left"), "{text}");

    eu.kill().await;
    wait_for_eu(&us, |health| health.is_ready.is_none()).await;
    let [text, _] = us.run_command(&["status"]).await.expect_code(1);
    assert!(text.starts_with("Critical: us-1 cannot reach any other node"), "{text}");
    assert!(text.contains("\neu-1 is unreachable from us-1: "), "{text}");

    let _eu = serve_eu.with_lines("disk_reserve_mb = 1000000").start().await;
    wait_for_eu(&us, |health| {
        health.alarms.first().is_some_and(|alarm| alarm.text.contains("its disk is full"))
    })
    .await;
    let [text, _] = us.run_command(&["status"]).await.expect_code(1);
    assert!(text.starts_with("Critical: eu-1 is rejecting writes because its disk is full"), "{text}");
    assert!(text.contains("Grow its disk"), "{text}");
    let overview = us.get_json("/v1/admin/overview").await;
    assert_eq!(overview["nodes"][1]["health"]["is_ready"], Value::Bool(false), "{overview}");

    let players = HttpClient::new(us.address);
    for path in ["/v1/admin/status", "/v1/admin/overview"] {
        assert_eq!(players.get(path).await.status(), 404, "{path}");
    }
    assert_eq!(
        players.get_text("/readyz").await,
        "ready\n",
        "the trouble of a peer is no reason to step aside"
    );
}

#[tokio::test]
async fn certificate_for_peers_is_a_warning_and_then_critical() {
    const DAY_MS: u64 = 86_400_000;
    let authority = Authority::create().await;
    let serve = authority.prepare_node("eu", &[]).await;
    for (days, verdict, code) in [
        (350, "Warning: eu-1 has a certificate for peers expiring within ", 0),
        (366, "Critical: eu-1 has an expired certificate for peers", 1),
    ] {
        let node =
            serve.clone().with_lines(&format!("testing.clock_offset_ms = {}", days * DAY_MS)).start().await;
        let [text, _] = node.run_command(&["status"]).await.expect_code(code);
        assert!(text.starts_with(verdict), "{text}");
        node.stop().await;
    }
}

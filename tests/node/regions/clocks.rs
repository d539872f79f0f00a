//! Nodes with wrong clocks.

use std::fs;

use harness::{
    Authority, Issuer, Node, ServeCommand, ThreeRegions, ada_claims, anonymous_heartbeat, expect_problem,
    wait_for, wait_until,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const HOUR_MS: i64 = 3_600_000;

/// Shorter than the validity of the nodes' certificates.
const MONTHS_MS: i64 = 200 * 24 * HOUR_MS;

/// A configuration with this offset of the node's clock.
fn clock_offset(ms: i64) -> String {
    format!("[testing]\nclock_offset_ms = {ms}\n")
}

/// Waits until the node's clock offset is as expected.
async fn wait_until_offset(node: &Node, is_expected: impl Fn(Option<i64>) -> bool) {
    wait_until(async || is_expected(node.status_view().await.clock_offset_ms)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn node_an_hour_ahead_of_two_others_rejects_writes_until_it_is_fixed() {
    let cluster = ThreeRegions::start().await;
    cluster.eu.store_position("film", 61_000).await;
    cluster.wait_until_converged().await;
    let ThreeRegions { authority: _authority, eu, us, ap, serve_ap, .. } = cluster;
    ap.stop().await;
    let file = serve_ap.store().with_file_name("wrong.toml");
    fs::write(&file, clock_offset(HOUR_MS)).unwrap();
    let serve_ap = serve_ap.with_flag("--config", &file);

    let ap = serve_ap.start().await;
    wait_until_offset(&ap, |offset_ms| {
        offset_ms.is_some_and(|offset_ms| (offset_ms - HOUR_MS).abs() < 2_000)
    })
    .await;
    let rejected = ap.post_heartbeat(&anonymous_heartbeat("film", 90_000, "playing")).await;
    expect_problem(rejected, 503, "unavailable", "write to another node").await;
    assert_eq!(ap.position("film").await, Some(61_000), "it still accepts reads");
    expect_problem(ap.get("/readyz").await, 503, "unavailable", "load balancers use another node").await;
    // It verifies no bearer tokens, so its reads do not depend on its clock.
    wait_until(async || ap.get("/readyz/reads?fresh=true").await.status().is_success()).await;
    for correct_node in [&eu, &us] {
        assert_eq!(correct_node.status_view().await.clock_offset_ms, None);
        correct_node.store_position("another", 5_000).await;
    }
    let dot = us.store_position("film", 95_000).await;
    assert!(!dot.is_empty());
    ap.wait_until_position("film", 95_000).await;

    ap.stop().await;
    fs::write(&file, clock_offset(0)).unwrap();
    let ap = serve_ap.start().await;
    ap.wait_until_ready().await;
    ap.store_position("film", 99_000).await;
    wait_until_offset(&ap, |offset_ms| offset_ms.is_none()).await;
    eu.wait_until_position("film", 99_000).await;
}

#[tokio::test]
async fn node_whose_clock_makes_valid_tokens_expire_leaves_reads_to_others() {
    let ThreeRegions { authority: _authority, eu: _eu, us: _us, ap, serve_ap, .. } =
        ThreeRegions::start().await;
    ap.stop().await;
    let issuer = Issuer::new();
    let secret = issuer.secret_file(serve_ap.home());
    let serve_ap = serve_ap.with_lines(&clock_offset(2 * HOUR_MS)).with_setting("auth.audience", "playmark");
    let ap = serve_ap.with_setting("auth.jwt_secret_file", secret).start().await;
    wait_until(async || {
        let reason = ap.get("/readyz").await.text().await.unwrap();
        reason.contains("because its clock is off")
    })
    .await;

    let ada = ap.with_bearer(&issuer.sign("HS256", "", &ada_claims()));
    expect_problem(ada.get_resume_point("film").await, 401, "unauthenticated", "it lasts an hour").await;
    let fresh = ap.get("/readyz/reads?fresh=true").await;
    let problem = expect_problem(fresh, 503, "unavailable", "other nodes get the reads").await;
    assert!(problem["detail"].to_string().contains("clock"), "{problem}");
    assert_eq!(ap.get("/readyz/reads").await.status(), 200, "reads remain if all clocks are apart");
}

#[tokio::test]
async fn two_nodes_with_clocks_months_apart_keep_all_acked_writes() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    let serve_us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await;
    let file = serve_us.store().with_file_name("wrong.toml");
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(&file, clock_offset(MONTHS_MS)).unwrap();
    let serve_us = serve_us.with_flag("--config", &file);
    let us = serve_us.start().await;
    us.wait_until_ready().await;
    us.store_position("film", 61_000).await;
    eu.store_position("series", 62_000).await;
    for node in [&eu, &us] {
        node.wait_until_position("film", 61_000).await;
        node.wait_until_position("series", 62_000).await;
        wait_for(async || node.status_view().await.clock_unconfirmed_ms).await;
        assert!(node.get_text("/readyz").await.contains("the clock may be off by"));
    }

    us.stop().await;
    fs::write(&file, clock_offset(0)).unwrap();
    let us = serve_us.start().await;
    us.wait_until_ready().await;
    us.store_position("film", 99_000).await;
    for node in [&eu, &us] {
        node.wait_until_position("film", 99_000).await;
        wait_until(async || node.status_view().await.clock_unconfirmed_ms.is_none()).await;
    }
}

#[tokio::test]
async fn single_node_warns_if_its_clock_is_behind_its_data() {
    let home = TempDir::new().unwrap();
    let file = home.path().join("clock.toml");
    let serve = ServeCommand::new(home.path()).with_flag("--config", &file);
    for (offset_ms, warns) in [(0, false), (0, false), (-30_000, true)] {
        fs::write(&file, clock_offset(offset_ms)).unwrap();
        let node = serve.start().await;
        node.store_position("film", 61_000).await;
        // The status comes from the turn that also checks the clock.
        node.status().await;
        assert_eq!(node.status_view().await.clock_unconfirmed_ms.is_some(), warns, "{offset_ms}");
        node.signal("TERM").await;
        let (_, log) = node.wait_for_exit().await;
        assert_eq!(log.iter().any(|line| line.contains("the system clock is behind")), warns, "{offset_ms}");
    }
}

#[tokio::test]
async fn erasure_by_a_clock_that_was_ahead_deletes_earlier_offline_sessions_but_not_later_ones() {
    let home = TempDir::new().unwrap();
    let node = ServeCommand::with_config(home.path(), &clock_offset(72 * HOUR_MS)).start().await;
    for path in ["/v1/profiles/ada", "/v1/profiles/ada/titles/film", "/v1/profiles/ada/series/films"] {
        assert_eq!(node.delete(path).await.status(), 202, "{path}");
    }
    node.stop().await;
    let node = Node::start_in(home.path()).await;
    assert_eq!(upload_offline_session(&node, HOUR_MS, 500_000).await["problem"]["status"], 410);
    assert_eq!(node.position("film").await, None);
    let result = upload_offline_session(&node, 0, 700_000).await;
    assert_eq!(node.position("film").await, Some(700_000), "{result}");
}

/// Uploads a session that began without a token. Returns the result of its heartbeat.
async fn upload_offline_session(node: &Node, started_ago_ms: i64, position_ms: u64) -> Value {
    let sync = async |body: Value| node.post_json("/v1/sync", &body).await.json::<Value>().await.unwrap();
    let session = json!({
        "content": "film", "session": position_ms.to_string(), "elapsed_ms": 0, "started_ago_ms": started_ago_ms,
    });
    let derived = sync(json!({ "profile": "ada", "sessions": [session] })).await;
    let token = &derived["sessions"][0]["token"];
    let heartbeat = json!({ "token": token, "seq": 1, "elapsed_ms": 0, "position_ms": position_ms });
    sync(json!({ "profile": "ada", "heartbeats": [heartbeat] })).await["heartbeats"][0].take()
}

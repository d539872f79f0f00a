//! Nodes that were offline for months. No write is lost, and no deleted title returns.

use std::fs;

use harness::{Authority, ServeCommand, title_path, wait_for, wait_until};
use reqwest::StatusCode;

const DAY_MS: u64 = 86_400_000;

/// The same node, with its clock moved forward by days.
fn with_clock_ahead(serve: &ServeCommand, days: u64) -> ServeCommand {
    let file = serve.store().with_file_name(format!("day-{days}.toml"));
    fs::write(&file, format!("[testing]\nclock_offset_ms = {}\n", days * DAY_MS)).unwrap();
    serve.clone().with_flag("--config", &file)
}

#[tokio::test]
#[ignore = "slow"]
async fn node_offline_for_months_loses_no_writes_and_restores_no_deleted_title() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    let eu_address = serve_eu.replication_address();
    let serve_us = authority.prepare_node("us", &[("eu", eu_address)]).await;
    let us = serve_us.start().await;
    let serve_ap = authority.prepare_node("ap", &[("eu", eu_address)]).await;
    let ap = serve_ap.start().await;
    for node in [&us, &ap] {
        node.wait_until_ready().await;
    }
    eu.store_position("deleted", 61_000).await;
    wait_for(async || ap.position("deleted").await).await;
    ap.stop().await;
    let response =
        eu.delete(&format!("{}?durability=replicated", title_path("titles", "ada", "deleted"))).await;
    assert_eq!(
        (response.status(), &response.headers()["playmark-durability"]),
        (StatusCode::ACCEPTED, &"replicated".parse().unwrap())
    );
    us.stop().await;
    eu.stop().await;

    // It reaches no peer, and serves its own data.
    let ap = with_clock_ahead(&serve_ap, 50).start().await;
    ap.wait_until_ready().await;
    assert_eq!(ap.position("deleted").await, Some(61_000));
    ap.store_position("alone", 62_000).await;
    ap.stop().await;

    let eu = with_clock_ahead(&serve_eu.with_replication_address(eu_address), 300).start().await;
    let us = with_clock_ahead(&serve_us, 300).start().await;
    let ap = with_clock_ahead(&serve_ap, 300).start().await;
    for node in [&eu, &us, &ap] {
        node.wait_until_position("alone", 62_000).await;
        wait_until(async || node.position("deleted").await.is_none()).await;
        assert_eq!(node.status_view().await.incarnations_total, 1, "its store never had to be reset");
    }
}

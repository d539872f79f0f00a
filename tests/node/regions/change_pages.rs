//! Pages of the change feed, if several nodes write a title.

use harness::{Authority, session_heartbeat, wait_until};
use serde_json::Value;

#[tokio::test]
async fn title_is_reported_although_an_earlier_page_has_passed_all_its_dots() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    let us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await.start().await;
    us.wait_until_ready().await;
    let session = eu.open_session("metropolis").await;
    eu.store_heartbeat(&session_heartbeat(&session, 1, 30_000, "paused")).await;
    eu.store_position("faust", 99_000).await;
    // The title's entry moves past that of Faust, and then the other node overwrites the position.
    eu.store_heartbeat(&session_heartbeat(&session, 2, 200_000, "paused")).await;
    // Without the title's other registers, that node would write all of them again.
    wait_until(async || us.position("metropolis").await == Some(200_000)).await;
    us.store_heartbeat(&session_heartbeat(&session, 3, 300_000, "paused")).await;
    wait_until(async || eu.position("metropolis").await == Some(300_000)).await;
    // The origin with the latest write is read last.
    eu.store_position("nosferatu", 99_000).await;

    let first: Value = eu.get_text("/v1/changes?limit=1").await.parse().unwrap();
    let cursor = first["cursor"].as_str().unwrap();
    let rest = eu.get_text(&format!("/v1/changes?cursor={cursor}")).await;
    let pages = format!("{first}\n{rest}");
    assert!(pages.contains(r#""position_ms":300000"#), "{pages}");
}

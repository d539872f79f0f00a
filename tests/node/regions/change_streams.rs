//! Event streams and change feeds that continue in another region after a failure.

use harness::{EventStream, ThreeRegions, resume_point_after, session_heartbeat};

#[tokio::test]
async fn event_stream_continues_in_another_region_after_a_failure() {
    let cluster = ThreeRegions::start().await;
    let mut stream = EventStream::open(&cluster.us, "").await;
    let session = cluster.eu.open_session("metropolis").await;
    cluster.eu.store_heartbeat(&session_heartbeat(&session, 1, 61_000, "playing")).await;
    assert_eq!(stream.expect_event("metropolis").await.position_ms(), 61_000);
    let dot = cluster.ap.store_position("nosferatu", 5_000).await;
    stream.expect_event("nosferatu").await;
    resume_point_after(&cluster.eu, "nosferatu", &dot).await;

    let ThreeRegions { eu, us, ap, .. } = cluster;
    let cursor = stream.cursor.clone();
    us.kill().await;
    drop(stream);
    // A retry of a heartbeat that the new node already has is no event.
    ap.store_heartbeat(&session_heartbeat(&session, 1, 61_000, "playing")).await;
    eu.store_position("faust", 6_000).await;
    let mut stream = EventStream::open_after(&ap, &cursor).await;
    stream.expect_event("faust").await;
    eu.store_heartbeat(&session_heartbeat(&session, 2, 70_000, "playing")).await;
    assert_eq!(stream.expect_event("metropolis").await.position_ms(), 70_000);
}

#[tokio::test]
async fn cursor_of_a_lost_region_misses_no_events_of_other_regions() {
    let cluster = ThreeRegions::start().await;
    let shared = cluster.us.store_position("metropolis", 5_000).await;
    for node in [&cluster.eu, &cluster.ap] {
        resume_point_after(node, "metropolis", &shared).await;
    }
    let mut stream = EventStream::open(&cluster.us, "").await;
    cluster.us.store_position("metropolis", 50_000).await;
    stream.expect_event("metropolis").await;
    let cursor = stream.cursor.clone();
    let ThreeRegions { eu, us, ap, .. } = cluster;
    us.kill().await;
    eu.store_position("nosferatu", 6_000).await;
    // The last write may be lost with the killed node. Writes of the others must arrive.
    let mut stream = EventStream::open_after(&ap, &cursor).await;
    loop {
        let event = stream.next().await.unwrap();
        if event.content() == "nosferatu" {
            break;
        }
        assert!(event.kind == "stale" || event.content() == "metropolis", "{}", event.data);
    }
}

#[tokio::test]
async fn change_feed_continues_at_any_node() {
    let cluster = ThreeRegions::start().await;
    let mut cursor = String::new();
    for (number, (region, node)) in cluster.nodes().into_iter().enumerate() {
        let dot = node.store_position(region, 5_000).await;
        for (_, reader) in cluster.nodes() {
            resume_point_after(reader, region, &dot).await;
        }
        // Read each page in another region.
        let (_, reader) = cluster.nodes()[(number + 1) % 3];
        let response = reader.get(&format!("/v1/changes?cursor={cursor}")).await;
        cursor = response.headers()["playmark-cursor"].to_str().unwrap().to_owned();
        let text = response.text().await.unwrap();
        let titles: Vec<_> = text.lines().map(|line| line.contains(&format!("\"{region}\""))).collect();
        assert_eq!(titles, [true], "{region}: {text}");
    }
}

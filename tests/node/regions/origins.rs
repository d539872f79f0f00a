//! Version vectors that are larger than a frame, after thousands of origins.

use std::path::Path;

use harness::{Authority, wait_until};
use playmark_core::{
    crdt::{Origin, Version, WallTime, encode},
    replica::wire::FRAME_BYTES_MAX,
    store::{Batch, CommitMode, Store},
};
use playmark_rocks::{RocksOptions, RocksStore};

/// More origins than fit into a frame.
const ORIGINS: u64 = 3_000;

/// Adds many origins, whose writes are all superseded, to a stopped node.
fn add_origins(store: &Path) {
    let mut store = RocksStore::open(store, RocksOptions::default()).unwrap();
    let first = Version::new(WallTime::from_ms(1_700_000_000_000), 0).as_u64();
    let mut batch = Batch::default();
    for number in 1..=ORIGINS {
        let origin = Origin::from_random(u128::from(number) << 64 | 1);
        batch.vector.advance(origin, Version::from_u64(first + number));
    }
    assert!(encode(1, &batch.vector).len() > FRAME_BYTES_MAX);
    store.commit(&batch, CommitMode::Synced).unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn node_with_thousands_of_origins_sends_and_receives_writes() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    let serve_us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await;
    let us = serve_us.start().await;
    us.wait_until_ready().await;
    us.stop().await;
    add_origins(&serve_us.store());
    let us = serve_us.start().await;
    us.wait_until_ready().await;
    wait_until(async || eu.status_view().await.vector.len() as u64 >= ORIGINS).await;
    eu.store_position("metropolis", 61_000).await;
    us.store_position("nosferatu", 62_000).await;
    us.wait_until_position("metropolis", 61_000).await;
    eu.wait_until_position("nosferatu", 62_000).await;
}

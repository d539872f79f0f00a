//! Rows that a disk has lost are repaired from peers and reported.

use std::path::Path;

use harness::{ThreeRegions, wait_until};
use playmark_core::{
    crdt::TitleId,
    store::{Batch, CommitMode, Read, Store},
};
use playmark_rocks::{RocksOptions, RocksStore};

/// Deletes a title's rows, but not its index entries, from the store of a stopped node.
pub(super) fn delete_rows(store: &Path, content: &str) {
    let mut store = RocksStore::open(store, RocksOptions::default()).unwrap();
    let title = TitleId::parse("ada", content).unwrap();
    let rows = store.title(&title).unwrap();
    assert!(!rows.is_empty(), "it was there");
    let mut batch = Batch::default();
    for (slot, _) in rows {
        batch.registers.insert(title.key(slot), None);
    }
    store.commit(&batch, CommitMode::Synced).unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn lost_rows_are_detected_by_anti_entropy_and_restored() {
    let cluster = ThreeRegions::start().await;
    cluster.eu.store_films(20).await;
    cluster.wait_until_converged().await;
    let ThreeRegions { authority: _authority, eu, us, ap, serve_ap, .. } = cluster;
    ap.stop().await;
    delete_rows(&serve_ap.store(), "film 7");

    let ap = serve_ap.start().await;
    ap.wait_until_ready().await;
    ap.wait_until_position("film 7", 61_007).await;
    wait_until(async || {
        let mut mismatches = 0;
        for node in [&eu, &us, &ap] {
            mismatches += node.status_view().await.anti_entropy_mismatches_total;
        }
        mismatches > 0
    })
    .await;
}

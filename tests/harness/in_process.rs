//! Nodes in the test's process, to test what the HTTP API does not show.

use playmark::{
    node::{self, Clock, GcOptions},
    rocks::RocksOptions,
    store::TITLE_CACHE_BYTES,
    transport::NodeName,
};
use tempfile::TempDir;

/// Starts a single node with its data in this directory.
pub(crate) fn start_in_process(home: &TempDir) -> node::Node {
    node::Node::start(single_node_options(home), Clock::start()).expect("it starts")
}

/// Options of a single node.
pub(crate) fn single_node_options(home: &TempDir) -> node::Options {
    let store = home.path().join("store");
    node::Options {
        name: NodeName::new("node", "local".parse().expect("a region"), "local").expect("a name"),
        cluster_renamed_from: None,
        members: store.with_extension("members"),
        store,
        erasures: None,
        reserve_bytes: 0,
        title_cache_bytes: TITLE_CACHE_BYTES,
        rocks: RocksOptions::default(),
        replication: None,
        gc: GcOptions::default(),
    }
}

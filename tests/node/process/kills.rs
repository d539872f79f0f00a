//! Nodes that are killed while many clients send heartbeats.

use harness::{LoadGenerator, Node, ServeCommand, with_timeout};
use rand::{Rng, SeedableRng, rngs::SmallRng};
use tempfile::TempDir;
use tokio::process::Child;

/// Number of times that the node is killed.
const ROUNDS: u32 = 8;
const VIEWERS: usize = 12;
/// Maximum number of acknowledgements before a kill.
const ACKNOWLEDGED_MAX: u64 = 400;

#[tokio::test]
async fn no_acked_write_is_lost_if_a_node_is_killed_under_load() {
    let seed = SmallRng::from_os_rng().random();
    println!("seed {seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let (home, mut node) = Node::start_in_temp_dir().await;
    let mut load = LoadGenerator::create(&node, VIEWERS).await;
    for round in 0..ROUNDS {
        let running_load = load.start(&node);
        let acks = rng.random_range(1..=ACKNOWLEDGED_MAX);
        running_load.wait_for_acks(acks).await;
        node.kill().await;
        load = running_load.wait_until_stopped().await;
        println!("round {round}: killed after {acks} acknowledgements");
        node = Node::start_in(home.path()).await;
        load.assert_nothing_lost(&node).await;
    }
}

#[tokio::test]
async fn node_killed_during_its_first_start_starts_the_next_time() {
    for file in ["", "cluster.secret", "store", "store/FORMAT", "store/CURRENT", "http.addr"] {
        let home = TempDir::new().expect("a directory can be made");
        let serve = ServeCommand::new(home.path());
        let mut first: Child = serve.spawn();
        let file = home.path().join("data").join(file);
        while !file.exists() {
            assert!(
                first.try_wait().expect("it is our child").is_none(),
                "it ended before {file:?} was there"
            );
            tokio::task::yield_now().await;
        }
        with_timeout(first.kill()).await.expect("it is our child");
        let node = serve.start().await;
        node.assert_no_writes("a killed start").await;
    }
}

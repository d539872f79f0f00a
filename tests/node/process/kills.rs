//! Nodes that are killed while many clients send heartbeats, or whose power fails.
//!
//! `PLAYMARK_KILLS` and `PLAYMARK_CUTS` ask for more rounds.

use std::env;
#[cfg(target_os = "linux")]
use std::time::Duration;

use harness::{LoadGenerator, ServeCommand, with_timeout};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tempfile::TempDir;
use tokio::process::Child;

#[cfg(target_os = "linux")]
use crate::store::disk::Disk;

/// Number of times that the node is killed.
const ROUNDS: u32 = 8;
const VIEWERS: usize = 12;
/// Maximum number of acknowledgements before a kill.
const ACKNOWLEDGED_MAX: u64 = 400;
/// Maximum number of operations on files before a power cut. A start takes about a third of them.
const OPERATIONS_MAX: u64 = 600;

#[tokio::test]
async fn no_acked_write_is_lost_if_a_node_is_killed_under_load() {
    kill_under_load(0).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn no_deferred_heartbeat_is_lost_if_a_node_is_killed_under_load() {
    kill_under_load(10).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn node_that_defers_heartbeats_keeps_its_pauses_through_a_power_cut() {
    cut_power_under_load(10, Duration::ZERO).await;
}

/// Most pauses are committed while a sync is running, and must wait for the next one.
#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn pause_committed_during_a_slow_sync_survives_a_power_cut() {
    cut_power_under_load(0, Duration::from_millis(50)).await;
}

#[cfg(target_os = "linux")]
async fn cut_power_under_load(window_s: u64, sync_delay: Duration) {
    let mut rng = rand::make_rng::<SmallRng>();
    let home = TempDir::new().unwrap();
    let serve = ServeCommand::new(home.path()).with_deferral_window_s(window_s);
    let node = serve.start().await;
    let mut load = LoadGenerator::create(&node, VIEWERS).await;
    node.stop().await;
    for _ in 0..count_rounds("PLAYMARK_CUTS") {
        let disk = Disk::new();
        let wrapper = disk.wrapper(&[
            // The path of the log begins with it too.
            format!("PLAYMARK_IT_STORE={}", serve.store().display()),
            format!("CUT_AFTER={}", rng.random_range(0..OPERATIONS_MAX)),
            format!("CUT_SEED={}", rng.random::<u16>()),
            format!("CUT_SYNC_US={}", sync_delay.as_micros()),
        ]);
        let wrapper: Vec<_> = wrapper.iter().map(String::as_str).collect();
        if let Ok(node) = serve.clone().run_under(&wrapper).try_start().await {
            load = load.start(&node).wait_until_stopped().await;
            node.wait_for_exit().await;
        }
        let node = serve.start().await;
        load.assert_no_pause_lost(&node).await;
        node.stop().await;
    }
    assert!(load.acknowledged() > 0);
}

#[expect(clippy::disallowed_methods, reason = "the environment asks for a longer run")]
fn count_rounds(variable: &str) -> u32 {
    env::var(variable).map_or(ROUNDS, |rounds| rounds.parse().unwrap())
}

async fn kill_under_load(window_s: u64) {
    let seed = rand::random();
    println!("seed {seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let home = TempDir::new().unwrap();
    let serve = ServeCommand::new(home.path()).with_deferral_window_s(window_s);
    let mut node = serve.start().await;
    let mut load = LoadGenerator::create(&node, VIEWERS).await;
    for round in 0..count_rounds("PLAYMARK_KILLS") {
        let running_load = load.start(&node);
        let acks = rng.random_range(1..=ACKNOWLEDGED_MAX);
        running_load.wait_for_acks(acks).await;
        node.kill().await;
        load = running_load.wait_until_stopped().await;
        println!("round {round}: killed after {acks} acknowledgements");
        node = serve.start().await;
        load.assert_nothing_lost(&node).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn node_killed_during_its_first_start_starts_the_next_time() {
    for file in ["", "cluster.secret", "store", "store/FORMAT", "store/CURRENT", "http.addr"] {
        let home = TempDir::new().unwrap();
        let serve = ServeCommand::new(home.path());
        let mut first: Child = serve.spawn();
        let file = home.path().join("data").join(file);
        while !file.exists() {
            assert!(first.try_wait().unwrap().is_none(), "it ended before {file:?} was there");
            tokio::task::yield_now().await;
        }
        with_timeout(first.kill()).await.unwrap();
        let node = serve.start().await;
        node.assert_no_writes("a killed start").await;
    }
}

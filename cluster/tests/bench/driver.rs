//! Measures for how long a heartbeat holds the driver, which limits the writes of a cluster.
//!
//! `cargo bench -p cluster --bench driver [-- RATE…]`, with `PLAYMARK_BIN` naming a release build. A single
//! node, and the first of three nodes, receive RATE heartbeats per second from 100,000 viewers. The figures
//! are `playmark_driver_busy_seconds_total` per heartbeat, as medians of alternating rounds. The difference
//! between the two first nodes is the time to feed two peers.
//!
//! A request has 12 heartbeats, so that one machine can send that many. The metric includes the time for which
//! a turn waits for a core.
#![expect(clippy::disallowed_methods, reason = "a benchmark measures time")]

use std::{
    fmt::Write,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cluster::{local::LocalCluster, topology::Topology};
use tokio::{task::JoinSet, time::interval};

/// Default rates, in heartbeats per second.
const RATES: [u32; 1] = [25_000];
const VIEWERS: u32 = 100_000;
const HEARTBEATS_PER_REQUEST: u32 = 12;

/// Maximum number of requests without a response. Further ones wait.
const IN_FLIGHT_MAX: usize = 64;

/// As long as the interval of the store's background work.
const ROUND: Duration = Duration::from_secs(15);
const ROUNDS: usize = 3;

const ONE_NODE: &str = "cluster = 'bench'\nregions = [{ name = 'eu' }]";
const THREE_NODES: &str = "cluster = 'bench'\nregions = [{ name = 'eu', nodes = 3 }]";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<u32> = std::env::args().filter_map(|word| word.parse().ok()).collect();
    let single = LocalCluster::start_temporary(Topology::parse(ONE_NODE)?).await?;
    let three = LocalCluster::start_temporary(Topology::parse(THREE_NODES)?).await?;
    println!(
        "| heartbeats/s | at its own node | at a peer | to feed a peer | capacity of three nodes |\n|---|---|---|---|---|"
    );
    let measured = measure(&single, &three, if arguments.is_empty() { &RATES } else { &arguments }).await;
    single.shut_down().await;
    three.shut_down().await;
    measured
}

async fn measure(single: &LocalCluster, three: &LocalCluster, rates: &[u32]) -> Result<()> {
    let mut sent = [0, 0];
    for &rate in rates {
        let (mut own, mut peer, mut feed) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            // After a pause, all sessions look as if they had ended, and move to the tables.
            round(single, rate, &mut sent[0]).await?;
            let alone = round(single, rate, &mut sent[0]).await?;
            round(three, rate, &mut sent[1]).await?;
            let with_peers = round(three, rate, &mut sent[1]).await?;
            own.push(alone[0]);
            peer.push(f64::midpoint(with_peers[1], with_peers[2]));
            feed.push((with_peers[0] - alone[0]) / 2.0);
        }
        let [own, peer, feed] = [own, peer, feed].map(median);
        // Each node receives a third of the heartbeats from players, and the rest from its peers.
        let capacity = 3e6 / (own + 2.0 * feed + 2.0 * peer);
        println!("| {rate} | {own:.1} µs | {peer:.1} µs | {feed:.1} µs | {capacity:.0}/s |");
    }
    Ok(())
}

/// Sends heartbeats to the first node. Returns the time of each node's driver per heartbeat, in µs.
async fn round(cluster: &LocalCluster, rate: u32, sent: &mut u32) -> Result<Vec<f64>> {
    let (before, first) = (busy_seconds(cluster).await?, *sent);
    let node = cluster.node_url(&cluster.running()[0]);
    let (mut sending, mut ticks) = (JoinSet::new(), interval(Duration::from_millis(1)));
    let started_at = Instant::now();
    while started_at.elapsed() < ROUND {
        ticks.tick().await;
        let due = f64::from(rate) * started_at.elapsed().as_secs_f64();
        while f64::from(*sent - first) < due && sending.len() < IN_FLIGHT_MAX {
            let (api, node, lines) = (cluster.api().clone(), node.clone(), heartbeats(*sent));
            sending.spawn(async move { api.heartbeats(&node, lines).await });
            *sent += HEARTBEATS_PER_REQUEST;
        }
        while let Some(response) = sending.try_join_next() {
            response??;
        }
    }
    sending.join_all().await;
    let count = f64::from(*sent - first);
    ensure!(count > 0.9 * f64::from(rate) * ROUND.as_secs_f64(), "this machine cannot take {rate} a second");
    let mut times = busy_seconds(cluster).await?;
    for (node, time) in times.iter_mut().enumerate() {
        *time = (*time - before[node]) * 1e6 / count;
    }
    Ok(times)
}

/// The body of a request. Viewers report in an order that no table has.
fn heartbeats(first: u32) -> String {
    let mut lines = String::new();
    for number in first..first + HEARTBEATS_PER_REQUEST {
        let viewer = number % VIEWERS * 7_919 % VIEWERS;
        let position_ms = 100_000 + number / VIEWERS * 1_000;
        let _ = writeln!(
            lines,
            r#"{{"profile":"viewer-{viewer}","content":"film","event":"playing","position_ms":{position_ms},"played_ms":9000}}"#
        );
    }
    lines
}

async fn busy_seconds(cluster: &LocalCluster) -> Result<Vec<f64>> {
    let mut seconds = Vec::new();
    for node in cluster.running() {
        let response = cluster.api().file(&cluster.node_url(&node), "/metrics").await?;
        let metrics = String::from_utf8_lossy(response.body());
        let line = metrics.lines().find(|line| line.starts_with("playmark_driver_busy_seconds_total"));
        let value = line.and_then(|line| line.rsplit(' ').next()).context("the node has no such metric")?;
        seconds.push(value.parse()?);
    }
    Ok(seconds)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

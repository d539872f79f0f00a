//! Measures replication lag and CPU time per node under load.
//!
//! `cargo bench -p cluster --bench load [-- [across] RATE…]`, with `PLAYMARK_BIN` naming a release
//! build. The first node of a three-node region receives RATE heartbeats per second from 20,000
//! viewers in turn, each with its own token. The load does not wait for responses. For every ten
//! heartbeats, one viewer requests a resume point.
//!
//! Meanwhile another player sends heartbeats to the same node. After each acknowledgement it
//! requests a resume point that includes the write, in turns from a peer and from the node itself.
//! The node's own time shows the share of the machine.
//!
//! With `across`, there are two regions with one node each, and no delay between them.
#![expect(clippy::disallowed_methods, reason = "a benchmark measures time")]

use std::{
    fs,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cluster::{
    api::{Api, Heartbeat},
    local::{LocalCluster, ProcessState},
    topology::{NodeName, Topology},
};
use tokio::{task::JoinSet, time::sleep};

/// Default rates, in heartbeats per second.
const RATES: [usize; 3] = [0, 1_000, 5_000];
const VIEWERS: usize = 20_000;

/// Maximum number of sessions that are opened concurrently.
const SESSIONS_OPENING_MAX: usize = 32;

/// Number of heartbeats per requested resume point.
const HEARTBEATS_PER_READ: usize = 10;

/// Interval for sending due heartbeats, and the maximum number of heartbeats without a response.
const TICK: Duration = Duration::from_millis(1);
const IN_FLIGHT_MAX: usize = 1_024;

const WARM_UP: Duration = Duration::from_secs(5);
const MEASURED: Duration = Duration::from_secs(20);

/// Pause between a response and the next heartbeat.
const PAUSE: Duration = Duration::from_millis(2);

const THREE_NODES: &str = "cluster = 'bench'\nregions = [{ name = 'eu', nodes = 3 }]";
const TWO_REGIONS: &str = "cluster = 'bench'\nregions = [{ name = 'eu' }, { name = 'us' }]";

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<usize> = std::env::args().skip(1).filter_map(|word| word.parse().ok()).collect();
    let topology = if std::env::args().any(|word| word == "across") { TWO_REGIONS } else { THREE_NODES };
    println!(
        "| heartbeats/s | acknowledgement: p50, p99, p99.9 | visible at a peer | visible at the node | CPU of the node | CPU of a peer | B sent per heartbeat |"
    );
    println!("|---|---|---|---|---|---|---|");
    for rate in if arguments.is_empty() { RATES.to_vec() } else { arguments } {
        let cluster = LocalCluster::start_temporary(Topology::parse(topology)?).await?;
        let measured = measure(&cluster, rate).await;
        cluster.shut_down().await;
        println!("{}", measured?);
    }
    Ok(())
}

async fn measure(cluster: &LocalCluster, rate: usize) -> Result<String> {
    let nodes: Vec<NodeName> = cluster.running();
    let urls: Vec<_> = nodes.iter().map(|node| cluster.node_url(node)).collect();
    let viewers = open_all(cluster.api(), &urls[0]).await?;
    let load = tokio::spawn(load(cluster.api().clone(), urls[0].clone(), viewers.into(), rate));
    sleep(WARM_UP).await;
    let cpu_time = cpu_times(cluster)?;
    let (sent, started_at) = (bytes_sent(cluster, &urls[0]).await?, Instant::now());
    let lags = measure_lag(cluster.api(), &urls[0], &urls[1]).await?;
    let elapsed = started_at.elapsed().as_secs_f64();
    let cpu_time_now = cpu_times(cluster)?;
    let sent = usize::try_from(bytes_sent(cluster, &urls[0]).await? - sent)?;
    ensure!(!load.is_finished(), "the load has ended: {:?}", load.await);
    load.abort();
    let [own_percent, peer_percent] =
        [0, 1].map(|node| cpu_time_now[node].saturating_sub(cpu_time[node]).as_secs_f64() / elapsed * 100.0);
    let heartbeats = as_f64(rate) * elapsed + as_f64(lags[0].len());
    let [acknowledged, itself, peer] = lags.map(format_quantiles);
    Ok(format!(
        "| {rate} | {acknowledged} | {peer} | {itself} | {own_percent:.0} % | {peer_percent:.0} % | {:.0} |",
        as_f64(sent) / heartbeats
    ))
}

fn format_quantiles(mut lags: Vec<Duration>) -> String {
    lags.sort_unstable();
    format!(
        "{:.1}, {:.1}, {:.1} ms",
        quantile_ms(&lags, 500),
        quantile_ms(&lags, 990),
        quantile_ms(&lags, 999)
    )
}

/// The token of a viewer's session, and when it was requested.
struct Viewer {
    token: Arc<str>,
    since: Instant,
}

/// Opens a session for every viewer.
async fn open_all(api: &Api, node: &str) -> Result<Vec<Viewer>> {
    let (mut opening, mut viewers) = (JoinSet::new(), Vec::with_capacity(VIEWERS));
    for number in 0..VIEWERS {
        if opening.len() == SESSIONS_OPENING_MAX {
            viewers.push(opening.join_next().await.context("some are being opened")???);
        }
        let (api, node) = (api.clone(), node.to_owned());
        opening.spawn(async move {
            let since = Instant::now();
            let opened = api.open(&node, &format!("viewer-{number}"), "film", "TV").await;
            opened.map(|opened| Viewer { token: opened.token, since })
        });
    }
    while let Some(opened) = opening.join_next().await {
        viewers.push(opened??);
    }
    Ok(viewers)
}

/// Sends the viewers' heartbeats at a constant rate, whether or not earlier ones were acknowledged.
async fn load(api: Api, node: String, viewers: Arc<[Viewer]>, rate: usize) -> Result<()> {
    let (mut sending, mut sent, started_at) = (JoinSet::new(), 0, Instant::now());
    let mut ticks = tokio::time::interval(TICK);
    loop {
        ticks.tick().await;
        let due = usize::try_from(started_at.elapsed().as_micros())? * rate / 1_000_000;
        for number in sent..due {
            let (api, node, viewers) = (api.clone(), node.clone(), Arc::clone(&viewers));
            sending.spawn(async move { send_heartbeat(&api, &node, &viewers, number).await });
        }
        sent = due;
        while let Some(result) = sending.try_join_next() {
            result?.context("cannot send a heartbeat")?;
        }
        ensure!(sending.len() <= IN_FLIGHT_MAX, "the node does not keep up");
    }
}

/// Sends a heartbeat of the next viewer. Every tenth call also requests a resume point.
async fn send_heartbeat(api: &Api, node: &str, viewers: &[Viewer], number: usize) -> Result<()> {
    let (viewer, round) = (number % VIEWERS, number / VIEWERS);
    let Viewer { token, since } = &viewers[viewer];
    let elapsed_ms = u64::try_from(since.elapsed().as_millis())?;
    let heartbeat = Heartbeat::playing(token, u32::try_from(round)? + 1, elapsed_ms);
    let position = (viewer as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 42;
    api.heartbeat(node, &Heartbeat { position_ms: position + elapsed_ms, ..heartbeat }).await?;
    if number.is_multiple_of(HEARTBEATS_PER_READ) {
        api.resume_point(node, &format!("viewer-{viewer}"), "film", None).await?;
    }
    Ok(())
}

/// Returns for each heartbeat the time until its acknowledgement, and from there until the node
/// itself or the peer returned it.
async fn measure_lag(api: &Api, node: &str, peer: &str) -> Result<[Vec<Duration>; 3]> {
    let started_at = Instant::now();
    let opened = api.open(node, "ada", "film", "TV").await?;
    let mut lags = [const { Vec::new() }; 3];
    for seq in 1.. {
        if started_at.elapsed() > MEASURED {
            break;
        }
        let elapsed_ms = u64::try_from(started_at.elapsed().as_millis())?;
        let heartbeat = Heartbeat::playing(&opened.token, seq, elapsed_ms);
        let sent = Instant::now();
        let dot = api.heartbeat(node, &heartbeat).await?.dot.context("a write has a dot")?;
        let acknowledged = Instant::now();
        lags[0].push(acknowledged - sent);
        let target = usize::from(seq % 2 == 0);
        let point = api.resume_point([node, peer][target], "ada", "film", Some(&dot)).await?;
        ensure!(!point.stale, "the write was not replicated in time");
        lags[1 + target].push(acknowledged.elapsed());
        sleep(PAUSE).await;
    }
    Ok(lags)
}

/// CPU time that each node has used.
fn cpu_times(cluster: &LocalCluster) -> Result<Vec<Duration>> {
    let mut times = Vec::new();
    for (_, state) in cluster.nodes() {
        let ProcessState::Running { pid } = state else { continue };
        let mut time = Duration::ZERO;
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            // A thread may end meanwhile.
            let statistics = fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
            let nanoseconds = statistics.split(' ').next().and_then(|time| time.parse().ok());
            time += Duration::from_nanos(nanoseconds.unwrap_or(0));
        }
        times.push(time);
    }
    Ok(times)
}

/// Total bytes that a node has sent to its peers.
async fn bytes_sent(cluster: &LocalCluster, node: &str) -> Result<u64> {
    Ok(cluster.api().status(node).await?.peers.iter().map(|peer| peer.bytes_sent).sum())
}

#[expect(clippy::cast_precision_loss, reason = "a rate that is shown without a fraction")]
fn as_f64(number: usize) -> f64 {
    number as f64
}

fn quantile_ms(lags: &[Duration], of_thousand: usize) -> f64 {
    lags[(lags.len() * of_thousand / 1_000).min(lags.len() - 1)].as_secs_f64() * 1e3
}

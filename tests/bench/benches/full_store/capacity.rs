//! Latency and CPU time of up to three nodes with TLS, access tokens and a filled store.
//!
//! Each run starts a new cluster with a cold page cache, and prints one line of JSON. It fails if a request fails, or
//! if a node lacks an acknowledged position. The nodes share their tables, and thus the page cache. CPU times include
//! the first scrub.

use std::{fs, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use bench::cpu_time::{cpu_time, thread_cpu_time};
use clap::value_parser;
use futures_util::future::{join_all, try_join_all};
use harness::{Authority, Certificate, Cgroup, HttpClient, Issuer, Node, ada_claims, copy_cold_store};
use load::{Audience, Balancer, Endpoint, Habits, Interval, Kind, Meter, Player, Tally, wait_until_readable};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    small_node::{CONNECTIONS_MAX, HABITS, returning_viewer},
    store::FilledStore,
};

/// Longer than a deferral window, so that promotions have begun.
const WARM_UP: Duration = Duration::from_secs(12);

/// Time after a run within which the nodes must return all positions.
const LAG_MAX: Duration = Duration::from_secs(30);

const PAGE_ORIGIN: &str = "https://tv.example";

/// Memory of each node and its page cache together: the smallest machine of docs/operations/planning.md.
const MEMORY_MB: u64 = 4_096;

/// All viewers share one access token, and thus its rate limit.
const CONFIGURATION: &str = "
    auth.audience = 'playmark'
    limits.subject_requests_per_s = 1000000
";

const KEY_ID: &str = "bench";

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of viewers in each run.
    #[arg(required = true, value_parser = value_parser!(u32).range(3..))]
    viewers: Vec<u32>,
    /// Number of nodes, each in its own region.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=3))]
    nodes: u8,
    /// Number of regions that share the viewers. The others only replicate.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=3))]
    busy_regions: u8,
    /// Time between two heartbeats of a viewer.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=10))]
    interval_s: u64,
    /// Duration of a run, after its warm-up. The access token expires after an hour.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..=3_000))]
    seconds: u64,
}

pub(crate) async fn measure(store: &FilledStore, options: &Options) -> Result<()> {
    ensure!(options.busy_regions <= options.nodes, "each busy region needs a node");
    for &viewers in &options.viewers {
        ensure!(viewers <= store.profiles, "each viewer needs a profile: raise --profiles to {viewers}");
        let cluster = Cluster::start(store, options.nodes.into()).await?;
        let mut audiences = cluster.open_audiences(viewers, options.busy_regions.into()).await?;
        let mut result = play(&cluster, &mut audiences, options).await?;
        let positions: Vec<_> = audiences.iter().flat_map(Audience::positions).collect();
        for endpoint in &cluster.endpoints {
            wait_until_readable(endpoint, &positions, LAG_MAX).await?;
        }
        result["viewers"] = viewers.into();
        result["profiles"] = store.profiles.into();
        result["positions_checked"] = positions.len().into();
        println!("{result}");
    }
    Ok(())
}

/// Plays without a break, and returns the figures for the time after the warm-up.
async fn play(cluster: &Cluster, audiences: &mut [Audience], options: &Options) -> Result<Value> {
    let Options { busy_regions, interval_s, seconds, .. } = *options;
    let duration = Duration::from_secs(seconds);
    let habits = Habits { interval: Interval::Fixed(Duration::from_secs(interval_s)), ..HABITS };
    let meter = Arc::new(Meter::default());
    let plays = audiences.iter_mut().map(|audience| audience.play(habits, WARM_UP + duration, &meter));
    let watch = async {
        sleep(WARM_UP).await;
        meter.take().without_failures()?;
        let nodes = cluster.nodes.iter().map(|node| measure_node(node, duration));
        let generator = measure_cores(duration, || cpu_time(std::process::id()));
        let (nodes, generator) = tokio::join!(join_all(nodes), generator);
        anyhow::Ok((nodes, generator, meter.take()))
    };
    let (nodes, generator, mut tally) = tokio::join!(join_all(plays), watch).1?;
    let heartbeats = tally.latencies(Kind::Report).count();
    // Late responses count towards the latencies, but not towards the rate.
    tally.add(&meter.take());
    let tally = tally.without_failures()?;
    Ok(json!({
        "busy_regions": busy_regions,
        "interval_s": interval_s,
        "seconds": seconds,
        "heartbeats_per_s": heartbeats / seconds,
        "heartbeats": describe_latencies(&tally, Kind::Report),
        "actions": describe_latencies(&tally, Kind::Action),
        "resume_points": describe_latencies(&tally, Kind::ResumePoint),
        "rows": describe_latencies(&tally, Kind::Row),
        "nodes": nodes,
        "generator_cores": generator,
    }))
}

async fn measure_node(node: &Node, duration: Duration) -> Value {
    let (cores, driver_cores) = tokio::join!(
        measure_cores(duration, || cpu_time(node.pid())),
        measure_cores(duration, || thread_cpu_time(node.pid(), "driver")),
    );
    json!({ "cores": cores, "driver_cores": driver_cores, "peak_memory_mb": node.peak_memory_kb() / 1_024 })
}

/// Returns the mean number of busy cores over a duration, to three decimals.
async fn measure_cores(duration: Duration, cpu_time: impl Fn() -> Duration) -> f64 {
    let before = cpu_time();
    sleep(duration).await;
    (cpu_time().saturating_sub(before).div_duration_f64(duration) * 1e3).round() / 1e3
}

fn describe_latencies(tally: &Tally, kind: Kind) -> Value {
    let latencies = tally.latencies(kind);
    let [p50, p99, p999, max] =
        [500, 990, 999, 1_000].map(|per_mille| latencies.quantile(per_mille).as_micros() as f64 / 1e3);
    json!({ "count": latencies.count(), "p50_ms": p50, "p99_ms": p99, "p999_ms": p999, "max_ms": max })
}

/// One node in each region, with no delay between them.
struct Cluster {
    nodes: Vec<Node>,
    endpoints: Vec<Endpoint>,
    /// Dropped after the nodes.
    _cgroups: Vec<Cgroup>,
    /// Dropped last, because the nodes write into its directory.
    _authority: Authority,
}

impl Cluster {
    async fn start(store: &FilledStore, regions: usize) -> Result<Self> {
        let authority = Authority::create().await;
        let certificate = Certificate::create(authority.dir());
        let jwks = authority.dir().join("jwks.json");
        fs::write(&jwks, Issuer::rsa_keys(KEY_ID).to_string())?;
        let (mut nodes, mut endpoints, mut peers) = (Vec::new(), Vec::new(), Vec::new());
        let mut cgroups = Vec::new();
        for region in ["eu", "us", "ap"].into_iter().take(regions) {
            let cgroup = Cgroup::create(region, MEMORY_MB)?;
            let serve = (authority.prepare_node(region, &peers).await)
                .with_lines(&format!("{CONFIGURATION}http.cors_origins = ['{PAGE_ORIGIN}']"))
                .with_setting("http.certificate", &certificate.chain)
                .with_setting("http.key", &certificate.key)
                .with_setting("auth.jwks_file", &jwks)
                .run_under(&cgroup.wrapper());
            copy_cold_store(&store.directory, &serve.store())?;
            let node = serve.start_for_players().await;
            HttpClient::new(node.admin_address).wait_until_ready().await;
            let url = format!("https://localhost:{}", node.address.port());
            let endpoint = Endpoint::parse(&url, Some(&certificate.chain))?;
            endpoints.push(endpoint.with_browser_headers().with_header("Origin", PAGE_ORIGIN));
            peers.push((region, serve.replication_address()));
            nodes.push(node);
            cgroups.push(cgroup);
        }
        Ok(Self { nodes, endpoints, _cgroups: cgroups, _authority: authority })
    }

    /// Divides the viewers among the first regions, and opens their sessions.
    async fn open_audiences(&self, viewers: u32, regions: usize) -> Result<Vec<Audience>> {
        let mut claims = ada_claims();
        claims["scope"] = json!("play read");
        claims["profiles"] = json!(["*"]);
        let access_token: Arc<str> = Issuer::new().sign("RS256", KEY_ID, &claims).into();
        let mut audiences = Vec::new();
        for endpoint in &self.endpoints[..regions] {
            let balancer = Balancer::single(endpoint.clone(), CONNECTIONS_MAX).into();
            audiences.push(Audience { viewers: Vec::new(), player: Player::SDK, balancer });
        }
        for (number, mut viewer) in (0..viewers).map(returning_viewer).enumerate() {
            viewer.credential = Some(Arc::clone(&access_token));
            audiences[number % regions].viewers.push(viewer);
        }
        let meter = Meter::default();
        try_join_all(audiences.iter_mut().map(|audience| audience.open(&meter))).await?;
        Ok(audiences)
    }
}

//! Throughput of a node without HTTP: queue, merge, commit and response.
//!
//! `tests/bench/run turns`: one caller writes 512 positions at a time to a node in the same
//! process, of 100,000 and then of 1,000,000 running sessions. Further arguments replace these.
//! The ceiling is plain RocksDB, with values of the same size in equal batches. The node's cache
//! holds all titles. CPU times include RocksDB's background threads.

#![expect(clippy::disallowed_methods, reason = "it tells how fast a node is; no run of it sees the time")]

use std::time::{Duration, Instant};

use bench::cpu_time;
use playmark_core::{
    crdt::{Key, Stamp, TitleId, WallTime},
    playback::{SessionId, Write, slot},
};
use playmark_node::{BackupOptions, DurabilityLevel, Handle, Node, Options};
use playmark_util::clock::Clock;
use tempfile::TempDir;
use tokio::{runtime::Builder, time::sleep};

/// The node's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Maximum number of heartbeats in a request.
const BATCH: usize = 512;

/// Approximate size of a heartbeat's value, and of its register.
const VALUE_BYTES: usize = 40;
const REGISTER_BYTES: usize = 130;

/// Cache memory per title, as in the configuration reference.
const TITLE_BYTES: usize = 1_024;

const ROUND: Duration = Duration::from_secs(2);
const ROUNDS: usize = 5;

/// Default numbers of sessions.
const SESSIONS: [usize; 2] = [100_000, 1_000_000];

fn main() {
    let args: Vec<usize> = std::env::args().filter_map(|arg| arg.parse().ok()).collect();
    println!(
        "| sessions | heartbeats/s | CPU time per heartbeat | relative to plain RocksDB | shutdown | next start | start after a crash |\n|---|---|---|---|---|---|---|"
    );
    for &sessions in if args.is_empty() { &SESSIONS[..] } else { &args } {
        Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("there is memory")
            .block_on(compare(sessions));
    }
}

async fn compare(sessions: usize) {
    let home = TempDir::new().expect("a directory can be made");
    let titles_bytes = u64::try_from(sessions * TITLE_BYTES).expect("there is memory");
    let options = Options { title_cache_bytes: titles_bytes, ..harness::single_node_options(&home) };
    let node = Node::start(options.clone(), Clock::start()).expect("it starts");
    let raw = rocksdb::DB::open_default(home.path().join("raw")).expect("it is new");
    let handle = node.handle();
    let keys = keys(sessions);
    write_all(&handle, &keys).await;
    put_all(&raw, &keys);
    let mut results = Vec::new();
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let mut measured = Measurement::start();
        while measured.is_running() {
            measured.add(keys.len(), write_all(&handle, &keys).await);
        }
        let measured = measured.finish();
        let mut ceiling = Measurement::start();
        while ceiling.is_running() {
            ceiling.add(keys.len(), put_all(&raw, &keys));
        }
        ratios.push(measured.0 / ceiling.finish().0);
        results.push(measured);
    }
    let (rates, costs) = results.into_iter().unzip();
    let [rate, cost, ratio] = [rates, costs, ratios].map(median);
    // As a crash leaves it, because this does not move the journal.
    let copies = BackupOptions { dir: home.path().join("copies"), interval: None, keep: 1 };
    let copy = handle.start_backup(&copies).expect("the node is running");
    while copy.result().is_none() {
        sleep(Duration::from_millis(10)).await;
    }
    let crashed = copies.dir.join(&copy.name).join("store");
    let started_at = Instant::now();
    node.shut_down().await.expect("its disk is sound");
    let shutdown = started_at.elapsed().as_secs_f64();
    let start = time_start(options.clone()).await;
    let crash = time_start(Options { store: crashed, ..options }).await;
    println!(
        "| {sessions} | {rate:.0} | {cost:.2} µs | {ratio:.2} × | {shutdown:.1} s | {start:.1} s | {crash:.1} s |"
    );
}

/// Measures how long a node takes to start, in seconds.
async fn time_start(options: Options) -> f64 {
    let started_at = Instant::now();
    let node = Node::start(options, Clock::start()).expect("it starts");
    let start = started_at.elapsed().as_secs_f64();
    node.shut_down().await.expect("its disk is sound");
    start
}

/// Measures throughput and CPU time, without the preparations in between.
struct Measurement {
    started_at: Instant,
    cpu_time: Duration,
    count: f64,
    duration: Duration,
}

impl Measurement {
    fn start() -> Self {
        let cpu_time = cpu_time::cpu_time(std::process::id());
        Self { started_at: Instant::now(), cpu_time, count: 0.0, duration: Duration::ZERO }
    }

    fn is_running(&self) -> bool {
        self.started_at.elapsed() < ROUND
    }

    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    fn add(&mut self, count: usize, duration: Duration) {
        self.count += count as f64;
        self.duration += duration;
    }

    /// Returns the writes per second, and the microseconds of CPU time for each.
    fn finish(self) -> (f64, f64) {
        let cpu_time = cpu_time::cpu_time(std::process::id()).saturating_sub(self.cpu_time);
        let idle = self.started_at.elapsed().saturating_sub(self.duration);
        (
            self.count / self.duration.as_secs_f64(),
            cpu_time.saturating_sub(idle).as_secs_f64() * 1e6 / self.count,
        )
    }
}

async fn write_all(node: &Handle, keys: &[Key]) -> Duration {
    let mut duration = Duration::ZERO;
    let now = node.now().wall;
    for batch_keys in keys.chunks(BATCH) {
        let writes = batch_keys.iter().map(|key| write(key, now)).collect();
        let started_at = Instant::now();
        let written = node.write(writes, DurabilityLevel::Process).await.expect("there is room");
        duration += started_at.elapsed();
        assert_eq!(written.outcomes.len(), batch_keys.len());
    }
    duration
}

fn write(key: &Key, now: WallTime) -> Write {
    let stamp = Stamp { time: now, counter: 0, writer: key.slot.id };
    let mut value = [7; VALUE_BYTES];
    value[..8].copy_from_slice(&now.as_ms().to_be_bytes());
    Write { key: key.clone(), stamp, value: value.as_slice().into() }
}

fn put_all(db: &rocksdb::DB, keys: &[Key]) -> Duration {
    let mut duration = Duration::ZERO;
    for batch_keys in keys.chunks(BATCH) {
        let titles: Vec<_> = batch_keys.iter().map(|key| key.title.to_string()).collect();
        let started_at = Instant::now();
        let mut batch = rocksdb::WriteBatch::default();
        for title in titles {
            batch.put(title, [7; REGISTER_BYTES]);
        }
        db.write(batch).expect("the disk is sound");
        duration += started_at.elapsed();
    }
    duration
}

fn keys(sessions: usize) -> Vec<Key> {
    (0..sessions).map(key).collect()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn key(number: usize) -> Key {
    let title = TitleId::parse(&format!("viewer-{number}"), "film").expect("both are ids");
    title.key(slot::session(SessionId::from_bytes((number as u128).to_le_bytes())))
}

//! Throughput of batches of 512 heartbeats, as gateways send them.

use std::{
    fmt::Write,
    ops::Range,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

use crate::{
    designs::Design,
    http_client::Connection,
    pace::Pace,
    player::{connect, post},
    servers::Server,
};

/// Heartbeats per request.
const BATCH: u64 = 512;

/// Number of senders, with one request in flight each.
const SENDERS: u64 = 4;

/// Number of viewers. Each has a position that is replaced.
const VIEWERS: u64 = 100_000;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Approximate size of a heartbeat in Playmark, for RocksDB to store as much.
const VALUE_BYTES: usize = 100;

/// A system that accepts batches.
pub(crate) struct Target<'a> {
    pub(crate) name: &'static str,
    /// Creates a sender, which sends the heartbeats of these viewers until they are acknowledged.
    sender: Box<dyn Fn() -> Result<Sender<'a>> + 'a>,
    pub(crate) per_second: Vec<f64>,
}

type Sender<'a> = Box<dyn FnMut(Range<u64>) -> Result<()> + Send + 'a>;

/// Measures Playmark over HTTP, Redis over its own protocol, and RocksDB in this process.
pub(crate) fn measure(playmark: &Design, home: &Path, pace: Pace) -> Result<Vec<(&'static str, Vec<f64>)>> {
    let redis = Server::redis(home, "everysec")?;
    let rocksdb = rocksdb::DB::open_default(home.join("rocksdb"))?;
    let mut targets = [
        Target::new("Playmark, NDJSON over HTTP", Box::new(|| to_playmark(&playmark.frontends[0].address))),
        Target::new("Redis, append-only file, pipelined", Box::new(|| to_redis(&redis.address))),
        Target::new("RocksDB, blind puts in this process", Box::new(|| Ok(to_rocksdb(&rocksdb)))),
    ];
    for turn in 1..=pace.rounds {
        eprintln!("measuring batches with {} stores: round {turn} of {}", targets.len(), pace.rounds);
        for target in &mut targets {
            let rate = target.round(pace.round)?;
            target.per_second.push(rate);
        }
    }
    Ok(targets.into_iter().map(|target| (target.name, target.per_second)).collect())
}

impl<'a> Target<'a> {
    fn new(name: &'static str, sender: Box<dyn Fn() -> Result<Sender<'a>> + 'a>) -> Self {
        Self { name, sender, per_second: Vec::new() }
    }

    fn round(&self, duration: Duration) -> Result<f64> {
        let mut senders = Vec::new();
        for number in 0..SENDERS {
            senders.push((number, (self.sender)()?));
        }
        let started_at = Instant::now();
        let sent = thread::scope(|scope| {
            let mut threads = Vec::new();
            for (number, sender) in senders {
                threads.push(scope.spawn(move || send_until(started_at + duration, number, sender)));
            }
            let mut sent = 0;
            for thread in threads {
                sent += thread.join().expect("it fails, if so, with an error")?;
            }
            anyhow::Ok(sent)
        });
        #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
        Ok(sent? as f64 / started_at.elapsed().as_secs_f64())
    }
}

/// Sends batches for one sender's share of the viewers. Returns the number of heartbeats.
fn send_until(deadline: Instant, number: u64, mut sender: Sender) -> Result<u64> {
    let (mut sent, share) = (0, VIEWERS / SENDERS);
    while Instant::now() < deadline {
        let first = number * share + sent % (share - BATCH);
        sender(first..first + BATCH)?;
        sent += BATCH;
    }
    Ok(sent)
}

/// The position of all viewers. It increases with each request.
fn position_ms(started_at: Instant) -> u128 {
    60_000 + started_at.elapsed().as_millis()
}

fn to_playmark(address: &str) -> Result<Sender<'static>> {
    let (mut connection, started_at): (Connection, _) = (connect(address, TIMEOUT)?, Instant::now());
    Ok(Box::new(move |viewers| {
        let (mut body, position_ms) = (String::new(), position_ms(started_at));
        for viewer in viewers {
            writeln!(
                body,
                "{{\"profile\":\"viewer-{viewer}\",\"content\":\"film\",\"event\":\"playing\",\"position_ms\":{position_ms},\"played_ms\":9000}}"
            )?;
        }
        connection.expect_ok(&post("/v1/heartbeats", "application/x-ndjson", &body));
        Ok(())
    }))
}

fn to_redis(address: &str) -> Result<Sender<'static>> {
    let (mut connection, started_at) = (redis::Client::open(address)?.get_connection()?, Instant::now());
    Ok(Box::new(move |viewers| {
        let mut pipeline = redis::pipe();
        for viewer in viewers {
            pipeline.set(format!("viewer-{viewer}/film"), position_ms(started_at).to_string()).ignore();
        }
        pipeline.query::<()>(&mut connection).context("Redis accepts them")
    }))
}

fn to_rocksdb(db: &rocksdb::DB) -> Sender<'_> {
    Box::new(move |viewers| {
        let mut batch = rocksdb::WriteBatch::default();
        for viewer in viewers {
            batch.put(format!("viewer-{viewer}/film"), [7; VALUE_BYTES]);
        }
        Ok(db.write(batch)?)
    })
}

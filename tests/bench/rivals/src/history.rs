//! What years of history cost: memory, disk, and the time of a resume point and of a row.
//!
//! One server of each kind holds the same titles. Playmark and PostgreSQL get 512 MB for themselves and their page
//! cache, and start cold. Redis gets what it needs. The two others store only the latest position of a title, with
//! binary ids, and their client talks to them directly, without an HTTP server in between.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    pin::pin,
    process::{Command, Stdio},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Result, ensure};
use harness::{Cgroup, ServeCommand, copy_cold_store};
use load::{Connection, History, Latencies, Request};
use redis::Script;
use tokio_postgres::{binary_copy::BinaryCopyInWriter, types::Type};
use uuid::Uuid;

use crate::{
    frontends::connect_to_postgres,
    servers::{PAGE_ORIGIN, Server, create_dir, free_port, wait_until_ready},
    table::{as_f64, table, thousands},
};

/// Memory of a server that keeps its data on disk, with its page cache.
const MEMORY_MB: u64 = 512;

/// Number of reads of each kind. Each is of another profile, unless the store has too few.
const READS: u32 = 3_000;

/// Number of titles in a row.
const ROW_TITLES: usize = 20;

/// Number of recent titles that Redis lists for each profile, for its row.
const RECENT_TITLES: u32 = 50;

/// A hash of up to this many titles is one compact list, which Redis searches from its start.
const REDIS_FLAGS: [&str; 4] = ["--appendonly", "no", "--hash-max-listpack-entries", "5000"];

const REDIS_ROW: &str =
    "return redis.call('HMGET', KEYS[1], unpack(redis.call('ZRANGE', KEYS[2], 0, ARGV[1] - 1, 'REV')))";

/// The widest columns come first, so that a row has no padding.
const POSTGRES_TABLE: &str = "CREATE TABLE history (profile uuid, content uuid, series uuid, next uuid,
    played_at timestamptz, position_ms integer, duration_ms integer, watched boolean)";

/// Built after the load, which makes them as small as they get.
const POSTGRES_INDEXES: [&str; 4] = [
    "ALTER TABLE history ADD PRIMARY KEY (profile, content)",
    "CREATE INDEX ON history (profile, played_at)",
    "VACUUM ANALYZE history",
    "CHECKPOINT",
];

/// The unfinished titles, and the next episodes that the viewer has not begun. The index by time gives the order,
/// and the primary key finds the next episodes.
const POSTGRES_ROW: &str = "SELECT * FROM history title WHERE profile = $1
    AND (NOT watched OR next IS NOT NULL
        AND (SELECT 1 FROM history WHERE profile = $1 AND content = title.next) IS NULL)
    ORDER BY played_at DESC";

/// What the other stores keep of a title.
struct Record {
    content: Uuid,
    series: Option<Uuid>,
    next: Option<Uuid>,
    played_at_ms: u64,
    position_ms: u32,
    duration_ms: u32,
    is_watched: bool,
}

/// What a store needs.
struct Costs {
    name: &'static str,
    /// Of its processes, without the page cache.
    memory_bytes: u64,
    disk_bytes: u64,
    reads: Reads,
}

#[derive(Default)]
struct Reads {
    resume_points: Latencies,
    rows: Latencies,
    /// Latencies of rows, by the number of titles in the profile.
    rows_by_size: BTreeMap<u32, Latencies>,
}

/// Measures the stores one after the other, and prints a table.
pub(crate) async fn compare(profiles: u32) -> Result<()> {
    let titles: u32 = (0..profiles).map(|number| History(number).titles()).sum();
    let home = tempfile::tempdir()?;
    let all = [
        measure_playmark(profiles, &create_dir(home.path(), "playmark")?).await?,
        measure_redis(profiles, &create_dir(home.path(), "redis")?).await?,
        measure_postgres(profiles, &create_dir(home.path(), "postgres")?).await?,
    ];
    let mut rows = Vec::new();
    for Costs { name, memory_bytes, disk_bytes, reads } in &all {
        let megabytes = |&bytes| format!("{} MB", thousands(as_f64(bytes) / 1e6));
        let time = |times: &Latencies| {
            let [median, p99] = [500, 990].map(|per_mille| times.quantile(per_mille).as_secs_f64() * 1e3);
            format!("{median:.2} ms ({p99:.1})")
        };
        let sizes = [(*name).to_owned(), megabytes(memory_bytes), megabytes(disk_bytes)];
        rows.push([&sizes[..], &[time(&reads.resume_points), time(&reads.rows)]].concat());
    }
    let head = ["", "memory", "disk", "resume point, median (p99)", "row, median (p99)"];
    println!("{}", table(&format!("{} history entries", thousands(titles.into())), &head, &rows));
    print_rows_by_size(&all);
    Ok(())
}

fn print_rows_by_size(all: &[Costs]) {
    let mut head = vec!["titles in the profile"];
    let mut rows = BTreeMap::new();
    for Costs { name, reads, .. } in all {
        head.push(name);
        for (&titles, times) in &reads.rows_by_size {
            let row = rows.entry(titles).or_insert_with(|| vec![thousands(titles.into())]);
            row.push(format!("{:.2} ms", times.quantile(500).as_secs_f64() * 1e3));
        }
    }
    println!("{}", table("Median time of a row", &head, &rows.into_values().collect::<Vec<_>>()));
}

async fn measure_playmark(profiles: u32, home: &Path) -> Result<Costs> {
    let mut fill = Command::new("tests/bench/run");
    let filled = fill
        .args(["full_store", "fill", "--profiles", &profiles.to_string()])
        .stderr(Stdio::inherit())
        .output()?;
    ensure!(filled.status.success(), "cannot fill a store");
    let cgroup = Cgroup::create("node", MEMORY_MB)?;
    let serve = ServeCommand::with_config(home, &format!("http.cors_origins = ['{PAGE_ORIGIN}']"))
        .run_under(&cgroup.wrapper());
    copy_cold_store(Path::new(str::from_utf8(&filled.stdout)?.trim()), &serve.store())?;
    let disk_bytes = directory_bytes(&serve.store())?;
    let server = Server::node(serve)?;
    wait_until_ready(&server.endpoint()).await?;
    let mut connection = Connection::new(server.endpoint());
    let read = async |profile: Uuid, content: Option<Uuid>| {
        let path = match content {
            Some(content) => format!("/v1/profiles/{profile}/resume-points/{content}"),
            None => format!("/v1/profiles/{profile}/continue-watching?limit={ROW_TITLES}"),
        };
        Ok(connection.send(&Request::get(path)).await?.text().contains("\"device\":"))
    };
    let reads = time_reads(profiles, read).await?;
    Ok(Costs { name: "Playmark", memory_bytes: server.process().memory(), disk_bytes, reads })
}

/// Each profile has a hash with a packed record for each title, and a sorted set of its recent titles.
async fn measure_redis(profiles: u32, home: &Path) -> Result<Costs> {
    let server = Server::redis(home, free_port()?, &REDIS_FLAGS)?;
    let client = redis::Client::open(server.address.as_str())?;
    let mut connection = client.get_connection()?;
    let keys = |profile: Uuid| [b"h", b"r"].map(|kind| [kind.as_slice(), profile.as_bytes()].concat());
    for history in (0..profiles).map(History) {
        let [titles_key, recent_key] = keys(history.profile().parse()?);
        let mut titles = redis::cmd("HSET").arg(titles_key).clone();
        let mut recent = redis::cmd("ZADD").arg(recent_key).clone();
        for index in 0..history.titles() {
            let record = Record::new(history, index)?;
            titles.arg(record.content.as_bytes()).arg(record.pack());
            if index + RECENT_TITLES >= history.titles() {
                recent.arg(record.played_at_ms).arg(record.content.as_bytes());
            }
        }
        redis::pipe().add_command(titles).add_command(recent).exec(&mut connection)?;
    }
    redis::cmd("SAVE").exec(&mut connection)?;
    let row = Script::new(REDIS_ROW);
    let read = async |profile, content: Option<Uuid>| {
        let [titles_key, recent_key] = keys(profile);
        let found: Vec<Option<Vec<u8>>> = match content {
            Some(content) => {
                redis::cmd("HMGET").arg(titles_key).arg(content.as_bytes()).query(&mut connection)?
            }
            None => row.key(titles_key).key(recent_key).arg(ROW_TITLES).invoke(&mut connection)?,
        };
        Ok(matches!(found.first(), Some(Some(_))))
    };
    let reads = time_reads(profiles, read).await?;
    Ok(Costs {
        name: "Redis",
        memory_bytes: server.process().memory(),
        disk_bytes: directory_bytes(home)?,
        reads,
    })
}

/// The rows of a profile are adjacent, as after `CLUSTER`.
async fn measure_postgres(profiles: u32, home: &Path) -> Result<Costs> {
    let cgroup = Cgroup::create("postgres", MEMORY_MB)?;
    // A quarter of the memory, as its manual suggests.
    let mut server = Server::postgres(home, free_port()?, &["shared_buffers=128MB", "random_page_cost=1.1"])?;
    let disk_bytes = fill_postgres(profiles, &server).await?;
    server.restart_cold(&cgroup, home)?;
    let database = connect_to_postgres(&server.address).await?;
    let point = database.prepare("SELECT * FROM history WHERE profile = $1 AND content = $2").await?;
    let row = format!("{POSTGRES_ROW} LIMIT {ROW_TITLES}");
    let row = database.prepare(&row).await?;
    let read = async |profile: Uuid, content: Option<Uuid>| {
        let found = match content {
            Some(content) => database.query(&point, &[&profile, &content]).await?,
            None => database.query(&row, &[&profile]).await?,
        };
        Ok(!found.is_empty())
    };
    let reads = time_reads(profiles, read).await?;
    Ok(Costs { name: "PostgreSQL", memory_bytes: server.process().memory(), disk_bytes, reads })
}

/// Returns the size of the table with its indexes.
async fn fill_postgres(profiles: u32, server: &Server) -> Result<u64> {
    let database = connect_to_postgres(&server.address).await?;
    database.batch_execute(POSTGRES_TABLE).await?;
    let columns = database.prepare("SELECT * FROM history").await?;
    let types: Vec<Type> = columns.columns().iter().map(|column| column.type_().clone()).collect();
    let mut writer =
        pin!(BinaryCopyInWriter::new(database.copy_in("COPY history FROM STDIN BINARY").await?, &types));
    for history in (0..profiles).map(History) {
        let profile: Uuid = history.profile().parse()?;
        for index in 0..history.titles() {
            let Record { content, series, next, played_at_ms, position_ms, duration_ms, is_watched } =
                Record::new(history, index)?;
            let played_at = SystemTime::UNIX_EPOCH + Duration::from_millis(played_at_ms);
            let [position_ms, duration_ms] = [position_ms, duration_ms].map(u32::cast_signed);
            writer
                .as_mut()
                .write(&[
                    &profile,
                    &content,
                    &series,
                    &next,
                    &played_at,
                    &position_ms,
                    &duration_ms,
                    &is_watched,
                ])
                .await?;
        }
    }
    writer.finish().await?;
    for statement in POSTGRES_INDEXES {
        database.batch_execute(statement).await?;
    }
    let bytes: i64 = database.query_one("SELECT pg_total_relation_size('history')", &[]).await?.get(0);
    Ok(bytes.try_into()?)
}

/// Reads resume points, and then rows, one at a time. `read` gets no title for a row, and returns whether it has found
/// something.
async fn time_reads(
    profiles: u32,
    mut read: impl AsyncFnMut(Uuid, Option<Uuid>) -> Result<bool>,
) -> Result<Reads> {
    let mut reads = Reads::default();
    for number in 0..2 * READS {
        // A prime, which spreads the reads over all profiles.
        let history = History(number * 7_919 % profiles);
        let profile = history.profile().parse()?;
        let (content, times) = if number < READS {
            // One that is not finished.
            let index =
                (number % history.titles()..history.titles()).find(|&index| !History::is_finished(index));
            (
                Some(history.title(index.expect("each season has one")).content.parse()?),
                &mut reads.resume_points,
            )
        } else {
            (None, &mut reads.rows)
        };
        let started_at = Instant::now();
        ensure!(read(profile, content).await?, "{profile} lacks {content:?}");
        let time = started_at.elapsed();
        times.extend([time]);
        if content.is_none() {
            reads.rows_by_size.entry(history.titles()).or_default().extend([time]);
        }
    }
    Ok(reads)
}

fn directory_bytes(directory: &Path) -> Result<u64> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.metadata()?.len())).sum()
}

impl Record {
    fn new(history: History, index: u32) -> Result<Self> {
        let title = history.title(index);
        let duration_ms = u32::try_from(title.duration_ms())?;
        let is_watched = History::is_finished(index);
        Ok(Self {
            content: title.content.parse()?,
            series: title.series.as_deref().map(str::parse).transpose()?,
            next: title.next.as_deref().map(str::parse).transpose()?,
            played_at_ms: 1_690_000_000_000 + u64::from(index) * 18_000_000 + u64::from(history.0),
            position_ms: if is_watched { duration_ms } else { duration_ms / 2 },
            duration_ms,
            is_watched,
        })
    }

    /// All but the content, in at most 49 bytes.
    fn pack(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(self.is_watched)];
        bytes.extend(self.played_at_ms.to_le_bytes());
        bytes.extend(self.position_ms.to_le_bytes());
        bytes.extend(self.duration_ms.to_le_bytes());
        bytes.extend(self.series.iter().chain(&self.next).flat_map(Uuid::as_bytes));
        bytes
    }
}

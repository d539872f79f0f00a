//! Plays a film in mpv with `docs/examples/mpv/playmark.lua`, and resumes it in another region.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use cluster::{
    local::{Directions, LocalCluster},
    topology::Topology,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::UnixStream,
    process::{Child, Command},
    time::{Instant, sleep},
};

const PROFILE: &str = "ada";
const CONTENT: &str = "film";
/// Maximum distance between where a film stopped and where it resumes.
const POSITION_TOLERANCE_MS: u64 = 1_000;
/// Timeout of all waits. Two busy cores need seconds to start a player.
const TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[tokio::test]
async fn resumes_through_us_after_eu_was_killed() -> Result<()> {
    let cluster = start_cluster().await?;
    let film = create_film(cluster.dir()).await?;
    let mut tv = Mpv::start(&cluster, &film, "tv", &["eu", "us"])?;
    wait_for_position(&cluster, "us", 2_000).await?;
    tv.seek(120_000).await?;
    wait_for_position(&cluster, "us", 122_000).await?;

    cluster.kill("eu").await?;
    let killed_at = tv.position().await?;
    wait_for_position(&cluster, "us", killed_at + 1_000)
        .await
        .context("the player did not fail over to us")?;
    let stopped_at = tv.quit().await?;

    let mut phone = Mpv::start(&cluster, &film, "phone", &["us"])?;
    ensure_near(phone.initial_position().await?, stopped_at)?;
    phone.quit().await?;
    cluster.shut_down().await;
    Ok(())
}

#[tokio::test]
async fn resumes_elsewhere_after_a_cut_region_is_healed() -> Result<()> {
    let cluster = start_cluster().await?;
    let film = create_film(cluster.dir()).await?;
    let mut tv = Mpv::start(&cluster, &film, "tv", &["eu"])?;
    let position_before = wait_for_position(&cluster, "us", 2_000).await?;

    cluster.cut("eu", "us", Directions::Both)?;
    cluster.cut("eu", "ap", Directions::Both)?;
    tv.seek(200_000).await?;
    wait_for_position(&cluster, "eu", 202_000).await?;
    let stopped_at = tv.quit().await?;
    let position_during = resume_position(&cluster, "us").await?.context("us lost the position")?;
    ensure!(
        position_during < position_before + 60_000,
        "us has {position_during} ms, although eu was cut off"
    );

    cluster.heal_all();
    wait_for_position(&cluster, "us", stopped_at.saturating_sub(POSITION_TOLERANCE_MS)).await?;
    let mut phone = Mpv::start(&cluster, &film, "phone", &["us"])?;
    ensure_near(phone.initial_position().await?, stopped_at)?;
    phone.quit().await?;
    cluster.shut_down().await;
    Ok(())
}

/// Three regions without simulated viewers.
async fn start_cluster() -> Result<LocalCluster> {
    let mut topology = Topology::load("three-regions")?;
    topology.viewers.count = 0;
    LocalCluster::start_temporary(topology).await
}

/// Creates a film of five minutes. At 10 frames/s, two cores can play it beside three nodes.
async fn create_film(dir: &Path) -> Result<PathBuf> {
    let film = dir.join("film.mkv");
    let arguments = ["-v", "error", "-f", "lavfi", "-i", "testsrc2=size=160x90:rate=10", "-t", "300"];
    let mut ffmpeg = Command::new("ffmpeg");
    ffmpeg.args(arguments).args(["-c:v", "mpeg4", "-g", "10"]).arg(&film).stdin(Stdio::null());
    let status =
        ffmpeg.status().await.context("ffmpeg is needed to make a film (Debian's package ffmpeg)")?;
    ensure!(status.success(), "ffmpeg ended with {status}");
    Ok(film)
}

/// The position that a region returns, if any.
async fn resume_position(cluster: &LocalCluster, region: &str) -> Result<Option<u64>> {
    let node = cluster.url(region)?;
    let point = cluster.api().resume_point(&node, PROFILE, CONTENT, None).await;
    Ok(point.ok().and_then(|point| point.position_ms))
}

/// Waits until a region returns a position of at least `position_ms`.
async fn wait_for_position(cluster: &LocalCluster, region: &str, position_ms: u64) -> Result<u64> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let position = resume_position(cluster, region).await?;
        if let Some(position) = position.filter(|&position| position >= position_ms) {
            return Ok(position);
        }
        ensure!(
            Instant::now() < deadline,
            "{region} returned {position:?} instead of at least {position_ms} ms"
        );
        sleep(POLL_INTERVAL).await;
    }
}

fn ensure_near(position: u64, stopped_at: u64) -> Result<()> {
    ensure!(
        position.abs_diff(stopped_at) <= POSITION_TOLERANCE_MS,
        "stopped at {stopped_at} ms, but resumed at {position} ms"
    );
    Ok(())
}

/// A headless mpv with the script, controlled over a socket.
struct Mpv {
    process: Child,
    socket: PathBuf,
}

impl Mpv {
    fn start(cluster: &LocalCluster, film: &Path, name: &str, regions: &[&str]) -> Result<Self> {
        let script = Path::new("../docs/examples/mpv/playmark.lua").canonicalize()?;
        let socket = cluster.dir().join(format!("{name}.sock"));
        let servers = regions.iter().map(|region| cluster.url(region)).collect::<Result<Vec<_>>>()?.join("+");
        let options = format!(
            "playmark-servers={servers},playmark-profile={PROFILE},playmark-content={CONTENT},playmark-device={name}"
        );
        let mut mpv = Command::new("mpv");
        mpv.args(["--no-config", "--vo=null", "--ao=null", "--really-quiet", "--load-scripts=no"])
            .arg(format!("--script={}", script.display()))
            .arg(format!("--script-opts={options}"))
            .arg(format!("--input-ipc-server={}", socket.display()))
            .arg(film)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let process = mpv.spawn().context("mpv is needed to play a film (Debian's package mpv)")?;
        Ok(Self { process, socket })
    }

    async fn seek(&self, position_ms: u64) -> Result<()> {
        let seconds = Duration::from_millis(position_ms).as_secs();
        self.send_command(&json!(["seek", seconds, "absolute+exact"])).await.map(drop)
    }

    async fn position(&self) -> Result<u64> {
        let reply = self.send_command(&json!(["get_property", "time-pos"])).await?;
        let seconds = reply.as_f64().context("time-pos is no number")?;
        Ok(u64::try_from(Duration::from_secs_f64(seconds.max(0.0)).as_millis())?)
    }

    /// The position where playback starts. Waits until the file is open.
    async fn initial_position(&self) -> Result<u64> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.position().await {
                Ok(position) => return Ok(position),
                Err(error) => ensure!(Instant::now() < deadline, "mpv does not play: {error:#}"),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Quits mpv, and returns the last position.
    async fn quit(&mut self) -> Result<u64> {
        let position = self.position().await?;
        self.send_command(&json!(["quit"])).await?;
        let status =
            tokio::time::timeout(TIMEOUT, self.process.wait()).await.context("mpv does not end")??;
        ensure!(status.success(), "mpv ended with {status}");
        Ok(position)
    }

    async fn send_command(&self, command: &Value) -> Result<Value> {
        let mut stream = UnixStream::connect(&self.socket).await.context("mpv does not listen")?;
        stream.write_all(format!("{}\n", json!({ "command": command, "request_id": 1 })).as_bytes()).await?;
        let mut lines = BufReader::new(stream).lines();
        while let Some(line) = lines.next_line().await? {
            let response: Value = serde_json::from_str(&line)?;
            if response["request_id"] == 1 && response.get("error").is_some() {
                ensure!(response["error"] == "success", "mpv rejected {command}: {}", response["error"]);
                return Ok(response["data"].clone());
            }
        }
        anyhow::bail!("mpv closed its socket")
    }
}

//! CPU time of viewers with a long history, and with none.
//!
//! After its start, a node scrubs its whole store in the background. So each figure also comes without the CPU time
//! that the node has used while it was idle.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use bench::cpu_time::cpu_time;
use futures_util::future::try_join_all;
use harness::{ServeCommand, copy_cold_store};
use load::{Connection, History, Kind, Meter, Player, Viewer};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::{
    small_node::{HABITS, MEMORY_MB, SmallNode},
    store::FilledStore,
};

const VIEWERS: u32 = 5_000;

/// Longer than a window of deferral, so that promotions have begun.
const WARM_UP: Duration = Duration::from_secs(12);

/// Time for which the viewers, and the idle node, are measured.
const PLAYING: Duration = Duration::from_secs(30);
const IDLE: Duration = Duration::from_secs(5);

/// Number of first heartbeats for each size of profiles. The node counts the titles for about one in 400.
const NEW_TITLES: u32 = 25_000;

/// Number of connections that send them.
const CONNECTIONS: u32 = 8;

pub(crate) async fn measure(store: &FilledStore) -> Result<()> {
    let viewers = VIEWERS.min(store.profiles);
    let empty_home = TempDir::new()?;
    let (empty_us, _) =
        play(&SmallNode::start("empty", ServeCommand::new(empty_home.path()), MEMORY_MB).await?, viewers)
            .await?;

    let home = TempDir::new()?;
    let serve = ServeCommand::new(home.path());
    copy_cold_store(&store.directory, &serve.store())?;
    let full = SmallNode::start("full", serve, MEMORY_MB).await?;
    let (full_us, idle_cores) = play(&full, viewers).await?;
    println!(
        "{viewers} viewers, CPU time for a heartbeat: full store {full_us:.0} µs, empty store {empty_us:.0} µs, \
         ratio {:.2}; without {idle_cores:.2} cores of background jobs",
        full_us / empty_us
    );

    let short_us = begin_titles(&full, store, History::TITLES_MIN).await?;
    let long_us = begin_titles(&full, store, History::TITLES_MAX).await?;
    println!(
        "CPU time for the first heartbeat of a title: {long_us:.0} µs with 5,000 titles, {short_us:.0} µs with 20, \
         ratio {:.2}",
        long_us / short_us
    );
    Ok(())
}

/// Returns the CPU time for a heartbeat in microseconds, and the cores that the idle node keeps busy.
async fn play(small: &SmallNode, viewers: u32) -> Result<(f64, f64)> {
    let idle_cores = measure_idle_cores(small).await;
    let mut audience = small.open_audience(0..viewers).await?;
    let meter = Arc::new(Meter::default());
    let measure = async {
        sleep(WARM_UP).await;
        meter.take();
        let seconds = measure_cpu_s(small, idle_cores, sleep(PLAYING)).await.0;
        (seconds, meter.take())
    };
    let (seconds, tally) = tokio::join!(audience.play(HABITS, WARM_UP + PLAYING, &meter), measure).1;
    let tally = tally.without_failures()?;
    let heartbeats = tally.latencies(Kind::Report).count() + tally.latencies(Kind::Action).count();
    Ok((seconds * 1e6 / heartbeats as f64, idle_cores))
}

/// Returns the average CPU time for a first heartbeat in microseconds, in profiles with so many titles.
async fn begin_titles(small: &SmallNode, store: &FilledStore, titles: u32) -> Result<f64> {
    let histories = (0..store.profiles).map(History).filter(|history| history.titles() == titles);
    // Far beyond the titles that the viewers have played.
    let new_titles =
        (titles + 1_000..).flat_map(|index| histories.clone().map(move |history| (history, index)));
    let mut viewers: Vec<_> = new_titles
        .take(NEW_TITLES as usize)
        .map(|(history, index)| Viewer::with_history(history, index))
        .collect();
    let mut connection = Connection::new(small.endpoint());
    for viewer in &mut viewers {
        viewer.open(&mut connection, Player::SDK).await?;
    }
    let idle_cores = measure_idle_cores(small).await;
    let reports = viewers.chunks_mut((NEW_TITLES / CONNECTIONS) as usize).map(async |viewers| {
        let mut connection = Connection::new(small.endpoint());
        for viewer in viewers {
            viewer.report(&mut connection, Player::SDK).await?;
        }
        anyhow::Ok(())
    });
    let (seconds, reported) = measure_cpu_s(small, idle_cores, try_join_all(reports)).await;
    reported?;
    Ok(seconds * 1e6 / f64::from(NEW_TITLES))
}

async fn measure_idle_cores(small: &SmallNode) -> f64 {
    measure_cpu_s(small, 0.0, sleep(IDLE)).await.0 / IDLE.as_secs_f64()
}

/// Returns the CPU time that a node has used during some work beyond its idle load, and the result of the work.
async fn measure_cpu_s<T>(small: &SmallNode, idle_cores: f64, work: impl Future<Output = T>) -> (f64, T) {
    let started_at = Instant::now();
    let before = cpu_time(small.node.pid());
    let result = work.await;
    let used = cpu_time(small.node.pid()).saturating_sub(before);
    (used.as_secs_f64() - idle_cores * started_at.elapsed().as_secs_f64(), result)
}

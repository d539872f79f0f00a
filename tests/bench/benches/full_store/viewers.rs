//! Viewers who play and erase while an operator runs jobs.

use std::{
    cell::Cell,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use load::{Audience, Connection, Habits, History, Kind, Meter, Request, Tally, wait_until_readable};
use tokio::time::sleep;

use crate::{small_node::SmallNode, store::FilledStore};

/// Viewers play in steps of this length until the jobs have ended.
const STEP: Duration = Duration::from_secs(10);

/// Pause between the erasures of two profiles.
const ERASURE_INTERVAL: Duration = Duration::from_secs(1);

/// Time after the run within which a node must return all positions.
const LAG_MAX: Duration = Duration::from_mins(1);

/// The viewers of a node.
pub(crate) struct Viewers {
    audience: Audience,
    habits: Habits,
    eraser: Connection,
    /// The profiles that neither play nor are erased yet. Erasures begin with the last.
    pub(crate) idle: Range<u32>,
    erased: Vec<History>,
}

impl Viewers {
    /// Opens the sessions of the first `count` profiles, but of at most half of all.
    pub(crate) async fn open(
        node: &SmallNode,
        store: &FilledStore,
        count: u32,
        habits: Habits,
    ) -> Result<Self> {
        let playing = count.min(store.profiles / 2);
        let audience = node.open_audience(0..playing).await?;
        println!("{playing} viewers play, and one profile is erased every {ERASURE_INTERVAL:?}.\n");
        let eraser = Connection::new(node.endpoint());
        Ok(Self { audience, habits, eraser, idle: playing..store.profiles, erased: Vec::new() })
    }

    /// Plays and erases until `jobs` has ended. Fails if a request has failed.
    pub(crate) async fn play_during<T>(
        &mut self,
        meter: &Arc<Meter>,
        jobs: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let Self { audience, habits, eraser, idle, erased } = self;
        let has_ended = Cell::new(false);
        let play = async {
            while !has_ended.get() {
                audience.play(*habits, STEP, meter).await;
            }
        };
        let erase = async {
            while !has_ended.get()
                && let Some(history) = idle.next_back().map(History)
            {
                eraser.send(&Request::delete(format!("/v1/profiles/{}", history.profile()))).await?;
                erased.push(history);
                sleep(ERASURE_INTERVAL).await;
            }
            anyhow::Ok(())
        };
        let jobs = async {
            let result = jobs.await;
            has_ended.set(true);
            result
        };
        let ((), erasures, result) = tokio::join!(play, erase, jobs);
        let result = result?;
        erasures.context("an erasure")?;
        meter.take().without_failures()?;
        Ok(result)
    }

    /// Fails if a node lacks an acknowledged position, or lists a title of an erased profile.
    pub(crate) async fn check(&self, name: &str, small: &SmallNode) -> Result<()> {
        let positions: Vec<_> = self.audience.positions().collect();
        wait_until_readable(&small.endpoint(), &positions, LAG_MAX).await?;
        let mut connection = Connection::new(small.endpoint());
        for profile in self.erased.iter().map(|history| history.profile()) {
            let history = connection.send(&Request::get(format!("/v1/profiles/{profile}/history"))).await?;
            ensure!(!history.text().contains("\"content\":"), "the erased profile {profile} is back");
        }
        println!(
            "{name} returns all {} positions, and none of {} erased profiles. Its memory peaked at {} MB.",
            positions.len(),
            self.erased.len(),
            small.node.peak_memory_kb() / 1_024
        );
        Ok(())
    }
}

/// Prints the head of the table that [`time_job`] continues.
pub(crate) fn print_table_head() {
    println!("| job | duration | p99 of reports | p99 of rows | failed requests |\n|---|---|---|---|---|");
}

/// Runs a job, and prints what the viewers have noticed meanwhile.
pub(crate) async fn time_job<T>(
    name: &str,
    meter: &Meter,
    job: impl Future<Output = Result<T>>,
) -> Result<(T, Tally)> {
    let started_at = Instant::now();
    let result = job.await.with_context(|| name.to_owned())?;
    let tally = meter.take();
    let [reports, rows] = [Kind::Report, Kind::Row].map(|kind| tally.latencies(kind).quantile(990));
    println!(
        "| {name} | {:.1?} | {reports:.1?} | {rows:.1?} | {} |",
        started_at.elapsed(),
        tally.failure_count()
    );
    Ok((result, tally))
}

/// Like [`time_job`], but fails if a request has failed.
pub(crate) async fn time_unnoticed_job<T>(
    name: &str,
    meter: &Meter,
    job: impl Future<Output = Result<T>>,
) -> Result<T> {
    let (result, tally) = time_job(name, meter, job).await?;
    tally.without_failures().with_context(|| name.to_owned())?;
    Ok(result)
}

//! A crash, a backup, purges and the erasure of old history, while viewers with long histories play.
//!
//! The run fails if the node ends, if a request fails outside of the crash, or if the node lacks an acknowledged
//! position at the end. On a large store, name the jobs to run: all together take two hours with 500,000 profiles.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use futures_util::future::try_join_all;
use harness::{Authority, copy_cold_store};
use load::{Connection, History, Meter, Request, wait_until_readable};

use crate::{
    small_node::{Setup, SmallNode},
    store::{FilledStore, end_of_oldest_twelfth},
    viewers::{Viewers, print_table_head, time_job, time_unnoticed_job},
};

/// Few enough to leave the viewers most of the node.
const ERASURES_IN_FLIGHT: u32 = 2;

/// Time until the crash. The journal is then as long as it gets.
const BEFORE_CRASH: Duration = Duration::from_secs(45);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The jobs to run, always in this order.
    #[arg(default_values = ["crash", "backup", "purge", "erase"])]
    jobs: Vec<Job>,
    #[command(flatten)]
    setup: Setup,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Job {
    /// A restart after `kill -9`.
    Crash,
    /// Two backups. The first waits until the new erasure log has read the whole change index.
    Backup,
    /// Two purges. The first also compresses the generated store.
    Purge,
    /// The erasure of old history, and two purges.
    Erase,
}

pub(crate) async fn measure(store: &FilledStore, Options { jobs, setup }: &Options) -> Result<()> {
    let authority = Authority::create().await;
    let backups = authority.dir().join("backups");
    let serve = authority.prepare_member("eu-1", "eu", "demo").await.with_setting("backup.dir", backups);
    copy_cold_store(&store.directory, &serve.store())?;
    let mut small = SmallNode::start("jobs", serve.with_init(None), setup.memory_mb).await?;
    small.wait_until_ready().await?;
    let meter = Arc::new(Meter::default());
    if jobs.contains(&Job::Crash) {
        crash(&mut small, store, setup, &meter).await?;
    }

    let mut viewers = Viewers::open(&small, store, setup.viewers, setup.habits()).await?;
    print_table_head();
    let run_jobs = async {
        let backup = async |name| time_unnoticed_job(name, &meter, small.run_command(&["backup"])).await;
        let purge = async |name| time_unnoticed_job(name, &meter, small.run_command(&["purge"])).await;
        if jobs.contains(&Job::Backup) {
            backup("first backup").await?;
            backup("ordinary backup").await?;
        }
        if jobs.contains(&Job::Purge) {
            purge("first purge").await?;
            purge("ordinary purge").await?;
        }
        if jobs.contains(&Job::Erase) {
            let erasures = erase_old_history(&small, store);
            time_unnoticed_job("erasing the oldest twelfth of each profile", &meter, erasures).await?;
            purge("purge after that").await?;
            purge("next purge").await?;
        }
        Ok(())
    };
    viewers.play_during(&meter, run_jobs).await?;
    println!();
    for line in small.node.log().lines().filter(|line| line.contains("lookups")) {
        println!("{line}");
    }
    viewers.check("The node", &small).await
}

/// Sends the requests of `docs/examples/erase_old_history.py`, as fast as the node answers them.
async fn erase_old_history(small: &SmallNode, store: &FilledStore) -> Result<()> {
    let erase = async |first| {
        let mut connection = Connection::new(small.endpoint());
        for history in (first..store.profiles).step_by(ERASURES_IN_FLIGHT as usize).map(History) {
            let to_ms = end_of_oldest_twelfth(history).as_ms();
            let path = format!("/v1/profiles/{}/history?to_ms={to_ms}", history.profile());
            connection.send(&Request::delete(path)).await?;
        }
        Ok(())
    };
    try_join_all((0..ERASURES_IN_FLIGHT).map(erase)).await.map(drop)
}

async fn crash(small: &mut SmallNode, store: &FilledStore, setup: &Setup, meter: &Arc<Meter>) -> Result<()> {
    // The later viewers are in the first half. They expect their next titles to have no position yet.
    let half = store.profiles / 2;
    // The witnesses fall silent at the crash. A viewer who went on would replace a position that was lost.
    let mut witnesses = small.open_audience(half..half + setup.viewers.min(half)).await?;
    println!("{} viewers play until the crash.\n", witnesses.viewers.len());
    print_table_head();
    let play = async {
        witnesses.play(setup.habits(), BEFORE_CRASH, meter).await;
        Ok(())
    };
    time_unnoticed_job("none", meter, play).await?;
    let restart = async {
        small.node.signal("KILL").await;
        small.node.ended().await;
        small.node = small.serve.start().await;
        small.wait_until_ready().await
    };
    time_job("`kill -9` until ready", meter, restart).await?;
    let positions: Vec<_> = witnesses.positions().collect();
    wait_until_readable(&small.endpoint(), &positions, Duration::ZERO).await?;
    println!("\nThe node has all {} positions.", positions.len());
    Ok(())
}

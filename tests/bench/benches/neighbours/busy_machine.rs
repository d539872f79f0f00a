//! A node that shares all its cores with two busy processes per core.
//!
//! 60,000 viewers report every 10 s through a gateway. No request should fail, the node should always be ready, and
//! the p99 of each 10 s should stay under 2 s.
//!
//! With `--against`, the other build runs too. Both then alternate on the idle machine, with viewers who send their
//! own heartbeats, because a gateway's linger would hide what flushes and compactions cost them.

use std::{path::Path, process::Command, sync::Arc, time::Duration};

use anyhow::Result;
use bench::ratios::median_and_range;
use harness::{ServeCommand, binary};
use load::{
    Audience, Balancer, Connection, Endpoint, Habits, Kind, Meter, Player, Request, Tally, Viewer,
    uuid_profile,
};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::{Neighbour, median, use_cores};

const VIEWERS: u32 = 60_000;
const RATE: u32 = VIEWERS / 10;
const CONNECTIONS: usize = 256;
const BATCH: usize = 100;
const DURATION: Duration = Duration::from_secs(100);

/// The defaults of `playmark-load`.
const EPISODE_PERCENT: u32 = 80;
const ACTION_INTERVAL: Duration = Duration::from_mins(2);

/// Period that has a p99 of its own.
const PERIOD: Duration = Duration::from_secs(10);

const READINESS_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Outcome {
    total: Tally,
    worst_p99: Duration,
    failed_checks: u32,
}

pub(crate) async fn run(against: Option<&Path>, pairs: u32, cores: usize) -> Result<()> {
    use_cores(0..cores);
    let this = Path::new(binary());
    for (name, build) in [("this build", Some(this)), ("the other build", against)] {
        let Some(build) = build else { continue };
        let Outcome { total, worst_p99, failed_checks } = play(build, 2 * cores, Some(BATCH)).await?;
        println!(
            "busy machine, {name}: {} failed reports, {failed_checks} failed checks of /readyz, worst p99 in \
             {PERIOD:?}: {worst_p99:.1?}",
            total.failure_count()
        );
    }
    let Some(other) = against else { return Ok(()) };
    let mut references = Vec::new();
    let mut measured = Vec::new();
    let mut ratios = Vec::new();
    for _ in 0..pairs {
        let reference = p99(&play(other, 0, None).await?.total.without_failures()?);
        let own = p99(&play(this, 0, None).await?.total.without_failures()?);
        references.push(reference);
        measured.push(own);
        ratios.push(own.as_secs_f64() / reference.as_secs_f64());
    }
    println!(
        "idle machine, p99 of the other build and of this one: {:.2?}, {:.2?}; {}",
        median(references),
        median(measured),
        median_and_range(ratios)
    );
    Ok(())
}

async fn play(binary: &Path, busy_processes: usize, batch: Option<usize>) -> Result<Outcome> {
    let home = TempDir::new()?;
    let serve = ServeCommand::with_config(home.path(), "memory_mb = 1024").with_binary(binary.to_owned());
    let node = serve.start_for_players().await;
    let endpoint = Endpoint::http(node.address);
    let balancer = Balancer::single(endpoint.clone(), CONNECTIONS);
    let viewers = (0..VIEWERS as usize).map(|number| Viewer::new(&uuid_profile(number), EPISODE_PERCENT));
    let mut audience =
        Audience { viewers: viewers.collect(), player: Player::SDK, balancer: balancer.into() };
    let habits = Habits { batch, action_interval: Some(ACTION_INTERVAL), ..Habits::at_rate(RATE, VIEWERS) };
    let mut neighbours = Vec::new();
    for _ in 0..busy_processes {
        neighbours.push(Neighbour(Command::new("sh").args(["-c", "while :; do :; done"]).spawn()?));
    }
    let meter = Arc::new(Meter::default());
    audience.open(&meter).await?;

    let mut outcome = Outcome::default();
    let watch = async {
        let mut connection = Connection::new(endpoint);
        loop {
            let began = Instant::now();
            while began.elapsed() < PERIOD {
                sleep(READINESS_INTERVAL).await;
                outcome.failed_checks += u32::from(connection.send(&Request::get("/readyz")).await.is_err());
            }
            outcome.add(&meter.take());
        }
    };
    tokio::select! {
        () = audience.play(habits, DURATION, &meter) => {}
        () = watch => {}
    }
    outcome.add(&meter.take());
    Ok(outcome)
}

impl Outcome {
    fn add(&mut self, period: &Tally) {
        self.worst_p99 = self.worst_p99.max(p99(period));
        self.total.add(period);
    }
}

fn p99(tally: &Tally) -> Duration {
    tally.latencies(Kind::Report).quantile(990)
}

//! `playmark-load` plays viewers against any cluster. `docs/operations/planning.md` shows its use.

mod flags;
mod output;

use std::{process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use futures_util::future::{join_all, try_join_all};
use load::{Audience, Balancer, Choice, Connection, Endpoint, Failure, Meter, Pace, Prefix, Tally, Viewer};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{runtime, signal::ctrl_c, time::sleep};

use crate::{
    flags::{Command, Erase, Run},
    output::{Period, print_failures, with_progress},
};

/// The exit codes. Clap uses 2 for a wrong command line, too.
const PASSED: u8 = 0;
const POSITIONS_MISSING: u8 = 1;
const CANNOT_RUN: u8 = 2;
const REQUESTS_FAILED: u8 = 3;
const TOO_SLOW: u8 = 4;
const INTERRUPTED: u8 = 130;

/// The last line of a run, and its exit code.
struct Verdict {
    line: String,
    code: u8,
}

fn main() -> ExitCode {
    execute(&Command::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        if let Some(Failure { status: Some(401), .. }) = error.downcast_ref() {
            eprintln!(
                "--key-file must contain a credential with the play, read and write scopes for all profiles"
            );
        }
        ExitCode::from(CANNOT_RUN)
    })
}

fn execute(command: &Command) -> Result<ExitCode> {
    // The usual 1,024 files are too few for the connections to four nodes. If this fails, the errors say so.
    let maximum = getrlimit(Resource::Nofile).maximum;
    // macOS has no hard limit, but accepts no soft limit above this.
    let current = maximum.or(Some(10_240));
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    match command {
        Command::Run(flags) => new_runtime(flags.threads)?.block_on(run(flags)),
        Command::Erase(flags) => new_runtime(1)?.block_on(erase(flags)),
    }
}

fn new_runtime(threads: u16) -> Result<runtime::Runtime> {
    let mut builder = if threads == 1 {
        runtime::Builder::new_current_thread()
    } else {
        runtime::Builder::new_multi_thread()
    };
    builder.worker_threads(threads.into()).enable_all().build().context("cannot start threads")
}

async fn run(flags: &Run) -> Result<ExitCode> {
    let regions = flags.cluster.regions()?;
    let credential = flags.cluster.credential()?;
    ensure!(flags.viewers as usize >= regions.len(), "--viewers must be at least the number of regions");
    let prefix = Prefix::random(flags.viewers);
    let audiences = create_audiences(flags, prefix, &regions, credential.as_ref());
    let endpoints = regions.concat();
    for endpoint in &endpoints {
        // A read finds a wrong URL or credential before anything is written.
        let mut connection = Connection::new(endpoint.clone());
        let read = audiences[0].viewers[0].read_row(&mut connection).await;
        read.with_context(|| format!("cannot use {endpoint}"))?;
    }

    // Before the first write, so that the user has it however the run ends.
    let erase_command = flags.cluster.erase_command(prefix);
    eprintln!("This run's profiles begin with {prefix}. To erase them:\n  {erase_command}\n");
    let result = tokio::select! {
        result = measure(flags, audiences, &endpoints) => result,
        Ok(()) = ctrl_c() => {
            Ok(Verdict { line: "interrupted: no positions were checked".to_owned(), code: INTERRUPTED })
        }
    };
    println!("\nto erase this run's profiles: {erase_command}");
    let Verdict { line, code } = result?;
    println!("\n{line}");
    Ok(ExitCode::from(code))
}

/// Divides the viewers among the regions.
fn create_audiences(
    flags: &Run,
    prefix: Prefix,
    regions: &[Vec<Endpoint>],
    credential: Option<&Arc<str>>,
) -> Vec<Audience> {
    let mut audiences = Vec::new();
    for endpoints in regions {
        let balancer = Balancer::new(endpoints.iter().cloned(), Choice::Random, flags.connections.into());
        audiences.push(Audience { viewers: Vec::new(), player: flags.player(), balancer: balancer.into() });
    }
    for (number, profile) in prefix.profiles().enumerate() {
        let mut viewer = Viewer::new(&profile, flags.episode_percent);
        viewer.credential = credential.cloned();
        audiences[number % regions.len()].viewers.push(viewer);
    }
    audiences
}

async fn measure(flags: &Run, mut audiences: Vec<Audience>, endpoints: &[Endpoint]) -> Result<Verdict> {
    let meter = Meter::default();
    let open = try_join_all(audiences.iter_mut().map(|audience| audience.open(&meter)));
    let opened = with_progress("starting the viewers", flags.viewers as usize, &meter, open).await;
    opened.context("cannot start the viewers")?;

    let (whole_run, pace) = play(flags, &mut audiences).await;
    print_failures(&whole_run);
    let is_complete = check(flags, &audiences, endpoints).await;
    let (summary, code) = if !is_complete {
        ("FAILED, positions are missing", POSITIONS_MISSING)
    } else if whole_run.failure_count() > 0 {
        ("FAILED, some requests failed", REQUESTS_FAILED)
    } else if !pace.is_sufficient() {
        ("FAILED, too slow", TOO_SLOW)
    } else {
        ("passed", PASSED)
    };
    Ok(Verdict { line: format!("{summary}: {pace}"), code })
}

/// Plays the viewers, and prints the measurement. Returns the tally with the warm-up, and the pace without it.
async fn play(flags: &Run, audiences: &mut [Audience]) -> (Tally, Pace) {
    let warm_up = Duration::from_secs(flags.warm_up_seconds);
    let duration = Duration::from_secs(flags.seconds);
    let meter = Arc::new(Meter::default());
    let startup_time = audiences[0].startup_time();
    let play = audiences.iter_mut().map(|audience| audience.play(flags.habits(), warm_up + duration, &meter));
    let watch = async {
        sleep(startup_time).await;
        let mut before = Period::start();
        if !warm_up.is_zero() {
            eprintln!("warming up …");
            before.watch(&meter, warm_up).await;
        }
        eprintln!("playing …");
        let mut measured = Period::start();
        measured.watch(&meter, duration).await;
        (before.tally, measured)
    };
    let (_, (mut whole_run, mut measured)) = tokio::join!(join_all(play), watch);
    // The responses that came after the end.
    measured.tally.add(&meter.take());
    let pace = measured.pace(duration);
    measured.print(flags.threads);
    whole_run.add(&measured.tally);
    (whole_run, pace)
}

/// Reads each acknowledged position at each endpoint, and prints the result. Returns whether none is missing.
async fn check(flags: &Run, audiences: &[Audience], endpoints: &[Endpoint]) -> bool {
    let positions: Vec<_> = audiences.iter().flat_map(Audience::positions).collect();
    let patience = Duration::from_secs(flags.patience_seconds);
    let meter = Meter::default();
    let checks = endpoints.iter().map(async |endpoint| {
        let missing = load::check(endpoint, &positions, patience, &meter).await;
        (endpoint, missing)
    });
    let total = positions.len();
    let results =
        with_progress("checking positions", total * endpoints.len(), &meter, join_all(checks)).await;
    let mut is_complete = true;
    for (endpoint, missing) in results {
        let Some(example) = missing.first() else {
            println!("positions: {endpoint} returned all {total} that were acknowledged");
            continue;
        };
        println!(
            "positions: {} of {total} are MISSING at {endpoint}\n  for example, {example}",
            missing.len()
        );
        is_complete = false;
    }
    is_complete
}

async fn erase(Erase { prefix, cluster }: &Erase) -> Result<ExitCode> {
    let balancer = Balancer::new(cluster.regions()?.concat(), Choice::InTurn, 1);
    let credential = cluster.credential()?;
    let meter = Meter::default();
    let total = prefix.profiles().len();
    let erased =
        with_progress("erasing", total, &meter, load::erase(*prefix, &balancer, credential.as_ref(), &meter));
    erased.await.context("cannot erase all profiles; rerun this command to retry")?;
    println!("erased the {total} profiles that begin with {prefix}");
    Ok(ExitCode::SUCCESS)
}

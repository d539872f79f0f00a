//! Measures what the viewers of three cells notice if all nodes of the fourth hang.

use std::{fmt::Write, slice, time::Duration};

use anyhow::{Result, ensure};
use bench::http_client::ResponseTimes;
use rustix::process::Signal;
use tokio::time::Instant;

use crate::{
    Flags, Spread,
    load::{Load, Outcome, Routing, count_accepted},
    machine::{self, Machine},
    service::{Service, equal_cells},
    to_ms, with_commas,
};

/// The index of the cell that hangs.
const FROZEN: usize = 3;

/// Time in which the load and the nodes open their connections.
const WARM_UP: Duration = Duration::from_secs(1);

/// Duration of a phase: the timeout of a health check.
const PHASE: Duration = Duration::from_secs(5);

/// The phases after the freeze. In the first, requests for the frozen cell pile up. Then the nodes reject them
/// at once, and the oldest reach their timeout of 12 s.
const FROZEN_PHASES: u32 = 3;

/// One freeze.
struct Round {
    /// The phase before it, and those after it.
    phases: Vec<Phase>,
    /// Number of idle cores before it.
    spare: f64,
}

/// The requests that were sent in one phase.
struct Phase {
    /// Of the requests for the other cells.
    times: ResponseTimes,
    /// Number of requests for the frozen cell.
    for_frozen: usize,
}

pub(crate) async fn measure(flags: &Flags) -> Result<String> {
    let mut rounds = Vec::new();
    let mut spare_cores = Vec::new();
    for round in 1..=flags.rounds {
        let Round { phases, spare } = measure_round(flags).await?;
        spare_cores.push(spare);
        let p99s: Vec<_> = phases.iter().map(|phase| phase.times.quantile(990)).collect();
        eprintln!("round {round}: p99 of the phases: {p99s:.1?}");
        rounds.push(phases);
    }
    let frozen_phases = || rounds.iter().flat_map(|phases| &phases[1..]);
    let spare = Spread::of(spare_cores).median;
    let warning = machine::warning(spare);
    let mut text = format!(
        "{warning}Each of the nine other nodes got {} heartbeats a second. Rounds: {}. While the cell was frozen, {} requests\n\
         for it failed, and none of the {} for other cells. Before, the machine had {spare:.2} spare cores.\n\n\
         | requests for the other cells | p50 | p99 | p99 relative to before |\n|---|---|---|---|\n",
        with_commas(flags.rate as usize),
        flags.rounds,
        with_commas(frozen_phases().map(|phase| phase.for_frozen).sum()),
        with_commas(frozen_phases().map(|phase| phase.times.count()).sum()),
    );
    for number in 0..=FROZEN_PHASES {
        let name = match number {
            0 => "before".to_owned(),
            _ => format!(
                "{} to {} s after the freeze",
                (PHASE * (number - 1)).as_secs(),
                (PHASE * number).as_secs()
            ),
        };
        let quantile = |phases: &[Phase], per_mille| to_ms(phases[number as usize].times.quantile(per_mille));
        let median = |per_mille| Spread::of(rounds.iter().map(|phases| quantile(phases, per_mille))).median;
        let ratios = rounds.iter().map(|phases| quantile(phases, 990) / to_ms(phases[0].times.quantile(990)));
        let ratio = Spread::of(ratios).as_ratio();
        writeln!(text, "| {name} | {:.2} ms | {:.2} ms | {ratio} |", median(500), median(990))?;
    }
    Ok(text)
}

async fn measure_round(flags: &Flags) -> Result<Round> {
    let service = Service::start(equal_cells(4), 1).await?;
    let mut load = Load::open(slice::from_ref(&service), flags.sessions).await?;
    // The worst case for the other nodes: they get all requests for that cell, without a hint.
    load.avoid(FROZEN);
    count_accepted(load.send(Routing::Any, flags.rate, WARM_UP).await?)?;
    let machine = Machine::watch()?;
    let mut before = load.send(Routing::Any, flags.rate, PHASE).await?;
    before.extend(load.drain().await?);
    let spare = machine.spare_cores()?;

    service.nodes_of(FROZEN).try_for_each(|node| node.signal(Signal::STOP))?;
    let frozen_at = Instant::now();
    let mut after = load.send(Routing::Any, flags.rate, PHASE * FROZEN_PHASES).await?;
    after.extend(load.drain().await?);
    let is_frozen = after.iter().all(|outcome| outcome.cell != FROZEN || outcome.result.is_err());
    ensure!(is_frozen, "the frozen cell has accepted a heartbeat");

    let mut phases = vec![Phase::of(before)?];
    for number in 1..FROZEN_PHASES {
        let end = frozen_at + PHASE * number;
        phases.push(Phase::of(after.extract_if(.., |outcome| outcome.sent_at < end).collect())?);
    }
    phases.push(Phase::of(after)?);
    Ok(Round { phases, spare })
}

impl Phase {
    /// Fails if a request for another cell has failed.
    fn of(mut outcomes: Vec<Outcome>) -> Result<Self> {
        let for_frozen = outcomes.extract_if(.., |outcome| outcome.cell == FROZEN).count();
        let times = ResponseTimes::new(outcomes.iter().map(|outcome| outcome.duration).collect());
        count_accepted(outcomes)?;
        Ok(Self { times, for_frozen })
    }
}

//! Measures what the viewers of three cells notice if all nodes of the fourth hang.

use std::{fmt::Write, slice, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use load::{Kind, Latencies, Meter, Tally};
use rustix::process::Signal;
use tokio::time::{Instant, sleep_until};

use crate::{
    Flags, Spread,
    machine::{self, Machine},
    service::{Service, equal_cells},
    to_ms,
    viewers::{Routing, Viewers},
    with_commas,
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
    /// The latencies of the requests for the other cells: in the phase before it, and in those after it.
    phases: Vec<Latencies>,
    /// Number of requests for the frozen cell, which have all failed.
    failed: u64,
    /// Number of idle cores before it.
    spare: f64,
}

pub(crate) async fn measure(flags: &Flags) -> Result<String> {
    let mut rounds = Vec::new();
    let mut all_failed = 0;
    let mut spare_cores = Vec::new();
    for round in 1..=flags.rounds {
        let Round { phases, failed, spare } = measure_round(flags).await?;
        all_failed += failed;
        spare_cores.push(spare);
        let p99s: Vec<_> = phases.iter().map(|phase| phase.quantile(990)).collect();
        eprintln!("round {round}: p99 of the phases: {p99s:.1?}");
        rounds.push(phases);
    }
    let accepted: u64 = rounds.iter().flat_map(|phases| &phases[1..]).map(Latencies::count).sum();
    let spare = Spread::of(spare_cores).median;
    let warning = machine::warning(spare);
    let mut text = format!(
        "{warning}Each of the nine other nodes got {} heartbeats a second. Rounds: {}. While the cell was frozen, {} requests\n\
         for it failed, and none of the {} for other cells. Before, the machine had {spare:.2} spare cores.\n\n\
         | requests for the other cells | p50 | p99 | p99 relative to before |\n|---|---|---|---|\n",
        with_commas(flags.rate as usize),
        flags.rounds,
        with_commas(all_failed.try_into()?),
        with_commas(accepted.try_into()?),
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
        let quantile = |phases: &[Latencies], per_mille| to_ms(phases[number as usize].quantile(per_mille));
        let median = |per_mille| Spread::of(rounds.iter().map(|phases| quantile(phases, per_mille))).median;
        let ratios = rounds.iter().map(|phases| quantile(phases, 990) / to_ms(phases[0].quantile(990)));
        let ratio = Spread::of(ratios).as_ratio();
        writeln!(text, "| {name} | {:.2} ms | {:.2} ms | {ratio} |", median(500), median(990))?;
    }
    Ok(text)
}

async fn measure_round(flags: &Flags) -> Result<Round> {
    let service = Service::start(equal_cells(4), 1).await?;
    let mut viewers = Viewers::open(slice::from_ref(&service), flags.sessions).await?;
    // The worst case for the other nodes: they get all requests for that cell, without a hint.
    viewers.route(Routing::Any, flags.rate, Some(FROZEN))?;
    viewers.play(WARM_UP).await?;
    let frozen = Arc::new(Meter::default());
    let others = Arc::new(Meter::default());
    let meter_of = |cell| if cell == FROZEN { &frozen } else { &others };
    let machine = Machine::watch()?;
    viewers.play_with_meters(PHASE, meter_of).await;
    let spare = machine.spare_cores()?;
    frozen.take().without_failures()?;
    let mut phases = vec![latencies(others.take())?];

    service.nodes_of(FROZEN).try_for_each(|node| node.signal(Signal::STOP))?;
    let frozen_at = Instant::now();
    // A request belongs to the phase in which it ends.
    let end_phases = async {
        for number in 1..FROZEN_PHASES {
            sleep_until(frozen_at + PHASE * number).await;
            phases.push(latencies(others.take())?);
        }
        anyhow::Ok(())
    };
    let ((), ended) = tokio::join!(viewers.play_with_meters(PHASE * FROZEN_PHASES, meter_of), end_phases);
    ended?;
    phases.push(latencies(others.take())?);
    let for_frozen = frozen.take();
    ensure!(for_frozen.requests == 0, "the frozen cell has accepted a heartbeat");
    Ok(Round { phases, failed: for_frozen.failure_count(), spare })
}

/// Fails if a request has failed.
fn latencies(tally: Tally) -> Result<Latencies> {
    Ok(tally.without_failures()?.latencies(Kind::Report))
}

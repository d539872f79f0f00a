//! Random commands, reproducible by their seed.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, ensure};
use playmark_util::plural::counted;
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep_until};

use super::Controller;
use crate::control::{Command, Outcome, OutputSender};

/// Range of the time between two commands.
const PAUSE_MS: std::ops::Range<u64> = 1_000..6_000;

/// Maximum duration: one day.
const MINUTES_MAX: f64 = 1_440.0;

/// A command, and when to execute it after the start.
#[derive(Clone, PartialEq, Debug)]
struct Planned {
    after: Duration,
    command: Command,
}

/// Plans the commands for these regions and nodes.
fn plan(seed: u64, minutes: f64, regions: &[String], nodes: &[String]) -> Vec<Planned> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let end = Duration::from_secs_f64(minutes * 60.0);
    let mut after = Duration::ZERO;
    let mut planned = Vec::new();
    loop {
        after += Duration::from_millis(rng.random_range(PAUSE_MS));
        if after >= end {
            return planned;
        }
        if let Some(command) = random_command(&mut rng, regions, nodes) {
            planned.push(Planned { after, command });
        }
    }
}

/// Chooses a random command. Returns `None` if it needs two regions and there is only one.
fn random_command(rng: &mut ChaCha8Rng, regions: &[String], nodes: &[String]) -> Option<Command> {
    let roll = rng.random_range(0..100);
    let node = nodes.choose(rng)?.clone();
    let from = regions.choose(rng)?.clone();
    let others: Vec<_> = regions.iter().filter(|&item| *item != from).cloned().collect();
    let one_way = rng.random_bool(0.3);
    let to = others.choose(rng).cloned();
    let delay_ms = rng.random_range(50..800);
    let percent = rng.random_range(1..15);
    Some(match roll {
        0..25 => Command::Partition { from, to: Some(to?), one_way },
        25..35 => {
            Command::Slow { from, to: to?, delay_ms: Some(f64::from(delay_ms)), rate_mbit: None, one_way }
        }
        35..45 => Command::Loss { from, to: to?, percent: f64::from(percent), one_way },
        45..65 => Command::Heal { from: None, to: None },
        65..75 => Command::Kill { name: node },
        75..82 => Command::Pause { name: node },
        82..97 => Command::Start { name: node },
        _ => Command::Skew { name: node, offset_ms: i64::from(delay_ms) * if one_way { -1 } else { 1 } },
    })
}

impl Controller {
    /// Executes random commands, then heals and starts everything and checks that all regions
    /// converge.
    pub(super) async fn chaos(&self, seed: u64, minutes: f64, output: &OutputSender) -> Result<Outcome> {
        ensure!(minutes > 0.0 && minutes <= MINUTES_MAX, "--minutes must be between 0 and {MINUTES_MAX}");
        let regions: Vec<_> =
            self.cluster.topology().regions.iter().map(|region| region.name.to_string()).collect();
        let nodes: Vec<_> = self.cluster.nodes().iter().map(|(name, _)| name.to_string()).collect();
        let planned = plan(seed, minutes, &regions, &nodes);
        let mut skewed = BTreeSet::new();
        let started_at = Instant::now();
        let commands = counted(planned.len(), "command", "commands");
        let duration = counted(minutes, "minute", "minutes");
        self.log(output, format!("chaos with seed {seed}: {commands} in {duration}")).await;
        for Planned { after, command } in planned {
            sleep_until(started_at + after).await;
            self.log(output, format!("chaos: {}", command.command_line())).await;
            if let Command::Skew { name, .. } = &command {
                skewed.insert(name.clone());
            }
            // Commands may fail while the cluster is broken. Only the final outcome counts.
            Box::pin(self.run_command(&command, output)).await;
        }
        sleep_until(started_at + Duration::from_secs_f64(minutes * 60.0)).await;
        self.log(output, "chaos finished: healing all links and starting all nodes".to_owned()).await;
        // Links first, because each command waits until all regions converge.
        self.cluster.heal_all();
        for name in nodes {
            Box::pin(self.run_command(&Command::Start { name }, output)).await;
        }
        for name in skewed {
            Box::pin(self.run_command(&Command::Skew { name, offset_ms: 0 }, output)).await;
        }
        let outcome = Box::pin(self.run_command(&Command::Heal { from: None, to: None }, output)).await;
        // A check leaves out the nodes that have not started again.
        Ok(if self.cluster.do_all_run() { outcome } else { Outcome::Failed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|&name| name.to_owned()).collect()
    }

    #[test]
    fn the_seed_determines_the_commands() {
        let regions = names(&["eu", "us", "ap"]);
        let nodes = names(&["eu-1", "us-1", "ap-1"]);
        let commands = plan(7, 5.0, &regions, &nodes);
        assert_eq!(commands, plan(7, 5.0, &regions, &nodes));
        assert_ne!(commands, plan(8, 5.0, &regions, &nodes));
        assert!(commands.len() > 40, "{} commands in five minutes", commands.len());
        assert!(commands.iter().all(|item| item.after < Duration::from_mins(5)));
    }

    #[test]
    fn chooses_all_kinds_of_commands_but_never_partitions_a_single_region() {
        let planned = plan(1, 60.0, &names(&["eu", "us"]), &names(&["eu-1", "us-1"]));
        let kinds: BTreeSet<_> = planned
            .iter()
            .map(|item| item.command.command_line().split(' ').next().unwrap_or_default().to_owned())
            .collect();
        assert_eq!(kinds.len(), 8, "{kinds:?}");
        let one_region = plan(1, 60.0, &names(&["eu"]), &names(&["eu-1"]));
        assert!(!one_region.is_empty());
        assert!(!one_region.iter().any(|item| matches!(item.command, Command::Partition { .. })));
    }
}

//! Executes the commands.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::Instant;

use super::{CHECK_TIMEOUT, CONVERGENCE_TIMEOUT, Controller, format_list};
use crate::{
    control::{Command, Outcome, OutputSender},
    convergence::VersionVector,
    local::{Directions, player_partition_name},
    topology::PLAYERS,
    wan::LinkChange,
};

const fn directions(one_way: bool) -> Directions {
    if one_way { Directions::OneWay } else { Directions::Both }
}

impl Controller {
    pub(super) async fn dispatch(&self, command: &Command, output: &OutputSender) -> Result<Outcome> {
        match command {
            Command::Partition { from, to: None, .. } => {
                ensure!(self.cluster.topology().regions.len() > 1, "this cluster has only one region");
                let partitioned = self.cluster.isolate(from)?;
                self.log(output, format_list("partitioned", &partitioned, "already partitioned")).await;
                let waited_ms = self.wait_until_isolated(from).await?.as_millis();
                self.finish(output, format!("all nodes noticed after {waited_ms} ms: {from} is isolated"))
                    .await
            }
            Command::Partition { from, to: Some(to), one_way } if to == PLAYERS => {
                ensure!(!one_way, "--one-way needs two regions");
                let partitioned =
                    self.cluster.isolate_from_players(from)?.then(|| player_partition_name(from));
                self.log(output, format_list("partitioned", partitioned.as_slice(), "already partitioned"))
                    .await;
                let note = format!(
                    "this affects only simulated players: to cut off your app too, use `cluster/ctl pause {from}`"
                );
                self.finish(output, note).await
            }
            Command::Partition { from, to: Some(to), one_way } => {
                let partitioned = self.cluster.partition(from, to, directions(*one_way))?;
                self.finish(output, format_list("partitioned", &partitioned, "already partitioned")).await
            }
            Command::Slow { from, to, delay_ms, rate_mbit, one_way } => {
                let change = slow_change(*delay_ms, *rate_mbit)?;
                let slowed = self.cluster.alter(from, to, directions(*one_way), change)?;
                self.finish(output, format_list("slowed", &slowed, "")).await
            }
            Command::Loss { from, to, percent, one_way } => {
                ensure!((0.0..=100.0).contains(percent), "PERCENT must be between 0 and 100");
                let change = LinkChange { loss_percent: Some(*percent), ..LinkChange::default() };
                let lossy = self.cluster.alter(from, to, directions(*one_way), change)?;
                self.finish(output, format_list(&format!("{percent} % packet loss:"), &lossy, "")).await
            }
            Command::Heal { from, to } => self.heal(from.as_deref(), to.as_deref(), output).await,
            Command::Url { region } => {
                output.send(self.cluster.url(region)?).await;
                Ok(Outcome::Done)
            }
            Command::Status => self.send_status(output).await,
            Command::Check => {
                let before = VersionVector::merge_all(&self.cluster).await;
                let timeout = if self.has_fault() { CHECK_TIMEOUT } else { CONVERGENCE_TIMEOUT };
                Ok(self.check_convergence(&before, Instant::now(), timeout, output).await)
            }
            Command::Chaos { seed, minutes } => self.chaos(*seed, *minutes, output).await,
            Command::Diagnostics => self.write_diagnostics(output).await,
            Command::Kill { name } => {
                let killed = self.cluster.kill(name).await?;
                self.finish(output, format_list("killed", &killed, "already down")).await
            }
            Command::Pause { name } => {
                let paused = self.cluster.pause(name).await?;
                self.finish(output, format_list("paused", &paused, "not running")).await
            }
            Command::Remove { name } => {
                let removed = self.cluster.remove(name).await?;
                self.finish(output, format!("removed {removed}")).await
            }
            Command::Start { name } => self.start(name, output).await,
            Command::Wipe { name } => self.wipe(name, output).await,
            Command::Skew { name, offset_ms } => self.skew(name, *offset_ms, output).await,
            Command::Add { region } => self.add(region, output).await,
        }
    }

    async fn heal(&self, from: Option<&str>, to: Option<&str>, output: &OutputSender) -> Result<Outcome> {
        let before = VersionVector::merge_all(&self.cluster).await;
        let healed = match (from, to) {
            (Some(from), Some(PLAYERS)) => {
                Vec::from_iter(self.cluster.heal_players(from)?.then(|| player_partition_name(from)))
            }
            (Some(from), Some(to)) => self.cluster.heal(from, to)?.iter().map(ToString::to_string).collect(),
            (Some(region), None) => {
                self.cluster.heal_region(region)?.iter().map(ToString::to_string).collect()
            }
            (None, _) => self.cluster.heal_all(),
        };
        let since = Instant::now();
        self.log(output, format_list("healed", &healed, "nothing to heal")).await;
        self.finish_repair(&before, since, output).await
    }

    async fn start(&self, name: &str, output: &OutputSender) -> Result<Outcome> {
        let before = VersionVector::merge_all(&self.cluster).await;
        let since = Instant::now();
        let started = self.cluster.start_nodes(name).await?;
        self.log(output, format_list(&format!("ready {}", after(since)), &started, "already running")).await;
        self.finish_repair(&before, since, output).await
    }

    async fn wipe(&self, name: &str, output: &OutputSender) -> Result<Outcome> {
        // Writes that only this disk had are lost.
        let before = VersionVector::merge_others(&self.cluster, name).await;
        let since = Instant::now();
        let wiped = self.cluster.wipe(name).await?;
        self.log(output, format!("ready with an empty disk {} {wiped}", after(since))).await;
        self.finish_repair(&before, since, output).await
    }

    async fn skew(&self, name: &str, offset_ms: i64, output: &OutputSender) -> Result<Outcome> {
        let before = VersionVector::merge_all(&self.cluster).await;
        let since = Instant::now();
        let skewed = self.cluster.skew(name, offset_ms).await?;
        let text = format!("ready with a clock offset of {offset_ms} ms {} {skewed}", after(since));
        self.log(output, text).await;
        self.finish_repair(&before, since, output).await
    }

    async fn add(&self, region: &str, output: &OutputSender) -> Result<Outcome> {
        let before = VersionVector::merge_all(&self.cluster).await;
        let since = Instant::now();
        let added = self.cluster.add(region).await?;
        self.log(output, format!("ready {} {added}, {}", after(since), self.cluster.node_url(&added))).await;
        self.finish_repair(&before, since, output).await
    }

    /// Waits until the regions have converged. If no fault remains, also waits until reads no longer warn of one.
    async fn finish_repair(
        &self,
        before: &VersionVector,
        since: Instant,
        output: &OutputSender,
    ) -> Result<Outcome> {
        let outcome = self.check_convergence(before, since, self.convergence_timeout(), output).await;
        if outcome == Outcome::Done && !self.has_fault() {
            self.wait_until_all_reachable().await?;
        }
        Ok(outcome)
    }

    async fn finish(&self, output: &OutputSender, text: String) -> Result<Outcome> {
        self.log(output, text).await;
        Ok(Outcome::Done)
    }

    async fn send_status(&self, output: &OutputSender) -> Result<Outcome> {
        for line in self.status().await? {
            output.send(line).await;
        }
        Ok(Outcome::Done)
    }
}

fn after(since: Instant) -> String {
    format!("after {} ms:", since.elapsed().as_millis())
}

fn slow_change(delay_ms: Option<f64>, rate_mbit: Option<f64>) -> Result<LinkChange> {
    ensure!(delay_ms.is_some() || rate_mbit.is_some(), "specify --delay-ms, --rate-mbit, or both");
    ensure!(
        delay_ms.is_none_or(|ms| (0.0..=60_000.0).contains(&ms)),
        "--delay-ms must be between 0 and 60000"
    );
    ensure!(rate_mbit.is_none_or(|rate| rate > 0.0 && rate.is_finite()), "--rate-mbit must be above 0");
    let delay = delay_ms.map(|ms| Duration::from_secs_f64(ms / 1e3));
    Ok(LinkChange { delay, rate_mbit, loss_percent: None })
}

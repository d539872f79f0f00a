//! `cluster soak`: runs a cluster with random faults for hours or days, and regularly compares every
//! position in every region with what the viewers know.
//!
//! A run consists of phases. In each, faults of all kinds happen at random moments. Then everything
//! is repaired, all nodes must converge, and the [checker](crate::history::check) judges the phase's
//! history. Each phase begins with what the last one proved, so memory is bounded, and a later run can
//! continue with the same data. Meanwhile a crowd of viewers puts the nodes under load, and makes checks of its own.
//!
//! After every tenth phase, and at the end, viewers only play on. The stores must not grow then.

mod crowd;
mod faults;
mod growth;
mod old_titles;
mod positions;
mod totals;
mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    pin::Pin,
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use playmark_util::plural::counted;
use tokio::time::{Instant, sleep};

use self::{
    crowd::Crowd,
    faults::{Faults, Target},
    growth::Growth,
    totals::Totals,
};
use crate::{
    convergence::Title,
    history::{self, Action, Answer, Operation, Recorder, Verdict},
    local::{self, LocalCluster, ProcessState, StateDir},
    topology::Topology,
    up::shutdown_signal,
    viewers::{self, Viewers},
};

/// Maximum number of operations in a phase. 150 viewers need a tenth of that.
const OPERATIONS_MAX: usize = 200_000;

/// Factor by which viewers change devices more often than normal.
const HASTE: f64 = 3.0;

/// Percentage of sessions after which the viewer erases the title.
const ERASE_PERCENT: f64 = 10.0;

/// Number of phases after which the stores are checked for growth.
const PHASES_PER_GROWTH_CHECK: u64 = 10;

/// Number of histories kept. Those with differences are kept in addition.
const HISTORIES_KEPT: u64 = 5;

/// Run a cluster with random faults until Ctrl-C, checking every position after each phase.
#[derive(Clone, Debug, Args)]
pub struct Soak {
    /// Directory for the data and report. Reuse it to resume an earlier run.
    dir: PathBuf,
    /// Built-in topology name or topology file.
    #[arg(long, default_value = "three-by-two")]
    topology: String,
    /// Number of viewers whose requests are all recorded.
    #[arg(long, default_value_t = 150)]
    viewers: usize,
    /// Number of extra viewers reporting every 10 s through a gateway. Large crowds need a release build.
    #[arg(long, value_name = "VIEWERS", default_value_t = 2_000)]
    crowd: u32,
    /// Number of titles to store before the first fault. Each check reads a sample of them.
    #[arg(long, value_name = "N", default_value_t = 0)]
    old_titles: u64,
    /// Run the first node in this existing cgroup, and let it size its caches from the cgroup's memory limit.
    #[arg(long, value_name = "DIR")]
    cgroup: Option<PathBuf>,
    /// Seconds of faults before each check.
    #[arg(long, value_name = "S", default_value_t = 60)]
    phase_s: u64,
    /// Stop after this many checks, or after the first one that finds a difference.
    #[arg(long, value_name = "N")]
    checks: Option<u64>,
    /// Also write the report to this file.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Path to the playmark binary. Defaults to the one next to this program.
    #[arg(long, env = "PLAYMARK_BIN")]
    binary: Option<PathBuf>,
}

/// A running soak.
struct Run {
    options: Soak,
    cluster: LocalCluster,
    /// Process id of the first node, which must last for the whole run.
    spared_pid: u32,
    faults: Faults,
    crowd: Crowd,
    totals: Totals,
    /// Operations that explain the positions at the start of the phase.
    known: Vec<Operation>,
    titles: BTreeSet<Title>,
    started_at: Instant,
    /// Duration of earlier runs.
    earlier_s: u64,
}

/// Runs until a signal arrives, or until all `checks` are done. Fails if a position differed, a store
/// has leaked, or the first node has exited.
pub async fn run(options: Soak) -> Result<ExitCode> {
    let mut stop = std::pin::pin!(shutdown_signal()?);
    let mut run = Run::start(options).await?;
    let differences = run.totals.different;
    run.check_earlier_positions().await?;
    let last_check = run.options.checks.map_or(u64::MAX, |checks| run.totals.phases + checks);
    let viewers = Viewers::start_recorded(&run.cluster, Recorder::new(OPERATIONS_MAX));
    loop {
        run.crowd.start(&run.cluster);
        let is_stopped = run.inject_faults(&viewers, stop.as_mut()).await;
        run.faults.repair(&run.cluster).await?;
        run.crowd.stop().await?;
        let _paused = viewers.pause().await;
        run.finish_phase(viewers.recorder()).await?;
        let is_last = run.totals.phases >= last_check;
        if !is_stopped && (is_last || run.totals.phases.is_multiple_of(PHASES_PER_GROWTH_CHECK)) {
            run.check_growth().await?;
        }
        let has_found = run.options.checks.is_some() && run.totals.different > differences;
        if is_stopped || has_found || is_last {
            // Before the viewers continue, so that the last check remains true.
            run.cluster.shut_down().await;
            break;
        }
    }
    run.totals.is_checked = true;
    run.save()?;
    println!("stopped; rerun the command to resume");
    Ok(if run.totals.different == differences { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Run {
    async fn start(options: Soak) -> Result<Self> {
        fs::create_dir_all(options.dir.join("histories"))?;
        let mut totals = Totals::load(&options.dir.join("totals.json"))?;
        totals.runs += 1;
        let mut topology = Topology::load(&options.topology)?;
        // Its faults and its checker assume that every node has all data.
        anyhow::ensure!(topology.cells.is_empty(), "the soak test is not supported with cells");
        // A new seed for each run, because session ids must not repeat.
        topology.seed = topology.seed.wrapping_add(totals.runs);
        for region in &mut topology.regions {
            region.http_port = 0;
        }
        let spec = &mut topology.viewers;
        spec.count = options.viewers;
        spec.haste = HASTE;
        spec.erase_percent = ERASE_PERCENT;
        spec.heartbeat_interval_ms = 1_000;
        spec.heartbeat_interval_max_ms = Some(10_000);
        spec.check()?;
        let binary = options.binary.clone().map_or_else(local::binary, Ok)?;
        let state_dir = StateDir::open(options.dir.join("cluster"))?;
        println!(
            "starting {} in {} …",
            counted(topology.nodes().len(), "node", "nodes"),
            options.dir.display()
        );
        let faults = Faults::new(topology.seed, &totals.faults);
        let titles = viewers::all_titles(options.viewers).into_iter().collect();
        let cluster = LocalCluster::start(topology, &binary, state_dir).await?;
        let (spared, _) = &cluster.nodes()[0];
        if let Some(cgroup) = &options.cgroup {
            cluster.restart_in_cgroup(&spared.to_string(), cgroup).await?;
        }
        let spared_pid = spared_pid(&cluster).with_context(|| format!("{spared} has exited"))?;
        if options.old_titles > totals.old_titles {
            println!("storing {} …", counted(options.old_titles, "old title", "old titles"));
            old_titles::write(cluster.api(), &cluster.node_url(spared), options.old_titles).await?;
            totals.old_titles = options.old_titles;
        }
        let earlier_s = totals.seconds;
        Ok(Self {
            crowd: Crowd::new(options.crowd),
            options,
            cluster,
            spared_pid,
            faults,
            totals,
            known: Vec::new(),
            titles,
            started_at: Instant::now(),
            earlier_s,
        })
    }

    /// Compares all positions with those at the end of the last run. If that was killed, accepts what
    /// all regions return.
    async fn check_earlier_positions(&mut self) -> Result<()> {
        let known = self.options.dir.join("known.jsonl");
        if self.totals.is_checked {
            self.known = history::load(&known)?;
            self.restart_clock();
            self.titles.extend(self.known.iter().filter_map(Operation::title).cloned());
        }
        let reads = self.read_at_rest(&Recorder::new(0)).await?;
        if !self.totals.is_checked {
            self.known = positions::accept(&reads);
        }
        self.totals.is_checked = false;
        self.check(reads).await?;
        self.restart_clock();
        self.save()
    }

    /// Prepares the known operations for a history with another clock.
    fn restart_clock(&mut self) {
        for operation in &mut self.known {
            operation.forget_time();
        }
    }

    /// Injects faults until the phase is over. Returns whether the soak has to stop.
    async fn inject_faults(
        &mut self,
        viewers: &Viewers,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> bool {
        let end = Instant::now() + Duration::from_secs(self.options.phase_s);
        let recorder = viewers.recorder();
        let mut result = self
            .faults
            .start_phase(Target { cluster: &self.cluster, recorder, crowd: &mut self.crowd })
            .await;
        loop {
            match result {
                Ok(Some(fault)) => *self.totals.faults.entry(fault.name().to_owned()).or_default() += 1,
                Ok(None) => {}
                // For example, the node was down already.
                Err(error) => println!("not injected: {error:#}"),
            }
            tokio::select! {
                () = stop.as_mut() => return true,
                () = sleep(self.faults.pause()) => {}
            }
            if Instant::now() > end || recorder.is_full() {
                return false;
            }
            result =
                self.faults.step(Target { cluster: &self.cluster, recorder, crowd: &mut self.crowd }).await;
        }
    }

    /// Waits until all nodes have converged, and checks the phase's history. The viewers must be paused.
    async fn finish_phase(&mut self, recorder: &Recorder) -> Result<()> {
        let reads = self.read_at_rest(recorder).await?;
        ensure!(!recorder.is_full(), "too many requests in a phase: use fewer viewers");
        let mut operations = recorder.take();
        for operation in &operations {
            match operation.action {
                Action::Report { answer: Answer::Ok | Answer::Deferred, .. } => self.totals.heartbeats += 1,
                Action::Erase { answer: Answer::Ok, .. } => self.totals.erasures += 1,
                Action::Report { .. } | Action::Erase { .. } | Action::Read { .. } | Action::LoseDisk => {}
            }
        }
        operations.extend(reads);
        self.check_crowd().await;
        self.check(operations).await?;
        self.check_spared_node();
        self.totals.seconds = self.seconds();
        self.totals.measure(self.measure(), usage::take_peak_mb(self.spared_pid));
        self.save()
    }

    /// Checks that no store grows while the crowd plays on. The other viewers must be paused.
    async fn check_growth(&mut self) -> Result<()> {
        let period = Duration::from_secs(self.options.phase_s);
        let growths = Growth::measure(&self.cluster, &mut self.crowd, period).await?;
        for leak in growths.iter().filter_map(|growth| growth.find_leak(self.options.crowd)) {
            println!("DIFFERENT: {leak}");
            self.totals.add_difference(format!("phase {}: {leak}", self.totals.phases));
        }
        self.totals.growth_checks += 1;
        self.totals.growths = growths;
        self.save()
    }

    /// Checks that the first node has not crashed or run out of memory. The repair would have restarted it.
    fn check_spared_node(&mut self) {
        let pid = spared_pid(&self.cluster);
        if pid != Some(self.spared_pid) {
            let difference = "the first node exited: see its log and the kernel's";
            println!("DIFFERENT: {difference}");
            self.totals.add_difference(format!("phase {}: {difference}", self.totals.phases));
            self.spared_pid = pid.unwrap_or(self.spared_pid);
        }
    }

    async fn check_crowd(&mut self) {
        let old_titles = old_titles::sample(self.totals.old_titles, self.totals.phases);
        let verdict = self.crowd.check(&self.cluster, &old_titles).await;
        self.totals.crowd_heartbeats += verdict.heartbeats;
        self.totals.witnesses += verdict.compared;
        self.totals.replicated_witnesses += verdict.replicated;
        for difference in verdict.differences {
            println!("DIFFERENT: {difference}");
            self.totals.add_difference(format!("phase {}: {difference}", self.totals.phases));
        }
    }

    /// Waits until all nodes have converged, and reads all positions in all regions.
    async fn read_at_rest(&mut self, recorder: &Recorder) -> Result<Vec<Operation>> {
        let titles: Vec<_> = self.titles.iter().cloned().collect();
        let (reads, converged_after) = positions::read_at_rest(&self.cluster, &titles, recorder).await?;
        self.totals.add_convergence(converged_after);
        Ok(reads)
    }

    /// Checks the operations since the last check, and remembers what they prove.
    async fn check(&mut self, operations: Vec<Operation>) -> Result<()> {
        let mut history = std::mem::take(&mut self.known);
        history.extend(operations);
        let number = self.totals.phases;
        let dir = self.options.dir.join("histories");
        history::save(&dir.join(format!("{number}.jsonl")), &history)?;
        if let Some(old) = number.checked_sub(HISTORIES_KEPT) {
            // It is missing if it was kept under another name.
            let _ = fs::remove_file(dir.join(format!("{old}.jsonl")));
        }
        let Verdict { compared, violations, remaining } = history::check(&history);
        for violation in &violations {
            println!("DIFFERENT: {violation}");
            self.totals.add_difference(format!("phase {number}: {violation}"));
        }
        self.known = remaining;
        if !violations.is_empty() {
            history::save(&dir.join(format!("{number}-different.jsonl")), &history)?;
            println!("requests saved to histories/{number}-different.jsonl: run cluster check-history FILE");
            let titles: BTreeSet<_> = violations.into_iter().map(|violation| violation.title).collect();
            let explanations = positions::explain(&self.cluster, &titles).await;
            fs::write(dir.join(format!("{number}-explained.jsonl")), explanations)?;
            // Reports each difference once.
            self.known.retain(|operation| !operation.concerns(&titles));
            self.known
                .extend(positions::accept(history.iter().filter(|operation| operation.concerns(&titles))));
        }
        self.totals.positions += u64::try_from(compared)?;
        self.totals.phases += 1;
        Ok(())
    }

    /// Saves the totals, the known positions and the report.
    fn save(&mut self) -> Result<()> {
        self.totals.seconds = self.seconds();
        history::save(&self.options.dir.join("known.jsonl"), &self.known)?;
        self.totals.save(&self.options.dir.join("totals.json"))?;
        let report = self.totals.to_markdown(&self.describe());
        let own_report = self.options.dir.join("report.md");
        for file in [Some(&own_report), self.options.report.as_ref()].into_iter().flatten() {
            crate::files::replace(file, &report)?;
        }
        let Totals { phases, heartbeats, positions, different, .. } = &self.totals;
        let checks = counted(phases, "check", "checks");
        let heartbeats = counted(heartbeats, "heartbeat", "heartbeats");
        let positions = counted(positions, "position", "positions");
        println!("{checks}, {heartbeats}, {positions} compared, {different} different");
        Ok(())
    }

    /// Duration of all runs.
    fn seconds(&self) -> u64 {
        self.earlier_s + self.started_at.elapsed().as_secs()
    }

    fn describe(&self) -> String {
        let Soak { topology, viewers, crowd, phase_s, .. } = &self.options;
        let rate = u64::from(*crowd) / crowd::INTERVAL.as_secs();
        let (spared, _) = &self.cluster.nodes()[0];
        format!(
            "`cluster/scripts/soak DIR --topology {topology} --viewers {viewers} --crowd {crowd}` generated this page. \
             The viewers recorded every request. The crowd sent {rate} heartbeats per second in batches, except \
             during checks. Requests alternated between a region's nodes. After every {phase_s} s of random faults, \
             everything was repaired and all positions in all regions were compared with what had been \
             acknowledged. No fault restarts `{spared}`. `cluster/README.md` explains the checks."
        )
    }

    /// Memory and disk space of all processes in megabytes.
    fn measure(&self) -> BTreeMap<String, (u64, u64)> {
        let mut megabytes = BTreeMap::from([("soak".to_owned(), (usage::memory_mb("self"), 0))]);
        for (name, state) in self.cluster.nodes() {
            let pid = if let ProcessState::Running { pid } = state { pid.to_string() } else { String::new() };
            let data = self.cluster.dir().join("nodes").join(name.to_string()).join("data");
            megabytes.insert(name.to_string(), (usage::memory_mb(&pid), usage::disk_mb(Path::new(&data))));
        }
        megabytes
    }
}

/// Process id of the first node, which no fault restarts.
fn spared_pid(cluster: &LocalCluster) -> Option<u32> {
    match cluster.nodes()[0].1 {
        ProcessState::Running { pid } | ProcessState::Paused { pid } => Some(pid),
        ProcessState::Down { .. } => None,
    }
}

//! `cluster up`: runs a local cluster with viewers, a status board, and a socket for commands.

mod chaos;
mod commands;
mod diagnostics;
mod unreachable;

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, ensure};
use clap::Args;
use playmark_util::plural::counted;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::Mutex,
    time::{Instant, MissedTickBehavior, interval},
};

use self::diagnostics::History;
use crate::{
    api,
    board::Board,
    control::{self, Command, ControlSocket, Execute, Outcome, OutputSender},
    convergence::{self, Convergence, Title, VersionVector},
    local::{self, KILLED, LocalCluster, ProcessState, StateDir},
    terminal::Terminal,
    topology::Topology,
    viewers::{ViewerStats, Viewers},
    web::{CommandLog, ConsoleBackend, ConsoleServer},
};

/// Convergence timeout after a heal or a start. Nodes redial within seconds.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_mins(1);

/// Convergence timeout while another link is partitioned. A third region can relay the writes in that time.
const CONVERGENCE_TIMEOUT_IF_PARTITIONED: Duration = Duration::from_secs(15);

/// Convergence timeout of the check command during a fault. It is short, because a partition should show soon.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time that viewers are paused while answers are compared.
const VIEWERS_PAUSED_MAX: Duration = Duration::from_secs(10);

/// Maximum number of titles compared, evenly chosen.
const TITLES_COMPARED_MAX: usize = 2_000;

/// Maximum number of titles checked for lost heartbeats, evenly chosen.
const TITLES_CHECKED_FOR_LOSS_MAX: usize = 500;

const BOARD_INTERVAL: Duration = Duration::from_secs(1);

/// Start a cluster and show its state until Ctrl-C.
#[derive(Clone, Debug, Args)]
pub struct Up {
    /// Built-in topology name or topology file.
    #[arg(default_value = "three-regions")]
    topology: String,
    /// Keep the previous cluster's data instead of deleting it.
    #[arg(long)]
    keep: bool,
    /// Number of viewers. Overrides the topology.
    #[arg(long)]
    viewers: Option<usize>,
    /// Player heartbeat interval in milliseconds.
    #[arg(long, value_name = "MS")]
    heartbeat_interval_ms: Option<u64>,
    /// Maximum heartbeat interval. Each device picks one between --heartbeat-interval-ms and this.
    #[arg(long, value_name = "MS")]
    heartbeat_interval_max_ms: Option<u64>,
    /// Path to the playmark binary. Defaults to the one next to this program.
    #[arg(long, env = "PLAYMARK_BIN")]
    binary: Option<PathBuf>,
}

/// Executes commands on a running cluster with viewers, and shows its state.
#[derive(Debug)]
struct Controller {
    cluster: LocalCluster,
    viewers: Viewers,
    terminal: Terminal,
    board: Mutex<Board>,
    console: ConsoleServer,
    topology: String,
    command_log: CommandLog,
    history: History,
}

/// Starts a cluster and runs it until a signal arrives.
pub async fn run(up: Up) -> Result<ExitCode> {
    let dir = control::state_dir();
    ensure!(
        !control::is_running(&dir).await,
        "a cluster is already running in {}: stop it, or choose another directory with PLAYMARK_CLUSTER_DIR",
        dir.display()
    );
    let mut shutdown_signal = std::pin::pin!(shutdown_signal()?);
    let state_dir = StateDir::open(dir)?;
    // It exists as long as any node may run, so that no second cluster starts in this directory.
    let control = ControlSocket::bind(state_dir.path())?;
    let started = tokio::select! {
        started = start(&up, state_dir) => started?,
        () = &mut shutdown_signal => return Ok(ExitCode::SUCCESS),
    };
    let controller = Arc::new(started);
    tokio::select! {
        () = control.run(Arc::clone(&controller)) => {}
        () = controller.run_board() => {}
        () = controller.console.run(Arc::clone(&controller)) => {}
        () = &mut shutdown_signal => {}
    }
    controller.terminal.print_message("shutting down …");
    controller.cluster.shut_down().await;
    controller.console.withdraw_url();
    drop(control);
    controller.terminal.print_message(&format!(
        "stopped; logs and data remain in {} until the next start",
        controller.cluster.dir().display()
    ));
    Ok(ExitCode::SUCCESS)
}

/// Resolves on Ctrl-C, on SIGTERM, or when the terminal closes.
pub(crate) fn shutdown_signal() -> Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

async fn start(up: &Up, state_dir: StateDir) -> Result<Controller> {
    let mut topology = Topology::load(&up.topology)?;
    let viewers = &mut topology.viewers;
    viewers.count = up.viewers.unwrap_or(viewers.count);
    if let Some(ms) = up.heartbeat_interval_ms {
        viewers.heartbeat_interval_ms = ms;
        viewers.heartbeat_interval_max_ms = None;
    }
    viewers.heartbeat_interval_max_ms = up.heartbeat_interval_max_ms.or(viewers.heartbeat_interval_max_ms);
    viewers.check()?;
    let binary = up.binary.clone().map_or_else(local::binary, Ok)?;
    let terminal = Terminal::stdout();
    let dir = state_dir.path().display();
    let nodes = counted(topology.nodes().len(), "node", "nodes");
    terminal.print_message(&format!("starting {nodes} in {dir} …"));
    if !up.keep {
        state_dir.delete_earlier_cluster()?;
    }
    let console = ConsoleServer::open(state_dir.path()).await?;
    let cluster = LocalCluster::start(topology, &binary, state_dir).await?;
    console.publish_url()?;
    terminal.print_message(&format!("\nconsole: {}", console.url()));
    terminal.print_message(&welcome(&cluster)?);
    let viewers = Viewers::start(&cluster);
    let board = Mutex::new(Board::new());
    Ok(Controller {
        cluster,
        viewers,
        terminal,
        board,
        console,
        topology: topology_name(&up.topology),
        command_log: CommandLog::default(),
        history: History::new(),
    })
}

/// Name of a topology. For a file, the file name without extension.
fn topology_name(topology: &str) -> String {
    let stem = Path::new(topology).file_stem().and_then(OsStr::to_str);
    stem.unwrap_or(topology).to_owned()
}

/// Lists the regions' addresses and some commands to try.
fn welcome(cluster: &LocalCluster) -> Result<String> {
    let regions = &cluster.topology().regions;
    let first = &regions[0].name;
    let last = &regions[regions.len() - 1].name;
    let first_url = cluster.url(first.as_str())?;
    let last_url = cluster.url(last.as_str())?;
    let resume_point_url = api::resume_point_url(&last_url, "me", "some-film");
    let body = r#"{"profile":"me","content":"some-film","position_ms":754000,"event":"playing"}"#;
    let cell = cluster.topology().cells.first();
    let balancer = if cell.is_some() { "  HAProxy, in front of all cells" } else { "" };
    let mut lines = vec![String::new()];
    for region in regions {
        let url = cluster.url(region.name.as_str())?;
        let has_other_port = region.http_port != 0 && !url.ends_with(&format!(":{}", region.http_port));
        let note = if has_other_port { "  (its configured port is in use)" } else { "" };
        lines.push(format!("  {:<6} {url}{balancer}{note}", region.name.as_str()));
    }
    lines.extend([
        String::new(),
        format!("Send a position to {first} and read it from {last}:"),
        format!("  curl -i {first_url}/v1/heartbeats -H 'content-type: application/json' \\"),
        format!("    -d '{body}'"),
        format!("  curl -s {resume_point_url}"),
        String::new(),
    ]);
    if let Some(cell) = cell {
        let (node, _) = cluster.nodes().pop().expect("a topology has a node");
        let admin_url = cluster.admin_url(&node);
        let admin = admin_url.trim_start_matches("http://");
        lines.extend([
            "Find that profile's cell and list all cells:".to_owned(),
            format!("  curl -si {resume_point_url} | grep -i ^playmark-cell"),
            format!("  {} status --admin {admin}", cluster.binary().display()),
            String::new(),
            "Freeze a cell from a second terminal. Viewers in other cells keep playing:".to_owned(),
            format!("  cluster/ctl pause {cell}      cluster/ctl start {cell}"),
            "  cluster/ctl check        cluster/ctl --help".to_owned(),
            String::new(),
        ]);
    } else if first != last {
        lines.extend([
            "From a second terminal (cluster/ctl --help lists all commands):".to_owned(),
            format!("  cluster/ctl partition {first}    cluster/ctl heal"),
            format!("  cluster/ctl kill {last}         cluster/ctl start {last}"),
            format!("  cluster/ctl wipe {last}         cluster/ctl chaos --minutes 2"),
            "  cluster/ctl status          cluster/ctl check".to_owned(),
            String::new(),
        ]);
    }
    lines.push("Press Ctrl-C to stop the cluster.\n".to_owned());
    Ok(lines.join("\n"))
}

impl Controller {
    /// Updates the board and reports nodes that exit unexpectedly. Never returns.
    async fn run_board(&self) {
        let mut ticks = interval(BOARD_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let mut previous = self.cluster.nodes();
        loop {
            ticks.tick().await;
            let board = self.board.lock().await.update(&self.cluster, &self.viewers).await;
            self.terminal.draw(board);
            let states = self.cluster.nodes();
            for ((name, state), (_, old_state)) in states.iter().zip(&previous) {
                if let ProcessState::Down { reason } = state
                    && old_state != state
                    && reason != KILLED
                {
                    self.terminal
                        .print_message(&format!("{name} {reason}:\n{}", self.cluster.log_tail(name)));
                }
            }
            previous = states;
        }
    }

    /// Whether a node is down or paused, or a link is partitioned or differs from the topology.
    fn has_fault(&self) -> bool {
        let links = self.cluster.wan().conditions();
        !self.cluster.do_all_run() || links.values().any(|link| link.is_partitioned || link.is_altered)
    }

    fn convergence_timeout(&self) -> Duration {
        if self.cluster.wan().partitions().is_empty() {
            CONVERGENCE_TIMEOUT
        } else {
            CONVERGENCE_TIMEOUT_IF_PARTITIONED
        }
    }

    /// Waits until every node covers `target`, then compares all answers. Time counts from `since`.
    async fn check_convergence(
        &self,
        target: &VersionVector,
        since: Instant,
        timeout: Duration,
        output: &OutputSender,
    ) -> Outcome {
        if self.cluster.running().is_empty() {
            self.log(output, "nothing was compared: no node is running".to_owned()).await;
            return Outcome::Failed;
        }
        let result = self.measure_convergence(target, since, timeout).await;
        self.log(output, result.to_string()).await;
        for (name, state) in self.cluster.nodes() {
            let reason = match state {
                ProcessState::Running { .. } => continue,
                ProcessState::Paused { .. } => "paused".to_owned(),
                ProcessState::Down { reason } => reason,
            };
            self.log(output, format!("not compared: {name} ({reason})")).await;
        }
        let partitions = self.cluster.partition_names();
        if !partitions.is_empty() {
            self.log(output, format_list("still partitioned:", &partitions, "")).await;
        }
        if result.is_converged() { Outcome::Done } else { Outcome::Failed }
    }

    async fn measure_convergence(
        &self,
        target: &VersionVector,
        since: Instant,
        timeout: Duration,
    ) -> Convergence {
        if let Err(lagging) = convergence::wait_until_covered(&self.cluster, target, timeout).await {
            return lagging;
        }
        let elapsed = since.elapsed();
        let _paused = self.viewers.pause().await;
        match convergence::compare(&self.cluster, &self.sample_titles(), VIEWERS_PAUSED_MAX).await {
            // Report the time until `target` was covered. Later writes do not count.
            Convergence::Converged { titles, nodes, .. } => {
                self.count_lost_heartbeats().await;
                Convergence::Converged { elapsed, titles, nodes }
            }
            result @ (Convergence::Lagging { .. }
            | Convergence::Diverged { .. }
            | Convergence::Unanswered { .. }) => result,
        }
    }

    /// Checks for lost heartbeats. All nodes have converged, so one is enough.
    async fn count_lost_heartbeats(&self) {
        // A node that is down or paused may have heartbeats that the others lack. Those are not lost.
        if self.cluster.do_all_run()
            && let Some(node) = self.cluster.running().first()
        {
            // If the node does not respond, the next check will count.
            let _ = self.viewers.count_lost(&self.cluster.node_url(node), TITLES_CHECKED_FOR_LOSS_MAX).await;
        }
    }

    fn sample_titles(&self) -> Vec<Title> {
        let titles = self.viewers.titles();
        let step = titles.len().div_ceil(TITLES_COMPARED_MAX).max(1);
        titles.into_iter().step_by(step).collect()
    }

    async fn status(&self) -> Result<Vec<String>> {
        let mut lines = vec![format!("console: {}", self.console.url())];
        for (name, state) in self.cluster.nodes() {
            let state = match state {
                ProcessState::Running { pid } => format!("process {pid}"),
                ProcessState::Paused { pid } => format!("process {pid}, paused"),
                ProcessState::Down { reason } => format!("down: {reason}"),
            };
            lines.push(format!("{name}  {}  {state}", self.cluster.node_url(&name)));
        }
        if !self.cluster.topology().cells.is_empty() {
            for region in &self.cluster.topology().regions {
                lines.push(format!("{}  {}  HAProxy", region.name, self.cluster.url(region.name.as_str())?));
            }
        }
        for (direction, traffic) in self.cluster.wan().traffic() {
            lines.push(format!(
                "{direction}  packets: {} passed, {} lost, {} dropped by a partition",
                traffic.passed, traffic.dropped, traffic.partitioned
            ));
        }
        lines.extend(self.terminal.board());
        lines.extend(self.board.lock().await.error_messages());
        lines.extend(
            self.viewers.device_changes().last_wrong.map(|wrong| format!("wrong resume point: {wrong}")),
        );
        Ok(lines)
    }

    /// Prints text in this terminal and in the caller's, and logs it.
    async fn log(&self, output: &OutputSender, text: String) {
        self.terminal.print_message(&text);
        self.command_log.append(&text);
        self.history.append_output(&text);
        output.send(text).await;
    }
}

impl Execute for Controller {
    async fn execute(&self, command: Command, output: &OutputSender) -> Outcome {
        let entry = self.history.start_command(&command);
        let outcome = self.run_command(&command, output).await;
        self.history.finish_command(entry, outcome);
        outcome
    }
}

impl Controller {
    async fn run_command(&self, command: &Command, output: &OutputSender) -> Outcome {
        match self.dispatch(command, output).await {
            Ok(outcome) => outcome,
            Err(error) => {
                self.log(output, format!("{error:#}")).await;
                Outcome::Failed
            }
        }
    }
}

impl ConsoleBackend for Controller {
    fn cluster(&self) -> &LocalCluster {
        &self.cluster
    }

    fn topology(&self) -> &str {
        &self.topology
    }

    fn viewer_stats(&self) -> Option<ViewerStats> {
        (self.cluster.topology().viewers.count > 0).then(|| self.viewers.stats())
    }

    fn command_log(&self) -> &CommandLog {
        &self.command_log
    }
}

fn format_list<T: ToString>(prefix: &str, items: &[T], if_none: &str) -> String {
    if items.is_empty() {
        return if_none.to_owned();
    }
    let items = items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    format!("{prefix} {items}")
}

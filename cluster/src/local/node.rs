//! The process of one node, which can be started, paused and killed repeatedly.

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{ExitStatus, Stdio},
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use tokio::{
    process::{Child, Command},
    sync::{Mutex, oneshot, watch},
    task::AbortHandle,
    time::{sleep, timeout},
};

use super::{config::NodeSpec, watchdog::Watchdog};

/// Shutdown timeout. A node only syncs its disk, so if it takes longer, it hangs.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which a pause checks whether the process has stopped.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Number of log lines to show, so that other output still fits on the screen.
const TAIL_LINES: usize = 12;

/// Reason in `ProcessState::Down` for a node that was killed on purpose.
pub const KILLED: &str = "killed";

/// A node's process, and the command that restarts it.
#[derive(Debug)]
pub(super) struct Node {
    spec: NodeSpec,
    binary: PathBuf,
    /// The `cgroup.procs` file of the cgroup in which the process starts, if it has its own.
    pub(super) cgroup_procs: OnceLock<PathBuf>,
    watchdog: Arc<Watchdog>,
    state: watch::Sender<ProcessState>,
    process: Mutex<Option<ProcessHandle>>,
}

/// State of a node's process.
///
/// ```text
/// Down ──start──▶ Running ──kill, shutdown or exit──▶ Down
///                  │   ▲
///                pause resume
///                  ▼   │
///                 Paused ──kill──▶ Down
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProcessState {
    /// The process is running.
    Running {
        /// Process id.
        pid: u32,
    },
    /// The process is stopped by a signal.
    Paused {
        /// Process id.
        pid: u32,
    },
    /// The process is not running.
    Down {
        /// Why the process ended.
        reason: String,
    },
}

#[derive(Debug)]
struct ProcessHandle {
    kill: oneshot::Sender<()>,
    monitor: AbortHandle,
}

impl Node {
    pub(super) fn new(spec: NodeSpec, binary: PathBuf, watchdog: Arc<Watchdog>) -> Self {
        let state = watch::Sender::new(ProcessState::Down { reason: "not started".to_owned() });
        Self { spec, binary, cgroup_procs: OnceLock::new(), watchdog, state, process: Mutex::new(None) }
    }

    pub(super) fn spec(&self) -> &NodeSpec {
        &self.spec
    }

    pub(super) fn state(&self) -> ProcessState {
        self.state.borrow().clone()
    }

    pub(super) fn config_file(&self) -> PathBuf {
        self.spec.dir.join("playmark.toml")
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.spec.dir.join("data")
    }

    pub(super) fn snapshot_dir(&self) -> PathBuf {
        self.spec.dir.join("snapshot")
    }

    /// Deletes the node's data. The process must not be running.
    pub(super) fn wipe(&self) -> Result<()> {
        let data = self.data_dir();
        fs::remove_dir_all(&data).with_context(|| data.display().to_string())
    }

    fn log_file(&self) -> PathBuf {
        self.spec.dir.join("log")
    }

    /// Starts the process, without waiting until it is ready.
    pub(super) async fn start(&self) -> Result<()> {
        let mut process = self.process.lock().await;
        if let ProcessState::Running { pid } | ProcessState::Paused { pid } = self.state() {
            bail!("{} is already running as process {pid}", self.spec.name);
        }
        let child = self.spawn()?;
        let pid = child.id().expect("the process has not been reaped");
        self.watchdog.add(pid).await?;
        self.state.send_replace(ProcessState::Running { pid });
        let (kill, killed) = oneshot::channel();
        let monitor =
            tokio::spawn(monitor_process(child, killed, self.state.clone(), Arc::clone(&self.watchdog), pid));
        *process = Some(ProcessHandle { kill, monitor: monitor.abort_handle() });
        Ok(())
    }

    fn spawn(&self) -> Result<Child> {
        let file = self.log_file();
        let log = File::options()
            .create(true)
            .append(true)
            .open(&file)
            .with_context(|| file.display().to_string())?;
        self.command()
            .arg("serve")
            .arg("--config")
            .arg(self.config_file())
            .current_dir(&self.spec.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", self.binary.display()))
    }

    fn command(&self) -> Command {
        let Some(procs) = self.cgroup_procs.get() else { return Command::new(&self.binary) };
        // A node reads its memory limit once, so it must be in the cgroup before it starts.
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"echo $$ >"$0" && exec "$@""#]).arg(procs).arg(&self.binary);
        shell
    }

    /// Pauses the process. Returns whether it was running.
    pub(super) async fn pause(&self) -> Result<bool> {
        let ProcessState::Running { pid } = self.state() else { return Ok(false) };
        self.watchdog.pause(pid).await?;
        // The shell sends the signal later, and each thread then stops by itself.
        while has_running_thread(pid) && self.state() == (ProcessState::Running { pid }) {
            sleep(PAUSE_POLL_INTERVAL).await;
        }
        self.change_state(&ProcessState::Running { pid }, ProcessState::Paused { pid });
        Ok(true)
    }

    /// Continues the process. Returns whether it was paused.
    pub(super) async fn resume(&self) -> Result<bool> {
        let ProcessState::Paused { pid } = self.state() else { return Ok(false) };
        self.watchdog.resume(pid).await?;
        self.change_state(&ProcessState::Paused { pid }, ProcessState::Running { pid });
        Ok(true)
    }

    /// Changes the state, unless the process has exited meanwhile.
    fn change_state(&self, from: &ProcessState, to: ProcessState) {
        self.state.send_modify(|state| {
            if state == from {
                *state = to;
            }
        });
    }

    /// Kills the process (SIGKILL), and waits for its exit. Returns whether it ran.
    ///
    /// Unlike in a power cut, the writes that it has not synced survive in the page cache.
    pub(super) async fn kill(&self) -> bool {
        // Locked until the end, so that a second caller does not say "already down" before it is.
        let mut locked = self.process.lock().await;
        let Some(process) = locked.take() else { return false };
        // If the process has already exited, its `monitor_process` task has ended.
        let ran = process.kill.send(()).is_ok();
        self.wait_until_down().await;
        ran
    }

    /// Shuts down the process with SIGTERM, and kills it after a timeout.
    pub(super) async fn shut_down(&self) {
        // A paused process does not handle SIGTERM.
        let _ = self.resume().await;
        if let ProcessState::Running { pid } = self.state() {
            let is_signalled = self.watchdog.terminate(pid).await.is_ok();
            if !is_signalled || timeout(SHUTDOWN_TIMEOUT, self.wait_until_down()).await.is_err() {
                self.kill().await;
            }
        }
    }

    async fn wait_until_down(&self) {
        let mut state = self.state.subscribe();
        // `self` holds the sender, so the channel is open.
        let _ = state.wait_for(|state| matches!(state, ProcessState::Down { .. })).await;
    }

    /// The last lines of the node's log.
    pub(super) fn log_tail(&self) -> String {
        let bytes = fs::read(self.log_file()).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(process) = self.process.get_mut() {
            process.monitor.abort();
        }
    }
}

async fn monitor_process(
    mut child: Child,
    killed: oneshot::Receiver<()>,
    state: watch::Sender<ProcessState>,
    watchdog: Arc<Watchdog>,
    pid: u32,
) {
    let reason = tokio::select! {
        status = child.wait() => status.map_or_else(|error| error.to_string(), describe_exit),
        _ = killed => {
            let _ = child.kill().await;
            KILLED.to_owned()
        }
    };
    // If the watchdog has exited, its list of processes is gone as well.
    let _ = watchdog.remove(pid).await;
    state.send_replace(ProcessState::Down { reason });
}

/// Whether a process has a thread that is neither stopped nor ended.
fn has_running_thread(pid: u32) -> bool {
    if !cfg!(target_os = "linux") {
        // Without `/proc`, the state of the whole process has to do.
        let ps = std::process::Command::new("ps").args(["-o", "state=", "-p", &pid.to_string()]).output();
        return ps.is_ok_and(|ps| ps.stdout.trim_ascii().first().is_some_and(|state| !b"TZ".contains(state)));
    }
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    for thread in threads.flatten() {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the name, which ends at the last `)` (proc(5)).
        if stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with(['T', 't', 'Z', 'X'])) {
            return true;
        }
    }
    false
}

fn describe_exit(status: ExitStatus) -> String {
    if status.success() { "exited cleanly".to_owned() } else { format!("exited unexpectedly ({status})") }
}

//! Commands from a second terminal, over a Unix socket in the state directory.
//!
//! A connection carries one command as a line of JSON. The response is one line of JSON for each
//! line of output, and then the outcome. The directory is private, so other users cannot connect.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{UnixListener, UnixStream},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::environment;

/// Maximum number of concurrent commands. Only a runaway script sends more. Those wait in the
/// socket's backlog.
const COMMANDS_CONCURRENT_MAX: usize = 8;

/// Maximum size of a command, which is a verb and a few short arguments.
pub(crate) const COMMAND_BYTES_MAX: u64 = 4_096;

/// Maximum number of output lines that wait to be written. Beyond it, the command waits.
const OUTPUT_LINES_MAX: usize = 64;

/// Commands for a running cluster.
#[derive(Clone, PartialEq, Debug, Subcommand, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    /// Isolate a region and wait for all nodes to notice, or cut the link between two regions.
    ///
    /// Apps can still reach every region. To cut them off from one, use `pause` or `kill`.
    Partition {
        /// The region to isolate, or the first of two.
        from: String,
        /// Second region, or `players` to block the simulated viewers and the demo (but not your app).
        to: Option<String>,
        /// Affect only traffic from the first region to the second.
        #[arg(long, requires = "to")]
        one_way: bool,
    },
    /// Undo `partition`, `slow` and `loss` everywhere or for the given regions, and wait for convergence.
    Heal {
        /// The region to reconnect, or the first of two.
        from: Option<String>,
        /// Second region, or `players`.
        to: Option<String>,
    },
    /// Set the delay or bandwidth between two regions. App requests are unaffected.
    Slow {
        /// First region.
        from: String,
        /// Second region.
        to: String,
        /// One-way delay in milliseconds.
        #[arg(long, value_name = "MS", required_unless_present = "rate_mbit")]
        delay_ms: Option<f64>,
        /// Bandwidth in megabits per second.
        #[arg(long, value_name = "MBIT")]
        rate_mbit: Option<f64>,
        /// Affect only traffic from the first region to the second.
        #[arg(long)]
        one_way: bool,
    },
    /// Set the packet loss between two regions. App requests are unaffected.
    Loss {
        /// First region.
        from: String,
        /// Second region.
        to: String,
        /// Percentage of packets to drop.
        percent: f64,
        /// Affect only traffic from the first region to the second.
        #[arg(long)]
        one_way: bool,
    },
    /// Pause a region, cell or node (SIGSTOP). Use `start` to resume it.
    Pause {
        /// Region, cell or node.
        name: String,
    },
    /// Restart a node with an empty disk and wait for convergence.
    Wipe {
        /// Node or single-node region.
        name: String,
    },
    /// Restart a node with a skewed clock and wait for convergence.
    Skew {
        /// Node or single-node region.
        name: String,
        /// Clock offset in milliseconds; 0 resets the clock.
        #[arg(allow_negative_numbers = true)]
        offset_ms: i64,
    },
    /// Add a node to a region and wait for convergence.
    Add {
        /// Region.
        region: String,
    },
    /// Shut down a node and remove it from the cluster.
    Remove {
        /// Node or single-node region.
        name: String,
    },
    /// Run random commands for a while, then heal everything and wait for convergence.
    Chaos {
        /// Random seed. The same seed gives the same commands.
        #[arg(long, default_value_t = 0)]
        seed: u64,
        /// Duration in minutes.
        #[arg(long, default_value_t = 1.0)]
        minutes: f64,
    },
    /// Write all commands, output and statistics since startup to a file.
    Diagnostics,
    /// Kill a region, cell or node (SIGKILL) to simulate a crash. Everything it wrote stays on disk.
    Kill {
        /// Region, cell or node.
        name: String,
    },
    /// Start killed nodes, resume paused ones and wait for convergence.
    Start {
        /// Region, cell or node.
        name: String,
    },
    /// Print a region's API URL.
    Url {
        /// Region.
        region: String,
    },
    /// Show the state of every region.
    Status,
    /// Pause the viewers and compare answers across regions.
    Check,
}

impl Command {
    /// Formats the command as it is typed after `cluster/`.
    pub fn command_line(&self) -> String {
        match self {
            Self::Partition { from, to: None, .. } => format!("partition {from}"),
            Self::Partition { from, to: Some(to), one_way } => {
                format!("partition {from} {to}{}", one_way_flag(*one_way))
            }
            Self::Heal { from: Some(from), to: Some(to) } => format!("heal {from} {to}"),
            Self::Heal { from: Some(region), to: None } => format!("heal {region}"),
            Self::Heal { from: None, .. } => "heal".into(),
            Self::Slow { from, to, delay_ms, rate_mbit, one_way } => {
                let delay = delay_ms.map_or_else(String::new, |ms| format!(" --delay-ms {ms}"));
                let rate = rate_mbit.map_or_else(String::new, |rate| format!(" --rate-mbit {rate}"));
                format!("slow {from} {to}{delay}{rate}{}", one_way_flag(*one_way))
            }
            Self::Loss { from, to, percent, one_way } => {
                format!("loss {from} {to} {percent}{}", one_way_flag(*one_way))
            }
            Self::Pause { name } => format!("pause {name}"),
            Self::Wipe { name } => format!("wipe {name}"),
            Self::Skew { name, offset_ms } => format!("skew {name} {offset_ms}"),
            Self::Add { region } => format!("add {region}"),
            Self::Remove { name } => format!("remove {name}"),
            Self::Chaos { seed, minutes } => format!("chaos --seed {seed} --minutes {minutes}"),
            Self::Diagnostics => "diagnostics".into(),
            Self::Kill { name } => format!("kill {name}"),
            Self::Start { name } => format!("start {name}"),
            Self::Url { region } => format!("url {region}"),
            Self::Status => "status".into(),
            Self::Check => "check".into(),
        }
    }
}

fn one_way_flag(one_way: bool) -> &'static str {
    if one_way { " --one-way" } else { "" }
}

/// Outcome of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The command succeeded.
    Done,
    /// The command failed, or the regions did not converge.
    Failed,
}

/// A line of the response to a command.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ResponseLine {
    /// A line of output.
    Output(String),
    /// The outcome. Always the last line.
    Outcome(Outcome),
}

/// Sends output to the caller of a command.
#[derive(Clone, Debug)]
pub struct OutputSender(mpsc::Sender<String>);

impl OutputSender {
    /// Creates a sender and the receiver of its output.
    pub(crate) fn channel() -> (Self, mpsc::Receiver<String>) {
        let (sender, lines) = mpsc::channel(OUTPUT_LINES_MAX);
        (Self(sender), lines)
    }

    /// Sends one or more lines.
    pub async fn send(&self, text: impl Into<String>) {
        // If the terminal has been closed, the command continues.
        let _ = self.0.send(text.into()).await;
    }
}

/// Executes commands.
pub trait Execute: Send + Sync + 'static {
    /// Executes a command and reports its progress to `output`.
    fn execute(&self, command: Command, output: &OutputSender) -> impl Future<Output = Outcome> + Send;
}

/// Returns the state directory: `PLAYMARK_CLUSTER_DIR`, or the default one of this user.
pub fn state_dir() -> PathBuf {
    environment::state_dir()
}

fn socket_path(dir: &Path) -> PathBuf {
    dir.join("control.sock")
}

/// Returns whether a cluster is running in this directory.
pub async fn is_running(dir: &Path) -> bool {
    UnixStream::connect(socket_path(dir)).await.is_ok()
}

/// The socket that accepts commands. Dropping it removes the socket file.
#[derive(Debug)]
pub struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl ControlSocket {
    /// Creates the socket, and replaces one that an earlier cluster left behind.
    pub fn bind(dir: &Path) -> Result<Self> {
        let path = socket_path(dir);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => bail!("{}: {error}", path.display()),
            _ => {}
        }
        let listener = UnixListener::bind(&path).with_context(|| path.display().to_string())?;
        Ok(Self { listener, path })
    }

    /// Accepts and executes commands. Never returns.
    pub async fn run(&self, executor: Arc<impl Execute>) {
        let mut commands = JoinSet::new();
        loop {
            if commands.len() >= COMMANDS_CONCURRENT_MAX {
                commands.join_next().await;
                continue;
            }
            tokio::select! {
                Some(_) = commands.join_next() => {}
                Ok((stream, _)) = self.listener.accept() => {
                    let executor = Arc::clone(&executor);
                    // A command completes even if its caller hangs up.
                    commands.spawn(async move { let _ = handle_connection(stream, &*executor).await; });
                }
            }
        }
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // If this fails, the next start removes the file.
        let _ = fs::remove_file(&self.path);
    }
}

async fn handle_connection(stream: UnixStream, executor: &impl Execute) -> Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut line = String::new();
    BufReader::new(reader.take(COMMAND_BYTES_MAX)).read_line(&mut line).await?;
    let command = serde_json::from_str(&line)?;
    let (output, mut lines) = OutputSender::channel();
    // Owns the receiver, so that a command does not wait for a caller that has hung up.
    let write = async move {
        while let Some(line) = lines.recv().await {
            write_line(&mut writer, &ResponseLine::Output(line)).await?;
        }
        anyhow::Ok(writer)
    };
    let execute = async move { executor.execute(command, &output).await };
    let (outcome, written) = tokio::join!(execute, write);
    write_line(&mut written?, &ResponseLine::Outcome(outcome)).await
}

async fn write_line(stream: &mut (impl AsyncWriteExt + Unpin), message: &impl Serialize) -> Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(stream.write_all(&line).await?)
}

/// Exit code if no cluster is running in the state directory.
const NO_CLUSTER_EXIT_CODE: u8 = 3;

/// Time for which a command waits for the socket. A script may have started the cluster just before.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Time after which a command says that it waits.
const CONNECT_NOTICE: Duration = Duration::from_secs(1);

const CONNECT_INTERVAL: Duration = Duration::from_millis(20);

/// Connects to the cluster's socket, if that appears in time.
async fn connect(dir: &Path, patience: Duration) -> Option<UnixStream> {
    let deadline = Instant::now() + patience;
    loop {
        match UnixStream::connect(socket_path(dir)).await {
            Ok(stream) => return Some(stream),
            Err(_) if Instant::now() >= deadline => return None,
            Err(_) => sleep(CONNECT_INTERVAL).await,
        }
    }
}

/// Sends a command to the cluster and prints its output. A cluster that is still starting executes the
/// command once it is ready. Exit codes: 0 success, 1 failure, 3 no cluster.
pub async fn send_command(dir: &Path, command: &Command) -> Result<ExitCode> {
    let mut stream = connect(dir, CONNECT_NOTICE).await;
    if stream.is_none() {
        eprintln!("waiting up to {CONNECT_TIMEOUT:?} for a cluster to start …");
        stream = connect(dir, CONNECT_TIMEOUT).await;
    }
    let Some(mut stream) = stream else {
        eprintln!("no cluster is running in {}: start one with cluster/up", dir.display());
        return Ok(ExitCode::from(NO_CLUSTER_EXIT_CODE));
    };
    write_line(&mut stream, command).await?;
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line)? {
            ResponseLine::Output(text) => match writeln!(io::stdout(), "{text}") {
                // After a closed standard output (`| head`), the command still runs and sets the exit code.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => bail!("cannot print: {error}"),
                Ok(()) | Err(_) => {}
            },
            ResponseLine::Outcome(Outcome::Done) => return Ok(ExitCode::SUCCESS),
            ResponseLine::Outcome(Outcome::Failed) => return Ok(ExitCode::FAILURE),
        }
    }
    bail!("the cluster shut down before it responded")
}

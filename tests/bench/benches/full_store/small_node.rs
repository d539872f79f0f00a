//! A node with little memory, and the viewers of a filled store.

use std::{
    net::{SocketAddr, TcpListener},
    ops::Range,
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::value_parser;
use harness::{Cgroup, HttpClient, Node, ServeCommand, binary};
use load::{Audience, Balancer, Endpoint, Habits, History, Interval, Meter, Player, Viewer};
use tokio::{process::Command, time::sleep};

/// Default memory of a node and its page cache together.
pub(crate) const MEMORY_MB: u64 = 512;

/// Maximum number of connections of an audience.
pub(crate) const CONNECTIONS_MAX: usize = 256;

/// Viewers report once a second. Once in two minutes, each pauses, seeks or changes the title.
pub(crate) const HABITS: Habits = Habits {
    interval: Interval::Fixed(Duration::from_secs(1)),
    action_interval: Some(Duration::from_mins(2)),
    batch: None,
};

/// The nodes and the viewers during jobs.
#[derive(clap::Args)]
pub(crate) struct Setup {
    /// Memory of each node and its page cache together.
    #[arg(long, default_value_t = MEMORY_MB)]
    pub(crate) memory_mb: u64,
    /// Number of viewers.
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u32).range(1..))]
    pub(crate) viewers: u32,
    /// Time between two heartbeats of a viewer.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=10))]
    interval_s: u64,
}

impl Setup {
    pub(crate) fn habits(&self) -> Habits {
        Habits { interval: Interval::Fixed(Duration::from_secs(self.interval_s)), ..HABITS }
    }
}

/// A node in a cgroup. It keeps its address for players when it restarts.
pub(crate) struct SmallNode {
    pub(crate) node: Node,
    pub(crate) serve: ServeCommand,
    address: SocketAddr,
    /// Dropped after the node.
    _cgroup: Cgroup,
}

impl SmallNode {
    /// Starts the node. It may not be ready yet.
    pub(crate) async fn start(name: &str, serve: ServeCommand, memory_mb: u64) -> Result<Self> {
        Self::start_at(name, serve, memory_mb, find_free_address()?).await
    }

    /// Starts the node at this address for players.
    pub(crate) async fn start_at(
        name: &str,
        serve: ServeCommand,
        memory_mb: u64,
        address: SocketAddr,
    ) -> Result<Self> {
        let cgroup = Cgroup::create(name, memory_mb)?;
        let serve = serve.replace_flag("--http-listen", address.to_string()).run_under(&cgroup.wrapper());
        Ok(Self { node: serve.start().await, serve, address, _cgroup: cgroup })
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::http(self.address).with_browser_headers()
    }

    /// Waits for as long as the node runs.
    pub(crate) async fn wait_until_ready(&mut self) -> Result<()> {
        let client = HttpClient::new(self.address);
        while !client.try_get("/readyz").await.is_some_and(|response| response.status().is_success()) {
            tokio::select! {
                status = self.node.ended() => anyhow::bail!("the node has ended with {status}: {}", self.node.log()),
                () = sleep(Duration::from_millis(50)) => {}
            }
        }
        Ok(())
    }

    /// Runs a command of `playmark` against this node. Returns what it has printed.
    pub(crate) async fn run_command(&self, args: &[&str]) -> Result<String> {
        let address = self.node.admin_address.to_string();
        run_playmark(&[args, &["--admin", &address]].concat()).await.with_context(|| self.node.log())
    }

    /// Opens the sessions of these profiles.
    pub(crate) async fn open_audience(&self, profiles: Range<u32>) -> Result<Audience> {
        let viewers = profiles.map(returning_viewer).collect();
        let balancer = Balancer::single(self.endpoint(), CONNECTIONS_MAX).into();
        let mut audience = Audience { viewers, player: Player::SDK, balancer };
        audience.open(&Meter::default()).await?;
        Ok(audience)
    }
}

/// The viewer of a stored profile. One in three plays an old title again, and the others a new one.
pub(crate) fn returning_viewer(profile: u32) -> Viewer {
    let history = History(profile);
    let index = if profile.is_multiple_of(3) { profile % history.titles() } else { history.titles() };
    Viewer::with_history(history, index)
}

pub(crate) fn find_free_address() -> Result<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}

/// Runs a command of `playmark`, without the time limit of the harness. Returns what it has printed.
pub(crate) async fn run_playmark(args: &[&str]) -> Result<String> {
    let output = Command::new(binary()).args(args).kill_on_drop(true).output().await?;
    let printed = String::from_utf8_lossy(&output.stdout).trim_end().to_owned();
    ensure!(output.status.success(), "{printed}\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(printed)
}

/// Finds the path of a backup in the output of `playmark backup`.
pub(crate) fn parse_backup_path(printed: &str) -> Result<&Path> {
    Ok(Path::new(printed.split_once(": ").context("it prints the path")?.0))
}

//! A local cluster: one process per node of a topology, with a WAN between the regions.
//!
//! ```no_run
//! # async fn example() -> anyhow::Result<()> {
//! use cluster::{local::{Directions, LocalCluster}, topology::Topology};
//!
//! let cluster = LocalCluster::start_temporary(Topology::load("three-regions")?).await?;
//! cluster.partition("eu", "us", Directions::Both)?;
//! println!("eu serves requests at {} while it is isolated from us", cluster.url("eu")?);
//! cluster.heal_all();
//! # Ok(())
//! # }
//! ```
//!
//! A restarted node keeps its addresses, so peers and players find it again. All files are in one
//! directory. If the topology has cells, each region also has an HAProxy in front of its nodes.
//!
//! No node outlives the cluster. [`LocalCluster::shut_down`] shuts the nodes down, and a drop kills
//! them. If this process is killed, a watchdog process kills them.

mod backups;
mod cells;
mod config;
mod disk_faults;
mod members;
mod node;
mod ports;
mod state_dir;
mod watchdog;

pub use self::{
    disk_faults::{DiskFault, InjectedFault},
    node::{KILLED, ProcessState},
    state_dir::StateDir,
};

use std::{
    collections::BTreeMap,
    env, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, RwLock},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use tokio::{
    process::Command,
    task::JoinSet,
    time::{Instant, sleep},
};

use self::{
    cells::Balancer,
    config::{Certificates, NodeSpec},
    node::Node,
    ports::Ports,
    watchdog::Watchdog,
};
use crate::{
    api::{Api, ApiError, NodeStatus, Ready},
    environment,
    topology::{CellName, Direction, NodeName, PLAYERS, RegionName, Topology},
    wan::{LinkChange, Wan},
};

/// Timeout until a node is ready. It replays its journal, and searches for peers for up to 10 s.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout until a node has caught up, even if it missed tens of millions of registers.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(10);

/// Panic message for poisoned locks. No code panics while it holds one.
const NOT_POISONED: &str = "no thread panics while it holds the lock";

/// Poll interval while waiting for a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running local cluster.
#[derive(Debug)]
pub struct LocalCluster {
    topology: Topology,
    // Changes when nodes are added or removed.
    nodes: RwLock<BTreeMap<NodeName, Arc<Node>>>,
    /// Empty unless the topology has cells.
    balancers: Vec<Balancer>,
    wan: Wan,
    api: Api,
    ports: Mutex<Ports>,
    certificates: Certificates,
    watchdog: Arc<Watchdog>,
    binary: PathBuf,
    // Dropped last: the nodes write into the directory.
    state_dir: StateDir,
}

/// Directions between two regions that a change applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Directions {
    /// Both directions.
    Both,
    /// Only from the first region to the second.
    OneWay,
}

/// Path of the `playmark` binary: `PLAYMARK_BIN`, or the one beside this program.
pub fn binary() -> Result<PathBuf> {
    if let Some(path) = environment::binary() {
        return Ok(path);
    }
    let program = env::current_exe().context("cannot find the path of this program")?;
    // A test binary is in `build/PACKAGE/HASH/out` below the other binaries.
    for dir in program.ancestors().skip(1).take(5) {
        let path = dir.join("playmark");
        if path.is_file() {
            return Ok(path);
        }
    }
    bail!("no playmark binary next to this program: run `cargo build` or set PLAYMARK_BIN")
}

/// Runs a command of `playmark` that must succeed, and returns its output.
async fn run_playmark(binary: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let result = Command::new(binary).args(arguments).kill_on_drop(true).output().await;
    let output = result.with_context(|| binary.display().to_string())?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "playmark {}: {}", arguments.join(" "), stderr.trim());
    Ok(output.stdout)
}

impl LocalCluster {
    /// Starts all nodes on free ports, in a temporary directory that is removed on drop.
    pub async fn start_temporary(mut topology: Topology) -> Result<Self> {
        for region in &mut topology.regions {
            region.http_port = 0;
        }
        Self::start(topology, &binary()?, StateDir::temporary()?).await
    }

    /// Starts all nodes and waits until they are ready.
    pub async fn start(topology: Topology, binary: &Path, state_dir: StateDir) -> Result<Self> {
        if let Some(name) = environment::auth_variable() {
            bail!(
                "the local cluster does not check credentials: unset {name}, or test them with `playmark serve`"
            );
        }
        // Viewers need a connection each, and macOS allows only 256 files by default. If this fails, their errors say so.
        let _ = playmark_util::platform::raise_files_limit();
        let mut ports = Ports::new();
        let balancers = Balancer::plan_all(&topology, state_dir.path(), &mut ports).await?;
        let specs = plan_nodes(&topology, state_dir.path(), &mut ports)?;
        let listen = specs.iter().map(|spec| (spec.name.clone(), spec.replication)).collect();
        let wan = Wan::open(&topology, &listen)?;
        let names = topology.nodes();
        let certificates =
            Certificates::create(binary, &topology.cluster, state_dir.path().join("certs"), &names).await?;
        let cluster = Self {
            topology,
            nodes: RwLock::default(),
            balancers,
            wan,
            api: Api::default(),
            ports: Mutex::new(ports),
            certificates,
            watchdog: Arc::new(Watchdog::start()?),
            binary: binary.to_owned(),
            state_dir,
        };
        for spec in &specs {
            cluster.install_node(spec, &listen)?;
        }
        cluster.write_cells_files()?;
        // Before the start, which creates the data directories.
        let founders = cluster.founders();
        for node in cluster.all_nodes() {
            node.start().await?;
        }
        let mut initializations = JoinSet::new();
        for node in founders {
            initializations.spawn(initialize(node, cluster.binary.clone()));
        }
        for result in initializations.join_all().await {
            result?;
        }
        cluster.wait_until_ready(&cluster.all_nodes()).await?;
        cluster.start_balancers().await?;
        for direction in cluster.topology.directions() {
            if cluster.topology.link(&direction).is_some_and(|link| link.partitioned) {
                cluster.wan.partition(&direction);
            }
        }
        Ok(cluster)
    }

    /// The first node of a new cluster, or of each new cell. The others catch up with it before they are ready.
    fn founders(&self) -> Vec<Arc<Node>> {
        let mut founders: Vec<Arc<Node>> = Vec::new();
        for name in self.topology.nodes() {
            let is_first = !founders.iter().any(|earlier| earlier.spec().name.replicates_with(&name));
            if is_first && !has_data(self.dir(), name.cell()) {
                founders.extend(self.node(&name));
            }
        }
        founders
    }

    /// Writes a node's configuration, with its peers' addresses, and adds the node to the cluster.
    fn install_node(&self, spec: &NodeSpec, listen: &BTreeMap<NodeName, SocketAddr>) -> Result<()> {
        let node = Arc::new(Node::new(spec.clone(), self.binary.clone(), Arc::clone(&self.watchdog)));
        self.write_config(&node, listen, 0)?;
        self.nodes.write().expect(NOT_POISONED).insert(spec.name.clone(), node);
        Ok(())
    }

    fn all_nodes(&self) -> Vec<Arc<Node>> {
        self.nodes.read().expect(NOT_POISONED).values().cloned().collect()
    }

    fn node(&self, name: &NodeName) -> Option<Arc<Node>> {
        self.nodes.read().expect(NOT_POISONED).get(name).cloned()
    }

    /// Topology of the cluster.
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The WAN between the regions.
    pub fn wan(&self) -> &Wan {
        &self.wan
    }

    /// The client for the nodes' API.
    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Directory with configurations, data and logs.
    pub fn dir(&self) -> &Path {
        self.state_dir.path()
    }

    /// Path of the `playmark` binary that the nodes run.
    pub fn binary(&self) -> &Path {
        &self.binary
    }

    /// Base URL of a region's HTTP API: the first of [`Self::urls`].
    pub fn url(&self, region: &str) -> Result<String> {
        let urls = self.urls(&self.topology.region(region)?.name);
        urls.into_iter().next().with_context(|| format!("all nodes in {region} were removed"))
    }

    /// The base URLs that players use in a region: that of its HAProxy, or else those of its nodes.
    pub fn urls(&self, region: &RegionName) -> Vec<String> {
        if let Some(balancer) = self.balancer(region) {
            return vec![base_url(Some(balancer.address))];
        }
        let mut nodes = self.all_nodes();
        nodes.retain(|node| node.spec().name.region() == region);
        nodes.iter().map(|node| base_url(Some(node.spec().http))).collect()
    }

    /// Base URL of a node's HTTP API.
    pub fn node_url(&self, name: &NodeName) -> String {
        base_url(self.node(name).map(|node| node.spec().http))
    }

    /// Base URL of a node's HTTP API for operators. It responds before the node serves players.
    pub fn admin_url(&self, name: &NodeName) -> String {
        base_url(self.node(name).map(|node| node.spec().admin))
    }

    /// All nodes and their states, in the order of the topology.
    pub fn nodes(&self) -> Vec<(NodeName, ProcessState)> {
        let mut nodes: Vec<_> =
            self.all_nodes().iter().map(|node| (node.spec().name.clone(), node.state())).collect();
        let regions = &self.topology.regions;
        nodes.sort_by_key(|(name, _)| {
            let cell = self.topology.cells.iter().position(|cell| Some(cell) == name.cell());
            (cell, regions.iter().position(|region| region.name == *name.region()), name.number())
        });
        nodes
    }

    /// The last lines of a node's log.
    pub fn log_tail(&self, name: &NodeName) -> String {
        self.node(name).map_or_default(|node| node.log_tail())
    }

    /// All running nodes.
    pub fn running(&self) -> Vec<NodeName> {
        let mut running = Vec::new();
        for node in self.all_nodes() {
            if let ProcessState::Running { .. } = node.state() {
                running.push(node.spec().name.clone());
            }
        }
        running
    }

    /// Whether no node is down or paused.
    pub(crate) fn do_all_run(&self) -> bool {
        self.running().len() == self.nodes().len()
    }

    /// Requests the status of all running nodes concurrently.
    pub async fn statuses(&self) -> BTreeMap<NodeName, Result<NodeStatus, ApiError>> {
        let mut requests = JoinSet::new();
        for name in self.running() {
            let api = self.api.clone();
            let url = self.admin_url(&name);
            requests.spawn(async move { (name, api.status(&url).await) });
        }
        requests.join_all().await.into_iter().collect()
    }

    /// Partitions two regions. Returns the directions that were not partitioned before.
    pub fn partition(&self, from: &str, to: &str, directions: Directions) -> Result<Vec<Direction>> {
        let directions = self.directions(from, to, directions)?;
        Ok(directions.into_iter().filter(|direction| self.wan.partition(direction)).collect())
    }

    /// Partitions a region from all others. Returns the directions that were not partitioned before.
    pub fn isolate(&self, region: &str) -> Result<Vec<Direction>> {
        let directions = self.directions_of(region)?;
        Ok(directions.into_iter().filter(|direction| self.wan.partition(direction)).collect())
    }

    /// Undoes all partitions and changes between a region and the others.
    pub fn heal_region(&self, region: &str) -> Result<Vec<Direction>> {
        let directions = self.directions_of(region)?;
        Ok(directions.into_iter().filter(|direction| self.wan.heal(direction)).collect())
    }

    /// All directions from and to a region.
    fn directions_of(&self, region: &str) -> Result<Vec<Direction>> {
        let name = &self.topology.region(region)?.name;
        let all = self.topology.directions().into_iter();
        Ok(all.filter(|direction| direction.from == *name || direction.to == *name).collect())
    }

    /// Isolates a region from the simulated players. Returns whether this changed anything.
    pub fn isolate_from_players(&self, region: &str) -> Result<bool> {
        let region = &self.topology.region(region)?.name;
        Ok(self.wan.player_partitions().partition(region, self.urls(region)))
    }

    /// Lets players reach a region again. Returns whether it was isolated.
    pub fn heal_players(&self, region: &str) -> Result<bool> {
        Ok(self.wan.player_partitions().heal(&self.topology.region(region)?.name))
    }

    /// Changes the delay, loss or bandwidth between two regions.
    pub fn alter(
        &self,
        from: &str,
        to: &str,
        directions: Directions,
        change: LinkChange,
    ) -> Result<Vec<Direction>> {
        let directions = self.directions(from, to, directions)?;
        for direction in &directions {
            self.wan.alter(direction, change);
        }
        Ok(directions)
    }

    /// Undoes all partitions and changes between two regions, in both directions.
    pub fn heal(&self, from: &str, to: &str) -> Result<Vec<Direction>> {
        let directions = self.directions(from, to, Directions::Both)?;
        Ok(directions.into_iter().filter(|direction| self.wan.heal(direction)).collect())
    }

    /// Undoes all changes of the WAN and all partitions, also those from the players. Returns their names.
    pub fn heal_all(&self) -> Vec<String> {
        let mut healed = Vec::new();
        for direction in self.topology.directions() {
            if self.wan.heal(&direction) {
                healed.push(direction.to_string());
            }
        }
        for region in &self.topology.regions {
            if self.wan.player_partitions().heal(&region.name) {
                healed.push(player_partition_name(region.name.as_str()));
            }
        }
        healed
    }

    /// Names of all partitions: those between regions, then those from the players.
    pub(crate) fn partition_names(&self) -> Vec<String> {
        let mut names: Vec<_> = self.wan.partitions().iter().map(ToString::to_string).collect();
        names.extend(
            self.wan
                .player_partitions()
                .regions()
                .iter()
                .map(|region| player_partition_name(region.as_str())),
        );
        names
    }

    fn directions(&self, from: &str, to: &str, directions: Directions) -> Result<Vec<Direction>> {
        let [from, to] = [self.topology.region(from)?, self.topology.region(to)?];
        ensure!(from.name != to.name, "choose two different regions");
        let forward = Direction { from: from.name.clone(), to: to.name.clone() };
        Ok(match directions {
            Directions::Both => vec![forward.clone(), forward.reversed()],
            Directions::OneWay => vec![forward],
        })
    }

    /// Kills a node, or all nodes of a region or a cell. Returns those that were running.
    pub async fn kill(&self, name: &str) -> Result<Vec<NodeName>> {
        let mut killed = Vec::new();
        for node in self.find_nodes(name)? {
            if node.kill().await {
                killed.push(node.spec().name.clone());
            }
        }
        Ok(killed)
    }

    /// Starts or continues a node, or all nodes of a region or a cell, and waits until they are ready.
    /// Returns those that were not running.
    pub async fn start_nodes(&self, name: &str) -> Result<Vec<NodeName>> {
        let mut nodes = self.find_nodes(name)?;
        nodes.retain(|node| !matches!(node.state(), ProcessState::Running { .. }));
        for node in &nodes {
            if !node.resume().await? {
                node.start().await?;
            }
        }
        self.wait_until_ready(&nodes).await?;
        Ok(nodes.iter().map(|node| node.spec().name.clone()).collect())
    }

    /// Restarts a node in an existing cgroup, from whose memory limit it then sizes its caches.
    pub async fn restart_in_cgroup(&self, name: &str, cgroup: &Path) -> Result<()> {
        let node = self.find_single_node(name)?;
        let procs = fs::canonicalize(cgroup.join("cgroup.procs")).with_context(|| {
            format!("{} is not a cgroup: create one under /sys/fs/cgroup", cgroup.display())
        })?;
        ensure!(node.cgroup_procs.set(procs).is_ok(), "{name} already has a cgroup");
        node.shut_down().await;
        self.write_config(&node, &self.replication_addresses(), 0)?;
        self.start_nodes(name).await.map(drop)
    }

    fn find_nodes(&self, name: &str) -> Result<Vec<Arc<Node>>> {
        let mut nodes = self.all_nodes();
        let names = nodes.iter().map(|node| node.spec().name.to_string()).collect::<Vec<_>>().join(", ");
        nodes.retain(|node| node.spec().name.matches(name));
        let kinds = if self.topology.cells.is_empty() { "region" } else { "cell, region" };
        ensure!(!nodes.is_empty(), "no {kinds} or node is named {name}; the nodes are {names}");
        Ok(nodes)
    }

    async fn wait_until_ready(&self, nodes: &[Arc<Node>]) -> Result<()> {
        let mut deadline = Instant::now() + READY_TIMEOUT;
        let last_deadline = Instant::now() + CATCH_UP_TIMEOUT;
        for node in nodes {
            let name = &node.spec().name;
            while self.api.ready(&self.node_url(name)).await != Ready::Yes {
                match self.api.ready(&self.admin_url(name)).await {
                    // The node is making progress. That takes long if it missed many writes.
                    Ready::CatchingUp => deadline = last_deadline.min(Instant::now() + READY_TIMEOUT),
                    Ready::Yes | Ready::No => {}
                }
                if let ProcessState::Down { reason } = node.state() {
                    bail!("{name} {reason}:\n{}", node.log_tail());
                }
                if Instant::now() > deadline {
                    bail!("{name} was not ready within {READY_TIMEOUT:?}:\n{}", node.log_tail());
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Shuts down all nodes and waits until they have exited.
    pub async fn shut_down(&self) {
        for balancer in &self.balancers {
            balancer.stop(&self.watchdog).await;
        }
        for node in self.all_nodes() {
            node.shut_down().await;
        }
    }
}

/// Runs `playmark init` for a new node, as soon as it listens for operators.
async fn initialize(node: Arc<Node>, binary: PathBuf) -> Result<()> {
    let name = &node.spec().name;
    let deadline = Instant::now() + READY_TIMEOUT;
    while !node.data_dir().join("admin.addr").exists() {
        if let ProcessState::Down { reason } = node.state() {
            bail!("{name} {reason}:\n{}", node.log_tail());
        }
        ensure!(
            Instant::now() < deadline,
            "{name} did not start within {READY_TIMEOUT:?}:\n{}",
            node.log_tail()
        );
        sleep(POLL_INTERVAL).await;
    }
    // Forced, because its peers may still be starting.
    run_playmark(&binary, &["init", "--force", "--admin", &node.spec().admin.to_string()]).await?;
    Ok(())
}

/// Name of the partition between a region and the players, for output.
pub(crate) fn player_partition_name(region: &str) -> String {
    format!("{region}↔{PLAYERS}")
}

/// URL of an address. A node that was removed has none, and requests to it fail.
fn base_url(address: Option<SocketAddr>) -> String {
    match address {
        Some(address) => format!("http://{address}"),
        None => "http://nowhere.invalid".to_owned(),
    }
}

/// Chooses the addresses of all nodes and creates their directories.
fn plan_nodes(topology: &Topology, dir: &Path, ports: &mut Ports) -> Result<Vec<NodeSpec>> {
    let mut specs: Vec<NodeSpec> = Vec::new();
    for name in topology.nodes() {
        let first_port = topology.region(name.region().as_str())?.http_port;
        // With cells, HAProxy has the port of the region.
        let is_any_port = first_port == 0 || name.cell().is_some();
        let port = if is_any_port { 0 } else { first_port + u16::try_from(name.number() - 1)? };
        let spec = NodeSpec {
            http: ports.tcp(port)?,
            admin: ports.tcp(0)?,
            replication: ports.udp()?,
            dir: dir.join("nodes").join(name.to_string()),
            name,
        };
        fs::create_dir_all(spec.backup_dir()).with_context(|| spec.dir.display().to_string())?;
        specs.push(spec);
    }
    Ok(specs)
}

/// Whether an earlier cluster has left data of any node, or of a node of this cell.
fn has_data(dir: &Path, cell: Option<&CellName>) -> bool {
    let prefix = cell.map_or_default(|cell| format!("{cell}-"));
    let mut nodes = fs::read_dir(dir.join("nodes")).into_iter().flatten().flatten();
    nodes.any(|node| {
        node.file_name().to_string_lossy().starts_with(&prefix) && node.path().join("data").exists()
    })
}

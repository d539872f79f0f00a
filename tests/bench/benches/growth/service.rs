//! Starts the nodes of a service, each in a process of its own.

use std::{
    fmt::Write,
    fs::{self, File},
    net::Ipv4Addr,
    path::Path,
    process::{self, Child, Command, Stdio},
    sync::atomic::{AtomicU8, Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use playmark_core::{
    cells::ShardRange,
    crdt::{ProfileId, SHARDS},
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{client::wait_until_ready, workload::PAGE_ORIGIN};

/// Each cell has nodes in all of them.
pub(crate) const REGIONS: [&str; 3] = ["eu", "us", "ap"];

/// The memory of a node in docs/operations/planning.md.
const MEMORY_MB: u32 = 2_048;

/// One cluster, or several cells. Dropping it kills the nodes.
pub(crate) struct Service {
    /// In the order of the file of cells.
    pub(crate) cells: Vec<Cell>,
    pub(crate) nodes: Vec<Node>,
    /// Dropped last, because the nodes write into it.
    home: TempDir,
}

/// An entry of the file of cells.
pub(crate) struct Cell {
    pub(crate) name: String,
    shards: ShardRange,
}

/// A running node.
pub(crate) struct Node {
    pub(crate) place: Place,
    /// `http.listen`.
    pub(crate) address: String,
    /// `admin.listen`.
    pub(crate) admin_address: String,
    process: Child,
}

/// A cell in a region.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// An index of [`Service::cells`].
    pub(crate) cell: usize,
    pub(crate) region: &'static str,
}

/// A node that has not started yet.
struct Planned {
    place: Place,
    name: String,
    ip: Ipv4Addr,
}

/// Divides all shards evenly among `count` cells: a power of two.
pub(crate) fn equal_cells(count: u16) -> Vec<Cell> {
    let size = SHARDS / count;
    let mut cells = Vec::new();
    for first in (0..SHARDS).step_by(size.into()) {
        let last = first + size - 1;
        let shards = ShardRange::new(first, last).expect("they are shards");
        cells.push(Cell { name: format!("s{first}-{last}"), shards });
    }
    cells
}

impl Service {
    /// Starts empty cells, and waits until all nodes are ready. A single cell gets no `cells_file`.
    pub(crate) async fn start(cells: Vec<Cell>, nodes_per_region: usize) -> Result<Self> {
        let mut planned = Vec::new();
        for cell in 0..cells.len() {
            for region in REGIONS {
                for number in 1..=nodes_per_region {
                    let name = format!("{region}-{number}");
                    planned.push(Planned { place: Place { cell, region }, name, ip: next_ip() });
                }
            }
        }
        let mut service = Self { cells, nodes: Vec::new(), home: TempDir::new()? };
        service.run(&["certs", "ca", "--cluster", "growth", "--out", "ca"])?;
        for node in &planned {
            let node = service.start_node(node, &planned)?;
            // A node that finds no peer at first would only try again later.
            let is_ready = wait_until_ready(&node.address).await;
            service.nodes.push(node);
            is_ready.with_context(|| service.log())?;
        }
        for (node, Planned { place, name, .. }) in service.nodes.iter().zip(&planned) {
            if service.is_replaced(place.cell) {
                let dir = service.home.path().join(format!("{}-{name}", service.cells[place.cell].name));
                fs::write(dir.join("cells.toml"), cells_file(&service.cells, place.region, &planned)?)?;
                node.signal(Signal::HUP)?;
            }
        }
        Ok(service)
    }

    fn start_node(&self, Planned { place, name, ip }: &Planned, all: &[Planned]) -> Result<Node> {
        let cluster = &self.cells[place.cell].name;
        let region = place.region;
        let dir = format!("{cluster}-{name}");
        let identity = ["--name", name, "--region", region, "--cluster", cluster];
        self.run(&[&["certs", "node", "--ca", "ca", "--out", &dir], &identity[..]].concat())?;
        let dir = self.home.path().join(dir);
        let first = all.iter().find(|other| other.place.cell == place.cell).expect("it is one of them").ip;
        let mut config = format!(
            r#"
            memory_mb = {MEMORY_MB}
            init_cluster = {is_first}
            http.listen = "{ip}:7080"
            http.cors_origins = ["{PAGE_ORIGIN}"]
            admin.listen = "{ip}:7081"
            replication.listen = "{ip}:7090"
            replication.join = ["{first}:7090"]
            replication.ca = "../ca/ca.crt"
            replication.certificate = "{name}.crt"
            replication.key = "{name}.key"
            tokens.secret_file = "../ca/cluster.secret"
            "#,
            is_first = *ip == first
        );
        if self.cells.len() > 1 {
            // A cell must exist before others can replace it.
            let listed = if self.is_replaced(place.cell) { &self.cells[..=place.cell] } else { &self.cells };
            fs::write(dir.join("cells.toml"), cells_file(listed, region, all)?)?;
            config.push_str("cells_file = \"cells.toml\"\n");
        }
        fs::write(dir.join("playmark.toml"), config)?;
        let log = File::options().create(true).append(true).open(self.home.path().join("log"))?;
        let mut command = playmark(&dir)?;
        command.args(["serve", "--config", "playmark.toml"]).args(identity).stdout(Stdio::null()).stderr(log);
        let process = command.spawn().context("cannot start setpriv")?;
        Ok(Node {
            place: *place,
            address: format!("{ip}:7080"),
            admin_address: format!("{ip}:7081"),
            process,
        })
    }

    /// Whether later cells have shards of the one with this index.
    fn is_replaced(&self, cell: usize) -> bool {
        self.cells[cell + 1..].iter().any(|later| later.shards.overlaps(self.cells[cell].shards))
    }

    /// A command of `playmark`, in the folder of this service.
    pub(crate) fn command(&self) -> Result<Command> {
        playmark(self.home.path())
    }

    fn run(&self, arguments: &[&str]) -> Result<()> {
        let output = self.command()?.args(arguments).output().context("cannot start setpriv")?;
        ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// The index of the cell that gets the requests for a profile.
    pub(crate) fn cell_of(&self, profile: &str) -> Result<usize> {
        let profile = ProfileId::parse(profile)?;
        self.cells.iter().position(|cell| cell.shards.has_profile(&profile)).context("no cell has its shard")
    }

    /// The nodes of a cell.
    pub(crate) fn nodes_of(&self, cell: usize) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.place.cell == cell)
    }

    /// What all nodes have logged.
    fn log(&self) -> String {
        fs::read_to_string(self.home.path().join("log")).unwrap_or_default()
    }
}

impl Node {
    /// CPU time of its threads, in user and kernel mode.
    pub(crate) fn cpu_time(&self) -> Duration {
        bench::cpu_time::cpu_time(self.process.id())
    }

    /// Sends a signal to its process.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.process), signal)?)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may have ended already. Its requests would have failed.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The file of cells for the nodes of a region.
fn cells_file(cells: &[Cell], region: &'static str, all: &[Planned]) -> Result<String> {
    let mut file = String::new();
    for (cell, Cell { name, shards }) in cells.iter().enumerate() {
        let nodes = all.iter().filter(|node| node.place == Place { cell, region });
        let urls: Vec<_> = nodes.map(|node| format!("http://{}:7080", node.ip)).collect();
        writeln!(file, "[[cells]]\nname = \"{name}\"\nshards = \"{shards}\"\nurls = {urls:?}")?;
    }
    Ok(file)
}

/// A command that ends with this program, even if that is killed.
fn playmark(dir: &Path) -> Result<Command> {
    let binary = cluster::local::binary()?;
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).current_dir(dir);
    // The load generator has one thread among a hundred. If it had to wait for a core, it would miss its rate.
    command.args(["nice", "-n", "10"]);
    command.arg(binary.canonicalize().with_context(|| binary.display().to_string())?);
    Ok(command)
}

/// An address on loopback that no other node has, also in another run of this program.
///
/// The file of cells names addresses before their nodes start. A free port could be taken meanwhile.
fn next_ip() -> Ipv4Addr {
    // It wraps around long after the first nodes have ended.
    static COUNT: AtomicU8 = AtomicU8::new(0);
    let [_, _, high, low] = process::id().to_be_bytes();
    Ipv4Addr::new(127, 64 + high % 128, low, COUNT.fetch_add(1, Relaxed))
}

//! A service of several cells, each with real nodes.

use std::{
    fs,
    net::SocketAddr,
    ops::Deref,
    path::{Path, PathBuf},
};

use playmark_core::{
    cells::{ShardRange, home_shard},
    crdt::ProfileId,
};
use playmark_http::admin::{CellView, CellsView};
use tempfile::TempDir;

use super::{Node, ServeCommand, playmark};
use crate::wait::wait_until;

/// The address of a node that has not chosen its port yet. Nothing listens there.
pub(super) const NO_URL: &str = "http://127.0.0.1:1";

/// Cells with one CA, one secret and one file of cells.
pub(crate) struct Service {
    /// In the order of the file. Before the home, so that the nodes end first.
    cells: Vec<Cell>,
    home: TempDir,
    /// Lines of configuration for all nodes.
    config: String,
}

/// A cell of a [`Service`]. It acts as its first node.
pub(crate) struct Cell {
    name: String,
    shards: ShardRange,
    pub(crate) nodes: Vec<Node>,
    /// The command of each node.
    pub(crate) commands: Vec<ServeCommand>,
}

impl Deref for Cell {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.nodes[0]
    }
}

impl Cell {
    /// The names of profiles that belong to this cell.
    pub(crate) fn profiles(&self) -> impl Iterator<Item = String> + use<> {
        let shards = self.shards;
        let names = (0..).map(|number| format!("viewer-{number}"));
        names.filter(move |name| shards.contains(home_shard(&ProfileId::parse(name).expect("an id"))))
    }

    /// The first of them.
    pub(crate) fn profile(&self) -> String {
        self.profiles().next().expect("there is no end")
    }
}

impl Service {
    /// Starts cells of one node each, from a list such as `a=0-2047 b=2048-4095`.
    pub(crate) async fn start(cells: &str) -> Self {
        Self::start_with_config(cells, "").await
    }

    /// The same with these lines of configuration.
    pub(crate) async fn start_with_config(cells: &str, lines: &str) -> Self {
        let home = TempDir::new().expect("a directory can be made");
        let mut service = Self { cells: Vec::new(), home, config: lines.to_owned() };
        service.run_certs(&["ca", "--cluster", "demo"], &service.certs_dir()).await;
        service.add_cells(cells).await;
        service
    }

    /// Appends cells to the file, and starts one node of each.
    pub(crate) async fn add_cells(&mut self, cells: &str) {
        let first_new = self.cells.len();
        for entry in cells.split_whitespace() {
            let (name, shards) = entry.split_once('=').expect("a name and shards");
            let shards = shards.parse().expect("shards");
            self.cells.push(Cell { name: name.to_owned(), shards, nodes: Vec::new(), commands: Vec::new() });
        }
        self.write_file();
        for index in first_new..self.cells.len() {
            self.start_node(index, None).await;
        }
        self.distribute_file().await;
    }

    /// Adds a node to a cell. It reaches the first one only at this address, and is never dialled.
    pub(crate) async fn add_node(&mut self, cell: &str, first_node: SocketAddr) {
        self.start_node(self.index_of(cell), Some(first_node)).await;
        self.cell(cell).nodes.last().expect("it was added").wait_until_ready().await;
        self.distribute_file().await;
    }

    /// Removes a cell from the file of the other nodes, and then kills its own.
    pub(crate) async fn remove_cell(&mut self, name: &str) {
        self.remove_cells(&[name]).await;
    }

    /// The same for several cells at once.
    pub(crate) async fn remove_cells(&mut self, names: &[&str]) {
        let removed: Vec<_> = self.cells.extract_if(.., |cell| names.contains(&cell.name.as_str())).collect();
        self.distribute_file().await;
        drop(removed);
    }

    /// Kills a cell of one node, and starts it again with an empty disk.
    pub(crate) async fn wipe_cell(&mut self, name: &str) {
        let cell = self.cell_mut(name);
        cell.nodes.remove(0).kill().await;
        fs::remove_dir_all(cell.commands[0].store().with_file_name("")).expect("it is ours");
        cell.nodes.push(cell.commands[0].start_for_players().await);
        self.distribute_file().await;
    }

    pub(crate) fn cell(&self, name: &str) -> &Cell {
        &self.cells[self.index_of(name)]
    }

    pub(crate) fn cell_mut(&mut self, name: &str) -> &mut Cell {
        let index = self.index_of(name);
        &mut self.cells[index]
    }

    /// The file of cells.
    pub(crate) fn file(&self) -> PathBuf {
        self.home.path().join("cells.toml")
    }

    /// A directory for the test's own files.
    pub(crate) fn home(&self) -> &Path {
        self.home.path()
    }

    /// All cells, as a node of this one sees them.
    pub(crate) async fn view(&self, cell: &str) -> Vec<CellView> {
        let view = self.cell(cell).get_json("/v1/admin/cells").await;
        serde_json::from_value::<CellsView>(view).expect("it is a view").cells
    }

    fn index_of(&self, name: &str) -> usize {
        self.cells.iter().position(|cell| cell.name == name).expect("the cell exists")
    }

    async fn start_node(&mut self, index: usize, first_node: Option<SocketAddr>) {
        let cluster = self.cells[index].name.clone();
        let name = format!("eu-{}", self.cells[index].nodes.len() + 1);
        let home = self.home.path().join(format!("{name}.{cluster}"));
        let certs = self.certs_dir();
        let ca = certs.to_str().expect("temporary directories have plain names");
        self.run_certs(
            &["node", "--ca", ca, "--name", &name, "--region", "eu", "--cluster", &cluster],
            &home,
        )
        .await;
        let mut serve = ServeCommand::with_config(&home, &self.config)
            .with_flag("--name", &name)
            .with_flag("--region", "eu")
            .with_flag("--cluster", &cluster)
            .with_flag("--cells-file", self.file())
            .with_flag("--tokens-secret-file", certs.join("cluster.secret"))
            .with_flag("--replication-listen", "127.0.0.1:0")
            .with_flag("--replication-ca", certs.join("ca.crt"))
            .with_flag("--replication-certificate", home.join(format!("{name}.crt")))
            .with_flag("--replication-key", home.join(format!("{name}.key")));
        if let Some(address) = first_node {
            serve = serve.with_flag("--replication-peer", format!("eu-1.eu={address}"));
            serve = serve.with_flag("--replication-advertise", "none");
        }
        self.cells[index].nodes.push(serve.start_for_players().await);
        self.cells[index].commands.push(serve);
    }

    /// Writes the file with the current addresses, and waits until all nodes use it.
    pub(crate) async fn distribute_file(&self) {
        const EVENT: &str = "file reloaded";
        self.write_file();
        // After the write, so that no reload of an earlier version counts. The signal causes another one.
        for node in self.cells.iter().flat_map(|cell| &cell.nodes) {
            let reloads = || {
                node.log().lines().filter(|line| line.contains(EVENT) && line.contains("cells.toml")).count()
            };
            let before = reloads();
            node.signal("HUP").await;
            wait_until(async || reloads() > before).await;
        }
    }

    fn write_file(&self) {
        let mut text = String::new();
        for Cell { name, shards, nodes, .. } in &self.cells {
            let mut urls: Vec<_> = nodes.iter().map(|node| format!("http://{}", node.address)).collect();
            if urls.is_empty() {
                urls.push(NO_URL.to_owned());
            }
            text.push_str(&cell_entry(name, &shards.to_string(), &urls));
        }
        // Atomically, because nodes look at it by themselves.
        let unfinished = self.file().with_extension("new");
        fs::write(&unfinished, text).expect("a file can be written");
        fs::rename(unfinished, self.file()).expect("a file can be replaced");
    }

    fn certs_dir(&self) -> PathBuf {
        self.home.path().join("certs")
    }

    async fn run_certs(&self, args: &[&str], out: &Path) {
        let out = out.to_str().expect("temporary directories have plain names");
        playmark([&["certs"], args, &["--out", out]].concat()).await.expect_success();
    }
}

/// An entry of a file of cells.
pub(crate) fn cell_entry(name: &str, shards: &str, urls: &[String]) -> String {
    format!("[[cells]]\nname = \"{name}\"\nshards = \"{shards}\"\nurls = {urls:?}\n\n")
}

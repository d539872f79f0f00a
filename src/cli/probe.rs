//! `playmark probe`: the checks that the Helm chart runs, in an image without another HTTP client.
//!
//! Each check takes the name of a headless service, which resolves to the addresses of its pods.

use std::{
    net::{SocketAddr, ToSocketAddrs},
    path::{Path, PathBuf},
    str::FromStr,
    sync::mpsc,
    thread,
    time::Duration,
};

use anyhow::{Context, anyhow, bail, ensure};
use clap::Subcommand;
use playmark_core::cells::CellState;
use playmark_http::admin::{CellView, CellsView};

use super::{Failure, cells::format_cells, client::Client};

/// Maximum time to wait for the other pods. A pod on a lost machine does not even refuse the connection.
const PEERS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Subcommand, Debug)]
pub(super) enum ProbeCommand {
    /// Succeed if a node accepts writes, or if it serves reads and no other node accepts writes.
    ///
    /// Unlike HAProxy, a Kubernetes Service has no backup servers, so each pod decides for itself.
    Ready {
        /// The node's `http.listen` address.
        #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7080")]
        node: SocketAddr,
        /// A name that resolves to every node in the region, with the `http.listen` port.
        #[arg(long, value_name = "HOST:PORT")]
        peers: String,
    },
    /// Succeed if it is safe to remove a cell. Each HOST resolves to a cell's nodes, and PORT is
    /// the `admin.listen` port.
    Cells {
        /// Require this cell to hold all its shards' data, without relying on another cell.
        /// Repeatable.
        #[arg(long, value_name = "CELL=HOST:PORT", required_unless_present = "unlisted")]
        serving: Vec<Question>,
        /// Require that no node still forwards requests to this cell. HOST is another cell.
        /// Repeatable.
        #[arg(long, value_name = "CELL=HOST:PORT")]
        unlisted: Vec<Question>,
        /// File containing an `admin` API key, if the nodes require one.
        #[arg(long)]
        key_file: Option<PathBuf>,
    },
}

/// A cell, and the nodes to ask about it.
#[derive(Clone, Debug)]
pub(super) struct Question {
    cell: String,
    nodes: String,
}

impl FromStr for Question {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (cell, nodes) = text.split_once('=').ok_or("expected CELL=HOST:PORT")?;
        Ok(Self { cell: cell.to_owned(), nodes: nodes.to_owned() })
    }
}

pub(super) fn run(command: ProbeCommand) -> Result<(), Failure> {
    match command {
        // A name without addresses has no node that accepts writes.
        ProbeCommand::Ready { node, peers } => check_ready(node, || resolve(&peers).unwrap_or_default())?,
        ProbeCommand::Cells { serving, unlisted, key_file } => {
            check_cells(&serving, &unlisted, key_file.as_deref()).context("nothing was changed")?;
        }
    }
    Ok(())
}

/// Calls `find_peers` only if needed, so that a healthy node does not depend on DNS.
fn check_ready(node: SocketAddr, find_peers: impl FnOnce() -> Vec<SocketAddr>) -> anyhow::Result<()> {
    if accepts_writes(node) {
        return Ok(());
    }
    Client::for_pod(node, None)?.get_text("/readyz/reads")?;
    if let Some(peer) = find_writable(find_peers()) {
        bail!("this node is read-only, but {peer} accepts writes");
    }
    Ok(())
}

fn accepts_writes(node: SocketAddr) -> bool {
    Client::for_pod(node, None).and_then(|client| client.get_text("/readyz")).is_ok()
}

/// Asks all nodes at once, and returns the first that accepts writes.
fn find_writable(nodes: Vec<SocketAddr>) -> Option<SocketAddr> {
    let (sender, writable) = mpsc::sync_channel(nodes.len());
    for node in nodes {
        let sender = sender.clone();
        // The thread is detached: a request that hangs ends with the process.
        thread::spawn(move || accepts_writes(node).then(|| sender.send(node)));
    }
    // Drop the original sender, so that the wait ends as soon as all nodes have answered.
    drop(sender);
    writable.recv_timeout(PEERS_TIMEOUT).ok()
}

fn check_cells(serving: &[Question], unlisted: &[Question], key_file: Option<&Path>) -> anyhow::Result<()> {
    for Question { cell, nodes } in serving {
        expect_serving(cell, &list_cells(nodes, key_file)?)?;
    }
    for Question { cell, nodes } in unlisted {
        expect_unlisted(cell, &list_cells(nodes, key_file)?)?;
    }
    Ok(())
}

/// The cells, as the first ready node sees them. Another one may not know the state of its own cell.
fn list_cells(nodes: &str, key_file: Option<&Path>) -> anyhow::Result<Vec<CellView>> {
    let context = || format!("no ready node responded at {nodes}");
    let mut last_error = anyhow!("the name does not resolve");
    for address in resolve(nodes).with_context(context)? {
        let client = Client::for_pod(address, key_file)?;
        match client.get_text("/readyz").and_then(|_| client.get::<CellsView>("/v1/admin/cells")) {
            Ok(view) => return Ok(view.cells),
            Err(error) => last_error = error,
        }
    }
    Err(last_error.context(context()))
}

fn expect_serving(name: &str, cells: &[CellView]) -> anyhow::Result<()> {
    ensure!(
        cells.iter().any(|cell| cell.name == name && cell.state == Some(CellState::Serving)),
        "cell {name} is not serving: finish `playmark reshard` and keep the new cells\n{}",
        format_cells(cells)
    );
    Ok(())
}

fn expect_unlisted(name: &str, cells: &[CellView]) -> anyhow::Result<()> {
    for cell in cells {
        // Nodes that have not answered, or have another file, may have the old one.
        ensure!(
            cell.name != name && cell.error.is_none() && cell.nodes_with_other_file.is_empty(),
            "some nodes may still list cell {name}: retire it in all regions and retry in two minutes\n{}",
            format_cells(cells)
        );
    }
    Ok(())
}

fn resolve(name: &str) -> anyhow::Result<Vec<SocketAddr>> {
    Ok(name.to_socket_addrs()?.collect())
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
    };

    use super::*;

    const WRITES: &[&str] = &["/readyz", "/readyz/reads"];
    const READS: &[&str] = &["/readyz/reads"];
    const NOTHING: &[&str] = &[];

    #[test]
    fn node_that_accepts_writes_is_ready_without_its_peers() {
        check_ready(start_node(WRITES), || panic!("it needs no DNS")).unwrap();
    }

    #[test]
    fn node_that_serves_nothing_is_not_ready() {
        assert!(check_ready(start_node(NOTHING), Vec::new).is_err());
    }

    #[test]
    fn node_that_serves_only_reads_is_ready_unless_a_peer_accepts_writes() {
        let node = start_node(READS);
        let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
        let peers = vec![frozen.local_addr().unwrap(), node, start_node(NOTHING)];
        check_ready(node, || peers.clone()).expect("no peer accepts writes");

        for place in 0..=peers.len() {
            let mut peers = peers.clone();
            peers.insert(place, start_node(WRITES));
            let error = check_ready(node, || peers).expect_err("a peer accepts writes");
            assert!(error.to_string().contains("accepts writes"), "{error}");
        }
    }

    #[test]
    fn node_that_is_not_ready_is_not_asked_for_the_cells() {
        let ready = start_node(&["/readyz", "/v1/admin/cells"]);
        list_cells(&ready.to_string(), None).unwrap();
        let starting = start_node(&["/v1/admin/cells"]);
        assert!(list_cells(&starting.to_string(), None).is_err());
    }

    #[test]
    fn only_a_cell_with_all_its_data_is_serving() {
        expect_serving("a", &[cell("a")]).unwrap();
        for state in [Some(CellState::Filling), Some(CellState::Retired), None] {
            assert!(expect_serving("a", &[CellView { state, ..cell("a") }, cell("b")]).is_err(), "{state:?}");
        }
        assert!(expect_serving("a", &[cell("b")]).is_err());
    }

    #[test]
    fn cell_is_unlisted_only_if_all_nodes_say_so() {
        expect_unlisted("old", &[cell("a"), cell("b")]).unwrap();
        for other in [
            cell("old"),
            CellView { nodes_with_other_file: vec!["us-1".to_owned()], ..cell("b") },
            CellView { state: None, error: Some("no answer".to_owned()), ..cell("b") },
        ] {
            for place in 0..3 {
                let mut cells = vec![cell("a"), cell("c")];
                cells.insert(place, other.clone());
                assert!(expect_unlisted("old", &cells).is_err(), "{cells:?}");
            }
        }
    }

    /// Starts a server that answers these paths with 200, and others with 503. Like a node with
    /// `http.allowed_hosts`, it does not accept its own address as the host.
    fn start_node(paths: &'static [&'static str]) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let is_allowed = head.iter().any(|line| line.eq_ignore_ascii_case("host: localhost"));
                let is_known = paths.iter().any(|path| head.contains(&format!("GET {path} HTTP/1.1")));
                let status = if is_allowed && is_known { 200 } else { 503 };
                let _ = write!(stream, "HTTP/1.1 {status} -\r\nConnection: close\r\n\r\n{{\"cells\":[]}}");
            }
        });
        address
    }

    fn cell(name: &str) -> CellView {
        CellView {
            name: name.to_owned(),
            shards: "0-4095".parse().unwrap(),
            state: Some(CellState::Serving),
            error: None,
            nodes: 3,
            nodes_up: 3,
            nodes_with_other_file: Vec::new(),
            alarms: Vec::new(),
            heartbeats_per_s: 0,
            driver_percent: 0,
        }
    }
}

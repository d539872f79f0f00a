//! Changes to single nodes while the others keep running.

use std::{collections::BTreeMap, fs, net::SocketAddr, sync::Arc};

use anyhow::{Context, Result, ensure};

use super::{LocalCluster, NOT_POISONED, config::NodeSpec, node::Node, run_playmark};
use crate::topology::{NODES_MAX, NodeName};

impl LocalCluster {
    /// Pauses a node, or all nodes of a region or a cell. Returns those that were running.
    pub async fn pause(&self, name: &str) -> Result<Vec<NodeName>> {
        let mut paused = Vec::new();
        for node in self.find_nodes(name)? {
            if node.pause().await? {
                paused.push(node.spec().name.clone());
            }
        }
        Ok(paused)
    }

    /// Deletes a node's data, restarts it, and waits until it has caught up.
    pub async fn wipe(&self, name: &str) -> Result<NodeName> {
        let node = self.find_single_node(name)?;
        let mut replicas = self.all_nodes();
        replicas.retain(|other| other.spec().name.replicates_with(&node.spec().name));
        ensure!(replicas.len() > 1, "{name} is the only node: its data would be lost");
        node.kill().await;
        node.wipe()?;
        self.install_node(node.spec(), &self.replication_addresses())?;
        self.start_node(&node.spec().name).await
    }

    /// Restarts a node with a clock offset, and waits until it is ready.
    pub async fn skew(&self, name: &str, offset_ms: i64) -> Result<NodeName> {
        let node = self.find_single_node(name)?;
        node.shut_down().await;
        self.write_config(&node, &self.replication_addresses(), offset_ms)?;
        self.start_node(&node.spec().name.clone()).await
    }

    /// Adds a node to a region, and waits until it has caught up.
    ///
    /// # Panics
    /// If a thread panicked while it held the ports.
    pub async fn add(&self, region: &str) -> Result<NodeName> {
        self.check_nodes_can_change()?;
        let region = self.topology.region(region)?.name.clone();
        let names: Vec<_> = self.all_nodes().iter().map(|node| node.spec().name.clone()).collect();
        ensure!(names.len() < NODES_MAX, "the cluster is at its limit of {NODES_MAX} nodes");
        let last = names.iter().filter(|name| *name.region() == region).map(NodeName::number).max();
        let name = NodeName::new(&region, last.unwrap_or_default() + 1);
        let spec = {
            let mut ports = self.ports.lock().expect(NOT_POISONED);
            let dir = self.dir().join("nodes").join(name.to_string());
            let replication = ports.udp()?;
            NodeSpec { http: ports.tcp(0)?, admin: ports.tcp(0)?, replication, dir, name: name.clone() }
        };
        fs::create_dir_all(spec.backup_dir()).with_context(|| spec.dir.display().to_string())?;
        self.certificates.create_for_node(&name).await?;
        let mut listen = self.replication_addresses();
        listen.insert(name.clone(), spec.replication);
        self.wan.add_nodes(std::slice::from_ref(&name), &listen)?;
        self.install_node(&spec, &listen)?;
        self.start_node(&name).await
    }

    /// Shuts down a node and removes it from the cluster.
    ///
    /// # Panics
    /// If a thread panicked while it held the nodes.
    pub async fn remove(&self, name: &str) -> Result<NodeName> {
        self.check_nodes_can_change()?;
        let node = self.find_single_node(name)?;
        let name = node.spec().name.clone();
        let other = self.running().into_iter().find(|other| *other != name);
        let other = other.with_context(|| format!("cannot remove {name}: no other node is running"))?;
        node.shut_down().await;
        self.nodes.write().expect(NOT_POISONED).remove(&name);
        // Forced, because the others may be no majority, as after one of two nodes has gone.
        self.run_remove(&other.to_string(), &[&name.to_string(), "--force"]).await?;
        Ok(name)
    }

    /// Runs `playmark remove` with these arguments for the node `at`. The removed node may still run.
    pub async fn run_remove(&self, at: &str, arguments: &[&str]) -> Result<()> {
        let admin = self.find_single_node(at)?.spec().admin.to_string();
        run_playmark(&self.binary, &[&["remove", "--admin", &admin], arguments].concat()).await?;
        Ok(())
    }

    async fn start_node(&self, name: &NodeName) -> Result<NodeName> {
        let node = self.node(name).context("the node was removed")?;
        node.start().await?;
        self.wait_until_ready(&[node]).await?;
        Ok(name.clone())
    }

    /// Returns the node with this name, or the only node of the region with this name.
    pub(super) fn find_single_node(&self, name: &str) -> Result<Arc<Node>> {
        let mut nodes = self.find_nodes(name)?;
        ensure!(nodes.len() == 1, "{name} has several nodes: choose one");
        Ok(nodes.remove(0))
    }

    /// Replication addresses of all nodes.
    pub(super) fn replication_addresses(&self) -> BTreeMap<NodeName, SocketAddr> {
        self.all_nodes().iter().map(|node| (node.spec().name.clone(), node.spec().replication)).collect()
    }
}

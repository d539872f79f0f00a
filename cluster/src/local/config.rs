//! Creates a node's certificates and configuration file.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use serde_json::json;

use super::{LocalCluster, node::Node, run_playmark};
use crate::topology::{CellName, NodeName};

/// Creates the cluster's certificates with `playmark certs`, as an operator would.
#[derive(Debug)]
pub(super) struct Certificates {
    binary: PathBuf,
    dir: PathBuf,
}

impl Certificates {
    pub(super) async fn create(
        binary: &Path,
        cluster: &str,
        dir: PathBuf,
        nodes: &[NodeName],
    ) -> Result<Self> {
        let certificates = Self { binary: binary.to_owned(), dir };
        // Reuse the certificates of an earlier cluster.
        if !certificates.dir.join("ca.crt").exists() {
            certificates.run(&["ca", "--cluster", cluster]).await?;
        }
        for node in nodes {
            if !certificates.dir.join(format!("{node}.crt")).exists() {
                certificates.create_for_node(node).await?;
            }
        }
        Ok(certificates)
    }

    /// Creates the certificate of one more node.
    pub(super) async fn create_for_node(&self, node: &NodeName) -> Result<()> {
        let name = node.to_string();
        let region = node.region().as_str();
        let mut arguments = vec!["node", "--ca", self.dir()?, "--name", &name, "--region", region];
        if let Some(cell) = node.cell() {
            arguments.extend(["--cluster", cell.as_str()]);
        }
        self.run(&arguments).await
    }

    async fn run(&self, arguments: &[&str]) -> Result<()> {
        run_playmark(&self.binary, &[&["certs"], arguments, &["--out", self.dir()?]].concat()).await?;
        Ok(())
    }

    fn dir(&self) -> Result<&str> {
        self.dir.to_str().context("the state directory's path is not UTF-8")
    }
}

/// Title cache of a node that shares the machine's memory with the others: enough for 90,000 viewers.
const TITLE_CACHE_MB: u64 = 128;

/// Name, addresses and directory of a node.
#[derive(Clone, Debug)]
pub(crate) struct NodeSpec {
    pub(crate) name: NodeName,
    pub(crate) http: SocketAddr,
    /// Address for operators. It responds before the node serves players.
    pub(crate) admin: SocketAddr,
    pub(crate) replication: SocketAddr,
    pub(crate) dir: PathBuf,
}

impl NodeSpec {
    /// Directory of the node's backups.
    pub(crate) fn backup_dir(&self) -> PathBuf {
        self.dir.join("backups")
    }
}

impl LocalCluster {
    /// Writes a node's configuration. `listen` has the replication addresses of all nodes.
    pub(super) fn write_config(
        &self,
        node: &Node,
        listen: &BTreeMap<NodeName, SocketAddr>,
        clock_offset_ms: i64,
    ) -> Result<()> {
        let spec = node.spec();
        let certs = self.certificates.dir()?;
        let mut peers = Vec::new();
        for (name, listen) in listen {
            if *name == spec.name || !name.replicates_with(&spec.name) {
                continue;
            }
            let address = self.wan.address(&spec.name, name).unwrap_or(*listen);
            peers.push(
                json!({ "name": name.to_string(), "region": name.region().as_str(), "address": address }),
            );
        }
        let mut config = json!({
            "name": spec.name.to_string(),
            "region": spec.name.region().as_str(),
            "cluster": spec.name.cell().map_or(self.topology.cluster.as_str(), CellName::as_str),
            "data_dir": node.data_dir(),
            "testing": { "clock_offset_ms": clock_offset_ms },
            "backup": { "dir": spec.backup_dir() },
            // No load balancer has to notice the end.
            "http": { "listen": spec.http, "drain_s": 0, "cors_origins": ["loopback"] },
            "admin": { "listen": spec.admin },
            "replication": {
                "listen": spec.replication,
                // Each peer reaches the node at another address.
                "advertise": "none",
                "ca": format!("{certs}/ca.crt"),
                "certificate": format!("{certs}/{}.crt", spec.name),
                "key": format!("{certs}/{}.key", spec.name),
                "peers": peers,
            },
            "tokens": { "secret_file": format!("{certs}/cluster.secret") },
        });
        if node.cgroup_procs.get().is_none() {
            config["title_cache_mb"] = json!(TITLE_CACHE_MB);
        }
        if let Some(balancer) = self.balancer(spec.name.region()) {
            config["cells_file"] = json!(balancer.cells_file());
            config["http"]["trusted_proxies"] = json!([balancer.address.ip()]);
            // HAProxy listens only on loopback too.
            config["http"]["unauthenticated"] = json!(true);
        }
        let text = toml::to_string(&config).context("cannot encode the configuration")?;
        let file = node.config_file();
        fs::write(&file, text).with_context(|| file.display().to_string())
    }
}

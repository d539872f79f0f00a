//! A cluster with certificates from `playmark certs`, as an operator creates them.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use playmark_transport::{NodeName, TlsPaths};
use tempfile::TempDir;

use super::{ServeCommand, playmark};

/// The CA of the cluster `demo`, and the home directories of its nodes.
pub(crate) struct Authority {
    home: TempDir,
}

impl Authority {
    pub(crate) async fn create() -> Self {
        let authority = Self { home: TempDir::new().expect("a directory can be made") };
        authority.run_certs(&["ca", "--cluster", "demo"]).await;
        authority
    }

    /// Creates a certificate for the node `REGION-1`. The node dials these peers.
    pub(crate) async fn prepare_node(&self, region: &str, peers: &[(&str, SocketAddr)]) -> ServeCommand {
        self.create_certificate(region).await;
        let name = node_name(region);
        let home = self.home.path().join(region);
        fs::create_dir(&home).expect("it is the only one of its region");
        let TlsPaths { ca, certificate, key } = self.identity(region);
        let mut serve = ServeCommand::new(&home)
            .with_flag("--name", &name)
            .with_flag("--region", region)
            .with_flag("--cluster", "demo")
            .with_flag("--tokens-secret-file", self.certs_dir().join("cluster.secret"))
            .with_flag("--replication-listen", "127.0.0.1:0")
            .with_flag("--replication-ca", ca)
            .with_flag("--replication-certificate", certificate)
            .with_flag("--replication-key", key);
        for (region, address) in peers {
            serve =
                serve.with_flag("--replication-peer", format!("{}.{region}={address}", node_name(region)));
        }
        serve
    }

    /// The full name of the node of a region.
    pub(crate) fn name(region: &str) -> NodeName {
        NodeName::new(&node_name(region), region.parse().expect("a region"), "demo").expect("a name")
    }

    /// The files with which the node of a region proves its name.
    pub(crate) fn identity(&self, region: &str) -> TlsPaths {
        let dir = self.certs_dir();
        let name = node_name(region);
        TlsPaths {
            ca: dir.join("ca.crt"),
            certificate: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
        }
    }

    /// Replaces the certificate and the key of a node.
    pub(crate) async fn renew_certificate(&self, region: &str) {
        for extension in ["crt", "key"] {
            let file = self.certs_dir().join(format!("{}.{extension}", node_name(region)));
            fs::remove_file(file).expect("the node has one");
        }
        self.create_certificate(region).await;
    }

    async fn create_certificate(&self, region: &str) {
        let ca = path_to_string(&self.certs_dir());
        let name = node_name(region);
        self.run_certs(&["node", "--ca", &ca, "--name", &name, "--region", region]).await;
    }

    /// Like `prepare_node`, but the node knows only an address to join, not the name behind it.
    pub(crate) async fn prepare_joining_node(
        &self,
        region: &str,
        address: impl std::fmt::Display,
    ) -> ServeCommand {
        self.prepare_node(region, &[]).await.with_flag("--replication-join", address.to_string())
    }

    /// Directory of the certificates.
    pub(crate) fn certs_dir(&self) -> PathBuf {
        self.home.path().join("certs")
    }

    /// Home directory of a node.
    pub(crate) fn home_dir(&self, region: &str) -> PathBuf {
        self.home.path().join(region)
    }

    async fn run_certs(&self, args: &[&str]) {
        playmark([&["certs"], args, &["--out", &path_to_string(&self.certs_dir())]].concat())
            .await
            .expect_success();
    }
}

fn node_name(region: &str) -> String {
    format!("{region}-1")
}

fn path_to_string(path: &Path) -> String {
    path.to_str().expect("temporary directories have plain names").to_owned()
}

//! What a build stored and answered, as an archive `FORMAT.tar.gz`.
//!
//! ```text
//! answers.json      a `Recording`
//! data/             the data directory of a single node, after `kill -9`
//! backups/          its backup, and an erasure log that goes on after it
//! exports/          the export of each of its profiles
//! eu/, us/, ap/     the stores of a cluster, stopped while `ap` lacked some erasures
//! ```

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use harness::{Authority, HttpClient, Node, ServeCommand, established_links, playmark, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The regions of the recorded cluster.
pub(super) const REGIONS: [&str; 3] = ["eu", "us", "ap"];

/// The device of every report that the cluster has erased.
pub(super) const ERASED_DEVICE: &str = "erased device";

/// Fields that differ between two runs of one build: they depend on the time, on a node's origin or on a purge.
const UNSTABLE_FIELDS: [&str; 7] = ["token", "anchor_ms", "dot", "version", "exported_ms", "erased", "stale"];

/// The answers of the build that wrote the files.
#[derive(Serialize, Deserialize)]
pub(super) struct Recording {
    /// The folder of the backup within `backups`.
    pub(super) backup: String,
    /// A cursor of the single node's change feed.
    pub(super) cursor: String,
    /// After a start in `data`.
    pub(super) restarted: Vec<Exchange>,
    /// After that: heartbeats with tokens from before the kill, and reads.
    pub(super) late: Vec<Exchange>,
    /// After a restore of the backup.
    pub(super) restored: Vec<Exchange>,
    /// After an import of the exports into a new node.
    pub(super) imported: Vec<Exchange>,
    /// After the cluster has started again and converged.
    pub(super) converged: Vec<Exchange>,
}

/// A request and its answer.
#[derive(Serialize, Deserialize)]
pub(super) struct Exchange {
    pub(super) request: Request,
    pub(super) answer: Value,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    Read(String),
    Export(String),
    Heartbeat(Value),
}

impl Request {
    /// Returns the part of the answer that every build must repeat.
    pub(super) async fn send(&self, node: &HttpClient) -> Value {
        let response = match self {
            Self::Read(path) | Self::Export(path) => node.get(path).await,
            Self::Heartbeat(heartbeat) => node.post_heartbeat(heartbeat).await,
        };
        if !response.status().is_success() {
            return json!({ "status": response.status().as_u16() });
        }
        let mut answer = match self {
            Self::Read(_) => response.json().await.unwrap(),
            Self::Export(_) => without_tombstones(&response.text().await.unwrap()),
            Self::Heartbeat(_) => json!("accepted"),
        };
        remove_unstable_fields(&mut answer);
        answer
    }
}

/// The lines of an export, without the tombstones, to which a purge can add.
fn without_tombstones(export: &str) -> Value {
    let mut lines = Vec::new();
    for line in export.lines() {
        let mut line: Value = serde_json::from_str(line).unwrap();
        let Some(registers) = line["registers"].as_array_mut() else { continue };
        registers.retain(|register| register["slot"] != "tombstone");
        if !registers.is_empty() {
            lines.push(line);
        }
    }
    lines.into()
}

fn remove_unstable_fields(value: &mut Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| !UNSTABLE_FIELDS.contains(&name.as_str()));
        fields.values_mut().for_each(remove_unstable_fields);
    } else if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(remove_unstable_fields);
    }
}

pub(super) fn archive(format: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/node/formats/{format}.tar.gz"))
}

/// Runs `tar` with these flags in a folder.
pub(super) fn tar(folder: &Path, flags: &str, archive: &Path, rest: &[&str]) {
    let status = Command::new("tar").current_dir(folder).arg(flags).arg(archive).args(rest).status();
    assert!(status.unwrap().success(), "tar {flags} {}", archive.display());
}

/// The single node, with `data` and `backups` in its home.
pub(super) fn single_node(home: &Path) -> ServeCommand {
    ServeCommand::new(home).with_setting("backup.dir", home.join("backups"))
}

/// Restores a backup into a new home, and starts a node there.
pub(super) async fn restore(backup: &Path, home: &Path, flags: &[&str]) -> Node {
    let data = home.join("data");
    let args = ["restore", "--from", backup.to_str().unwrap(), "--data-dir", data.to_str().unwrap()];
    playmark([&args, flags, &["--last-copy"]].concat()).await.expect_success();
    ServeCommand::new(home).start_for_players().await
}

/// Starts a node in an empty home, and imports all exports in a folder.
pub(super) async fn import(exports: &Path, home: &Path) -> Node {
    let node = ServeCommand::new(home).start_for_players().await;
    for export in fs::read_dir(exports).unwrap() {
        node.run_command(&["import", export.unwrap().path().to_str().unwrap()]).await.expect_success();
    }
    node
}

/// Starts a cluster on copies of the stores in `files`, and waits until it has converged.
pub(super) async fn start_cluster(authority: &Authority, files: &Path) -> Vec<Node> {
    let mut peers = Vec::new();
    let mut nodes = Vec::new();
    for region in REGIONS {
        let serve = authority.prepare_node(region, &peers).await;
        fs::create_dir(serve.home().join("data")).unwrap();
        harness::copy_directory(&files.join(region), &serve.store()).await;
        nodes.push(serve.start().await);
        peers.push((region, serve.replication_address()));
    }
    for node in &nodes {
        wait_until(async || established_links(&node.status_view().await) == 2).await;
        node.wait_until_ready().await;
    }
    wait_until_converged(&nodes).await;
    nodes
}

pub(super) async fn wait_until_converged(nodes: &[Node]) {
    wait_until(async || {
        let mut digests = BTreeSet::new();
        for node in nodes {
            digests.insert(node.status_view().await.digest);
        }
        digests.len() == 1
    })
    .await;
}

//! Tracks the other cells of a service, and sends requests to them.
//!
//! [`playmark_core::cells`] defines the rules, and `api::cells` finds the profiles of a request. A
//! node without `cells_file` tracks no cells.

mod client;
mod connector;
mod directory;
mod file;
mod signature;
mod upkeep;

pub use client::{CellTls, FORWARDS_MAX};
pub use file::{CellEntry, CellsFile, URLS_MAX};

pub(crate) use client::{Outgoing, describe_error};
pub(crate) use directory::Directory;
pub(crate) use signature::{BodyHash, FORWARDED, Forwarding, PROOF, prove};

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{http::HeaderName, response::Response};
use playmark_core::cells::{CellDescriptor, Contradiction};
use playmark_node::{Handle, NodeName, Readiness};
use playmark_util::{
    file_watch::Reloaded,
    per_thread::{LocalRef, LocalRefs},
};

use self::client::CellClient;
use crate::{
    problems::Problem,
    server::{
        permits::{Permit, Permits, Viewer},
        tokens::Tokens,
    },
};

/// Names the cell that has answered a request.
pub(crate) const CELL: HeaderName = HeaderName::from_static("playmark-cell");

/// Tells another cell's health check the region of the node that has answered it.
pub(crate) const REGION: HeaderName = HeaderName::from_static("playmark-region");

/// Maximum number of requests of one viewer that wait for other cells. Some wait for seconds, so a few viewers could
/// otherwise take all permits of a cell.
const VIEWER_FORWARDS_MAX: u32 = 32;

/// The settings of a node that is part of a service with cells.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CellsOptions {
    /// The list of cells.
    pub file: PathBuf,
    /// How the node verifies `https` addresses.
    pub tls: CellTls,
}

/// The cells of a service, as one node knows them.
#[derive(Debug)]
pub struct Cells {
    directory: Reloaded<Directory>,
    directory_refs: LocalRefs<Directory>,
    descriptor_refs: LocalRefs<CellDescriptor>,
    client: CellClient,
    /// The forwarded requests of viewers.
    waiting: Permits,
    /// Set when the node has started. From then on, a new file must agree with its descriptor.
    node: Arc<OnceLock<Handle>>,
}

impl Cells {
    /// Reads the file for the node with this name, and again when it changes. Call it on a runtime.
    ///
    /// # Errors
    /// Describes why the file or a setting is invalid.
    pub fn start(CellsOptions { file, tls }: &CellsOptions, name: &NodeName) -> Result<Self, String> {
        let node = Arc::new(OnceLock::new());
        let read = {
            let file = file.clone();
            let cluster = name.cluster().to_owned();
            let node = Arc::clone(&node);
            move |_: Option<&_>| {
                read_directory(&file, &cluster, node.get())
                    .map_err(|error| format!("cells_file: {}: {error}", file.display()))
            }
        };
        let directory = Reloaded::start([file.as_path()], read)?;
        Ok(Self {
            directory,
            directory_refs: LocalRefs::default(),
            descriptor_refs: LocalRefs::default(),
            client: CellClient::new(tls, name.region().clone())?,
            waiting: Permits::default(),
            node,
        })
    }

    /// The current list of cells.
    pub(crate) fn directory(&self) -> Arc<Directory> {
        self.directory.current()
    }

    /// The list of cells and the node's descriptor, for the duration of a request.
    pub(crate) fn for_request(&self, node: &Handle) -> (LocalRef<Directory>, LocalRef<CellDescriptor>) {
        (
            self.directory_refs.share(&self.directory.load()),
            self.descriptor_refs.share(&node.cell().descriptor()),
        )
    }

    /// Counts a request against the share of its viewer, until the result is dropped.
    ///
    /// # Errors
    /// Too many of the viewer's requests wait already.
    pub(crate) fn acquire_permit(&self, viewer: Viewer) -> Result<Permit, Problem> {
        // Each cell limits the total.
        self.waiting.acquire(viewer, VIEWER_FORWARDS_MAX, usize::MAX).map_err(|_| {
            let detail = format!(
                "{VIEWER_FORWARDS_MAX} requests from this viewer are waiting for another cell; send fewer \
                 at a time"
            );
            Problem::too_many("forwards", Duration::ZERO, detail)
        })
    }

    /// Sends a request to a cell of `directory`. Returns its response, which is streamed if it has no length.
    ///
    /// # Errors
    /// The cell has not answered, or too many requests wait for it.
    pub(crate) async fn send(
        &self,
        directory: &Directory,
        tokens: &Tokens,
        forwarding: Forwarding<'_>,
        request: &Outgoing,
    ) -> Result<Response, Problem> {
        let cell = directory.remote(forwarding.cell);
        let result = self.client.send(cell, request, tokens, forwarding).await;
        // An operator's view asks all cells, also those that have not been started yet.
        if !request.path.path().starts_with("/v1/admin/") {
            cell.count(result.as_ref().is_ok_and(|response| !response.status().is_server_error()));
        }
        result
    }

    /// Whether the cell of a node replaces others, or is being replaced.
    pub(crate) fn is_changing(&self, node: &Handle) -> bool {
        let layout = &self.directory().layout;
        layout.find(node.name().cluster()).is_some_and(|own| layout.is_changing(own))
    }

    /// Whether the cell of a node is being replaced.
    pub(crate) fn has_successors(&self, node: &Handle) -> bool {
        let layout = &self.directory().layout;
        layout.find(node.name().cluster()).is_some_and(|own| layout.successors(own).next().is_some())
    }

    /// Why the file does not fit the cell of a node that has caught up.
    pub(crate) fn contradiction(&self, node: &Handle) -> Option<Contradiction> {
        if !knows_descriptor(node) {
            return None;
        }
        self.directory().router(node, &node.cell().descriptor()).err()
    }
}

/// Whether the descriptor of a node is that of its cell. Before it has caught up, it can be old or missing.
fn knows_descriptor(node: &Handle) -> bool {
    node.health().readiness.is_some_and(Readiness::is_caught_up)
}

fn read_directory(file: &Path, cluster: &str, node: Option<&Handle>) -> anyhow::Result<Directory> {
    let directory = Directory::new(CellsFile::read(file)?)?;
    if directory.layout.find(cluster).is_none() {
        return Err(Contradiction::NotListed(cluster.to_owned()).into());
    }
    // An empty cluster takes its descriptor from the file.
    if let Some(node) = node.filter(|node| knows_descriptor(node) && !node.cell().is_empty()) {
        directory.router(node, &node.cell().descriptor())?;
    }
    Ok(directory)
}

/// The error of a node whose file contradicts its descriptor.
impl From<Contradiction> for Problem {
    fn from(error: Contradiction) -> Self {
        Self::UNAVAILABLE.because(format!("this node's cells_file is wrong; use another node: {error}"))
    }
}

/// Returns an error if a node without `cells_file` needs one.
pub(crate) fn check_whole_service(node: &Handle) -> Result<(), Problem> {
    let descriptor = node.cell().descriptor();
    if descriptor.is_whole_service() {
        return Ok(());
    }
    Err(Problem::UNAVAILABLE.because(format!(
        "this node has no cells_file, but its cluster is a {} cell with shards {}; use another node",
        descriptor.state.as_str(),
        descriptor.shards
    )))
}

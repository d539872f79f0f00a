//! Nodes in `eu`, `us` and `ap`. Each dials those before it.

use std::net::SocketAddr;

use playmark_http::admin::StatusView;
use serde_json::Value;

use crate::{Authority, HttpClient, Node, ServeCommand, resume_point_path, wait_for, wait_until};

/// Three connected nodes. `eu` dials no peer, and initialised the cluster.
pub struct ThreeRegions {
    /// Has the certificates and the home directories.
    pub authority: Authority,
    /// The first node.
    pub eu: Node,
    /// Dials `eu`.
    pub us: Node,
    /// Dials `eu` and `us`.
    pub ap: Node,
    /// The replication address of `eu`.
    pub eu_address: SocketAddr,
    /// Starts `ap` again. No peer dials it, so it may use another port.
    pub serve_ap: ServeCommand,
}

impl ThreeRegions {
    /// Starts the nodes, and waits until they are connected and ready.
    pub async fn start() -> Self {
        let authority = Authority::create().await;
        let serve_eu = authority.prepare_node("eu", &[]).await;
        let eu = serve_eu.start().await;
        let eu_address = serve_eu.replication_address();
        let serve_us = authority.prepare_node("us", &[("eu", eu_address)]).await;
        let us = serve_us.start().await;
        let peers = [("eu", eu_address), ("us", serve_us.replication_address())];
        let serve_ap = authority.prepare_node("ap", &peers).await;
        let ap = serve_ap.start().await;
        let cluster = Self { authority, eu, us, ap, eu_address, serve_ap };
        cluster.wait_until_linked().await;
        for (_, node) in cluster.nodes() {
            node.wait_until_ready().await;
        }
        cluster
    }

    /// The nodes with their regions.
    pub fn nodes(&self) -> [(&str, &Node); 3] {
        [("eu", &self.eu), ("us", &self.us), ("ap", &self.ap)]
    }

    /// Waits until all nodes are connected.
    pub async fn wait_until_linked(&self) {
        for (_, node) in self.nodes() {
            wait_until(async || established_links(&node.status_view().await) == 2).await;
        }
    }

    /// Waits until all nodes have the same digest.
    pub async fn wait_until_converged(&self) {
        let [(_, first), others @ ..] = self.nodes();
        for (_, other) in others {
            wait_until(async || first.status_view().await.digest == other.status_view().await.digest).await;
        }
    }
}

/// Number of established links.
pub fn established_links(status: &StatusView) -> usize {
    status.peers.iter().filter(|peer| peer.state == "up").count()
}

/// The resume point of a title, once the node has this write.
pub async fn resume_point_after(node: &HttpClient, content: &str, dot: &str) -> Value {
    let path = format!("{}?after={dot}", resume_point_path("ada", content));
    wait_for(async || {
        let point = node.get_json(&path).await;
        (point["stale"] != true).then_some(point)
    })
    .await
}

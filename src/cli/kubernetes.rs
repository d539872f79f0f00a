//! What a node does as a pod of the Helm chart, `cluster/deploy/helm`.
//!
//! Two steps need both the state of the node and that of Kubernetes:
//!
//! - **The first start.** An empty pod cannot tell a new cluster from one whose disks are lost. So the chart
//!   creates a *ticket*, an empty config map, together with a new CA. Each starting pod tries to delete it.
//!   The API server lets only one succeed, and that one initialises the cluster.
//! - **Scaling down.** A stopping pod asks whether its stateful set still needs it. If not, it waits until all
//!   remaining pods have synced its data. Only then does it leave the members and delete its volume.
//!
//! If a step fails, the cluster stays uninitialised, or the volume stays. Neither loses data.
//!
//! Rejected: `whenScaled: Delete`, which also deletes the volume of a pod that has crashed or is
//! isolated. Also a job that runs `playmark init`, because a rollback of the release would run it
//! again.

use std::{
    fs,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use anyhow::{Context, anyhow};
use clap::Args;
use playmark_http::admin::RemovedNodeView;
use playmark_node::{Handle, NodeName};
use serde::{Deserialize, de::IgnoredAny};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};
use ureq::http::StatusCode;

use super::client::{Client, has_status};

/// Maximum time for which a pod waits until the remaining ones have its data. They normally need a second. The
/// rest is for one that restarts.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Number of requests to remove this node. Each waits up to 6 s until all peers have noticed that it is down.
const REMOVAL_ATTEMPTS: usize = 5;

/// Pause before the ticket is requested again, while the API server fails.
const TICKET_INTERVAL: Duration = Duration::from_secs(5);

/// The name of the API server in every cluster.
const API_SERVER: &str = "https://kubernetes.default.svc";

/// The folder in which Kubernetes provides the credentials of a pod.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The port of `admin.listen` in the chart.
const ADMIN_PORT: u16 = 7081;

/// The flags of `playmark serve` that the chart sets.
#[derive(Args, Debug)]
#[command(next_help_heading = "Set by the Helm chart")]
pub(super) struct KubernetesFlags {
    /// This pod's name. When scaled away, the node hands over its data and deletes its volume.
    #[arg(long = "kubernetes-pod", value_name = "SET-ORDINAL", requires = "key_file")]
    pod: Option<PodName>,
    /// File containing the `admin` key used to leave the cluster after a handover.
    #[arg(long = "kubernetes-key-file", requires = "pod")]
    key_file: Option<PathBuf>,
    /// `ConfigMap` that authorises a new cluster. Whichever node deletes it initialises the cluster.
    #[arg(long = "kubernetes-ticket", value_name = "NAME", requires = "pod")]
    ticket: Option<String>,
}

impl KubernetesFlags {
    /// Returns the pod, if the node runs in one.
    pub(super) fn pod(&self) -> Option<Pod> {
        Some(Pod { name: self.pod.clone()?, key_file: self.key_file.clone()?, ticket: self.ticket.clone() })
    }
}

/// The pod that runs this node.
#[derive(Clone, Debug)]
pub(super) struct Pod {
    name: PodName,
    key_file: PathBuf,
    ticket: Option<String>,
}

/// Proof that a pod leaves for good, and that the remaining pods have all its data.
#[derive(Debug)]
pub(super) struct Departure {
    pod: Pod,
    node: NodeName,
}

impl Pod {
    /// Initialises the cluster if this pod gets the ticket.
    pub(super) async fn claim_ticket(self, node: Handle) {
        let Some(ticket) = self.ticket else { return };
        let mut is_logged = false;
        loop {
            let ticket = ticket.clone();
            match run_blocking(move || Api::connect()?.delete("configmaps", &ticket)).await {
                Ok(()) => break,
                Err(error) if has_status(&error, StatusCode::NOT_FOUND) => return,
                // Once, because a network policy may block the API server for good.
                Err(error) if !is_logged => {
                    is_logged = true;
                    let error = format!("{error:#}");
                    tracing::warn!(error, "cannot ask Kubernetes whether the cluster is new: retrying");
                }
                Err(_) => {}
            }
            sleep(TICKET_INTERVAL).await;
        }
        // After the deletion: a crash in between leaves no cluster, which is better than two.
        match node.operator().init_cluster().await {
            Ok(()) => {
                tracing::info!("ticket claimed: initialising a cluster unless this node knows of one");
            }
            Err(error) => tracing::error!(%error, "cannot initialise the cluster: run `playmark init`"),
        }
    }

    /// Hands the data over if the pod leaves for good. Call it after the node has answered its last request.
    pub(super) async fn hand_over(self, node: &Handle) -> Option<Departure> {
        match self.try_hand_over(node).await {
            Ok(departure) => departure,
            Err(error) => {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "handover failed: keeping the volume even if the pod was scaled away"
                );
                None
            }
        }
    }

    async fn try_hand_over(self, node: &Handle) -> anyhow::Result<Option<Departure>> {
        let set = self.name.set.clone();
        let replicas = run_blocking(move || Api::connect()?.replicas(&set)).await?;
        // With no pod left, the region is only stopped or uninstalled.
        if replicas == 0 || self.name.ordinal < replicas {
            return Ok(None);
        }
        // All of them, and by name: the other peers may be leaving too.
        let region = node.name().region();
        let mut remaining = Vec::new();
        for ordinal in 0..replicas {
            remaining.push(NodeName::new(
                &format!("{region}-{ordinal}"),
                region.clone(),
                node.name().cluster(),
            )?);
        }
        tracing::info!(replicas, "scaled down: waiting for the remaining pods to replicate this pod's data");
        let synced = timeout(HANDOVER_TIMEOUT, node.operator().wait_until_synced_by(&remaining)).await;
        synced.map_err(|_| anyhow!("some remaining pods did not confirm within {HANDOVER_TIMEOUT:?}"))??;
        Ok(Some(Departure { pod: self, node: node.name().clone() }))
    }
}

impl Departure {
    /// Removes the node from the members, and deletes its volume. Call it after the node has closed its links.
    pub(super) async fn finish(self) {
        match run_blocking(move || self.remove_and_delete()).await {
            Ok(()) => tracing::info!("left the cluster: Kubernetes will delete the volume"),
            Err(error) => {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "volume not deleted, although its data is replicated"
                );
            }
        }
    }

    /// In this order, so that a volume without a pod is the sign of any unfinished departure.
    fn remove_and_delete(&self) -> anyhow::Result<()> {
        let PodName { set, ordinal } = &self.pod.name;
        let first_pod = Client::new(&format!("{set}-0.{set}-peers:{ADMIN_PORT}"), &self.pod.key_file, None)?;
        // Forced, because the majority of the members may leave at the same time.
        let path = format!("/v1/admin/nodes/{}.{}?force=true", self.node.name(), self.node.region());
        for attempt in 1..=REMOVAL_ATTEMPTS {
            match first_pod.delete::<RemovedNodeView>(&path) {
                Ok(_) => break,
                // A peer has not yet noticed that this node is down.
                Err(error) if has_status(&error, StatusCode::CONFLICT) && attempt < REMOVAL_ATTEMPTS => {}
                Err(error) => return Err(error),
            }
        }
        Api::connect()?.delete("persistentvolumeclaims", &format!("data-{set}-{ordinal}"))
    }
}

/// The name of a pod of a stateful set.
#[derive(Clone, PartialEq, Eq, Debug)]
struct PodName {
    set: String,
    ordinal: u32,
}

impl FromStr for PodName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected a StatefulSet name, a hyphen and a number";
        let (set, ordinal) = text.rsplit_once('-').ok_or(EXPECTED)?;
        Ok(Self { set: set.to_owned(), ordinal: ordinal.parse().map_err(|_| EXPECTED)? })
    }
}

/// The API server of Kubernetes, for the namespace of this pod.
struct Api {
    client: Client,
    namespace: String,
}

impl Api {
    /// Call it for each request, because Kubernetes replaces the token every hour.
    fn connect() -> anyhow::Result<Self> {
        let account = Path::new(SERVICE_ACCOUNT);
        let namespace = fs::read_to_string(account.join("namespace")).context(SERVICE_ACCOUNT)?;
        let client = Client::new(API_SERVER, &account.join("token"), Some(&account.join("ca.crt")))?;
        Ok(Self { client, namespace: namespace.trim().to_owned() })
    }

    /// Number of pods that a stateful set should have.
    fn replicas(&self, set: &str) -> anyhow::Result<u32> {
        let path = format!("/apis/apps/v1/namespaces/{}/statefulsets/{set}/scale", self.namespace);
        Ok(self.client.get::<Scale>(&path)?.spec.replicas)
    }

    fn delete(&self, resource: &str, name: &str) -> anyhow::Result<()> {
        self.client
            .delete::<IgnoredAny>(&format!("/api/v1/namespaces/{}/{resource}/{name}", self.namespace))?;
        Ok(())
    }
}

#[derive(Deserialize)]
struct Scale {
    spec: ScaleSpec,
}

#[derive(Deserialize)]
struct ScaleSpec {
    /// The API server omits 0.
    #[serde(default)]
    replicas: u32,
}

async fn run_blocking<T: Send + 'static>(
    request: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    spawn_blocking(request).await?
}

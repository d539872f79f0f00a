//! Flags of `playmark serve`: the configuration keys that suit a command line.

use std::{path::PathBuf, str::FromStr};

use clap::Args;
use figment::value::{Dict, Value};
use serde::Serialize;

use super::kubernetes::KubernetesFlags;

/// Each flag sets a configuration key and overrides the file and the environment.
#[derive(Args, Debug, Serialize)]
pub(super) struct ServeFlags {
    /// TOML configuration file.
    #[arg(long, env = "PLAYMARK_CONFIG")]
    #[serde(skip)]
    pub(super) config: Option<PathBuf>,
    /// Data directory.
    #[arg(long)]
    data_dir: Option<String>,
    /// Directory for backups. Without it, backups are disabled.
    #[arg(long)]
    backup_dir: Option<String>,
    /// Initialise a new cluster. Set this on exactly one node, on its first start.
    #[arg(long)]
    init_cluster: bool,
    /// Name of the node.
    #[arg(long)]
    name: Option<String>,
    /// Region of the node.
    #[arg(long)]
    region: Option<String>,
    /// Name of the cluster.
    #[arg(long)]
    cluster: Option<String>,
    /// Earlier name of the cluster, if you rename it. Without it, the node refuses data with another name.
    #[arg(long, value_name = "CLUSTER")]
    cluster_renamed_from: Option<String>,
    /// File with the cells of a service that consists of several clusters.
    #[arg(long)]
    cells_file: Option<String>,
    /// TCP address for players. With port 0 the system chooses the port.
    #[arg(long)]
    http_listen: Option<String>,
    /// Time for which the node serves after SIGTERM, in seconds.
    #[arg(long)]
    http_drain_s: Option<u64>,
    /// TCP address for operators: administration, metrics and the console.
    #[arg(long)]
    admin_listen: Option<String>,
    /// Certificate chain for HTTPS. Without it, the node serves plain HTTP.
    #[arg(long)]
    http_certificate: Option<String>,
    /// Private key of the HTTPS certificate.
    #[arg(long)]
    http_key: Option<String>,
    /// Serve every client without authentication, even beyond this machine.
    #[arg(long)]
    http_unauthenticated: bool,
    /// File with API keys. See `playmark keys new`.
    #[arg(long)]
    auth_keys_file: Option<String>,
    /// File with the secret of bearer tokens (HS256).
    #[arg(long)]
    auth_jwt_secret_file: Option<String>,
    /// File with the public keys of bearer tokens (JWKS).
    #[arg(long)]
    auth_jwks_file: Option<String>,
    /// URL at which the issuer of bearer tokens publishes its keys (JWKS).
    #[arg(long)]
    auth_jwks_url: Option<String>,
    /// Issuer of bearer tokens. Without other keys, the node finds them at this URL. Repeatable.
    #[arg(long)]
    auth_issuer: Option<Vec<String>>,
    /// Audience that bearer tokens must have, or "*" for any. Required with them. Repeatable.
    #[arg(long)]
    auth_audience: Option<Vec<String>>,
    /// UDP address for peers. With port 0 the system chooses the port.
    #[arg(long)]
    replication_listen: Option<String>,
    /// Address at which peers reach this node. Required to join if it listens on all addresses.
    #[arg(long, value_name = "HOST:PORT")]
    replication_advertise: Option<String>,
    /// Address of any node of the cluster. Repeatable.
    #[arg(long, value_name = "HOST:PORT")]
    replication_join: Option<Vec<String>>,
    /// CA certificate of the cluster.
    #[arg(long)]
    replication_ca: Option<String>,
    /// Certificate of this node.
    #[arg(long)]
    replication_certificate: Option<String>,
    /// Private key of the node's certificate.
    #[arg(long)]
    replication_key: Option<String>,
    /// Peer to dial. Repeatable. Replaces the peers of the configuration file.
    #[arg(long = "replication-peer", value_name = "NAME.REGION=HOST:PORT")]
    replication_peers: Option<Vec<Peer>>,
    /// File with the secret that signs tokens, the same on every node.
    #[arg(long)]
    tokens_secret_file: Option<String>,
    /// Maximum duration of a session with one token, in seconds.
    #[arg(long)]
    tokens_lifetime_s: Option<u64>,
    /// Percentage of a title's length from which it counts as completed.
    #[arg(long)]
    playback_completed_percent: Option<u64>,
    /// Interval at which players should send heartbeats, in milliseconds.
    #[arg(long)]
    playback_heartbeat_interval_ms: Option<u64>,
    /// Log format: text or json.
    #[arg(long)]
    log_format: Option<String>,
    /// Log filter, for example `info` or `info,playmark_transport=debug`.
    #[arg(long)]
    log_filter: Option<String>,
    #[command(flatten)]
    #[serde(skip)]
    pub(super) kubernetes: KubernetesFlags,
}

impl ServeFlags {
    /// Returns the flags by name. Each has the name of its key, with `_` for dots.
    pub(super) fn to_dict(&self) -> Dict {
        Value::serialize(self).ok().and_then(Value::into_dict).expect("flags are text, numbers and lists")
    }
}

/// An entry of `replication.peers`.
#[derive(Clone, Debug, Serialize)]
struct Peer {
    name: String,
    region: String,
    address: String,
}

impl FromStr for Peer {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected NAME.REGION=HOST:PORT, without the cluster";
        let (node, address) = text.split_once('=').ok_or(EXPECTED)?;
        let (name, region) = node.split_once('.').ok_or(EXPECTED)?;
        if region.contains('.') {
            return Err(EXPECTED);
        }
        Ok(Self { name: name.into(), region: region.into(), address: address.into() })
    }
}

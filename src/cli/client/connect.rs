//! Creates clients from the flags that name a node and its credentials.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    slice,
    time::Duration,
};

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use playmark::config::{INSTALLED_CONFIG, LocalNode};
use playmark_http::client_tls;
use playmark_util::limited::{self, SETTINGS_MB_MAX};
use ureq::{Agent, tls::TlsConfig};

use super::{Address, Client};
use crate::Failure;

/// Timeout for a connection, and for each part of a response. The node may have to read some hundred
/// thousand registers first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// The host name that a node accepts whatever its `http.allowed_hosts`.
const ALLOWED_HOST: &str = "localhost";

/// Credentials for nodes, and the CA that verifies them.
#[derive(Args, Debug)]
pub(crate) struct Credentials {
    /// File containing an API key or token, if the node requires one.
    ///
    /// `import`, `erase` and `open --erasures` need `write`, or the parts of it that they use. `compare` needs `read`, and
    /// `recover` also `import`. `status` needs `inspect` or `admin`, and all other commands `admin`.
    #[arg(long, env = "PLAYMARK_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// CA bundle for verifying `https` addresses. Default: the system trust store.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// The address of one node, with credentials.
#[derive(Args, Debug)]
pub(crate) struct OneNode {
    /// The node's `admin.listen` address. Default: the local node.
    ///
    /// Prefix it with `https://` for TLS. Commands that need no `admin` scope also accept the
    /// `http.listen` address. Without this flag, `--key-file` defaults to `operator.key` next to the node's
    /// `auth.keys_file`.
    #[arg(long, env = "PLAYMARK_ADMIN", value_name = "HOST:PORT")]
    admin: Option<Address>,
    /// The local node's configuration file. Default: /etc/playmark/playmark.toml, if it exists.
    #[arg(long, env = "PLAYMARK_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    credentials: Credentials,
}

impl OneNode {
    pub(crate) fn connect(&self) -> Result<Client, Failure> {
        match &self.admin {
            // Without the key of this machine, which a mistyped address must not get.
            Some(address) => self.credentials.client(address),
            None => self.connect_locally(),
        }
    }

    /// The configuration file that is named, or else the installed one.
    pub(crate) fn config(&self) -> Option<&Path> {
        config_or_installed(self.config.as_deref())
    }

    fn connect_locally(&self) -> Result<Client, Failure> {
        let node = find_local_node(self.config()).map_err(Failure::Usage)?;
        let key_file = self.credentials.key_file.clone().or(node.key_file.filter(|file| may_exist(file)));
        let credentials = Credentials { key_file, ca: self.credentials.ca.clone() };
        let address = node.address.to_string().parse().map_err(|error| Failure::Usage(anyhow!("{error}")))?;
        Ok(Client { host: Some(ALLOWED_HOST), ..credentials.client(&address)? })
    }
}

pub(crate) fn config_or_installed(named: Option<&Path>) -> Option<&Path> {
    named.or(Some(Path::new(INSTALLED_CONFIG)).filter(|file| may_exist(file)))
}

/// Finds the address of the node on this machine.
fn find_local_node(config: Option<&Path>) -> anyhow::Result<LocalNode> {
    let node = LocalNode::find(config).map_err(|error| {
        anyhow!("{error}\ncannot find the local node: check its configuration, use sudo, or add --admin")
    })?;
    let port = node.address.port();
    ensure!(port != 0, "the node uses a dynamic port: add --admin with the address in DATA_DIR/admin.addr");
    // The certificate has a name, and the configuration only an address.
    ensure!(!node.has_tls, "admin.tls: add --admin https://NAME:{port}, where NAME matches the certificate");
    Ok(node)
}

/// Whether a file exists, or is in a folder that this user may not enter. Reading it then tells why.
fn may_exist(file: &Path) -> bool {
    fs::exists(file).unwrap_or(true)
}

impl Credentials {
    fn client(&self, address: &Address) -> Result<Client, Failure> {
        Ok(self.clients(slice::from_ref(address))?.remove(0))
    }

    /// Creates clients with these credentials. Reads each file only once, because it can be a pipe.
    pub(crate) fn clients(&self, addresses: &[Address]) -> Result<Vec<Client>, Failure> {
        let key = self.key_file.as_deref().map(read_key).transpose().map_err(Failure::Usage)?;
        let tls = if addresses.iter().any(Address::uses_tls) {
            client_tls(self.ca.as_deref()).map_err(|error| Failure::Usage(anyhow!("--ca: {error}")))?
        } else if self.ca.is_some() {
            // A user who passes `--ca` expects TLS, so the key must not be sent in the clear.
            return Err(Failure::Usage(anyhow!(
                "--ca: has no effect without TLS: prefix the address with https://"
            )));
        } else {
            TlsConfig::default()
        };
        let config = Agent::config_builder()
            .tls_config(tls)
            .timeout_connect(Some(REQUEST_TIMEOUT))
            .timeout_per_read(Some(REQUEST_TIMEOUT))
            .http_status_as_error(false)
            .max_redirects(0)
            // A node is reached directly, whatever the environment says about the internet.
            .proxy(None);
        let agent = config.build().new_agent();
        let mut clients = Vec::new();
        for address in addresses {
            clients.push(Client {
                address: address.clone(),
                key: key.clone(),
                host: None,
                agent: agent.clone(),
            });
        }
        Ok(clients)
    }
}

/// Reads a key or token from a file.
fn read_key(path: &Path) -> anyhow::Result<String> {
    let text = limited::read_text(path, SETTINGS_MB_MAX)
        .with_context(|| format!("--key-file {}", path.display()))?;
    let key = text.trim();
    let is_key = !key.is_empty() && !key.contains(char::is_control);
    ensure!(is_key, "--key-file {}: expected one line containing a key or token", path.display());
    Ok(key.to_owned())
}

impl Client {
    /// Creates a client for an address that is not from the command line.
    pub(crate) fn new(address: &str, key_file: &Path, ca: Option<&Path>) -> anyhow::Result<Self> {
        Self::connect(
            address,
            &Credentials { key_file: Some(key_file.to_owned()), ca: ca.map(Path::to_owned) },
        )
    }

    /// Creates a client for the address of a pod. That changes, so `http.allowed_hosts` cannot list it.
    pub(crate) fn for_pod(address: SocketAddr, key_file: Option<&Path>) -> anyhow::Result<Self> {
        let credentials = Credentials { key_file: key_file.map(Path::to_owned), ca: None };
        Ok(Self { host: Some(ALLOWED_HOST), ..Self::connect(&address.to_string(), &credentials)? })
    }

    fn connect(address: &str, credentials: &Credentials) -> anyhow::Result<Self> {
        let parsed = address.parse().map_err(|error| anyhow!("{address}: {error}"))?;
        credentials.client(&parsed).map_err(|(Failure::Usage(error) | Failure::Runtime(error))| error)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{self, Write},
        os::fd::AsRawFd,
    };

    use super::*;

    #[test]
    fn clients_of_several_nodes_share_a_key_from_a_pipe() {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"secret\n").unwrap();
        drop(writer);
        let key_file = format!("/dev/fd/{}", reader.as_raw_fd());
        let credentials = Credentials { key_file: Some(key_file.into()), ca: None };
        let addresses = ["[::1]:1", "[::1]:2"].map(|text| text.parse().unwrap());
        let clients = credentials.clients(&addresses).unwrap();
        let keys: Vec<_> = clients.iter().map(|client| client.key.as_deref()).collect();
        assert_eq!(keys, [Some("secret"); 2]);
    }
}

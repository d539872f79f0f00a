//! HTTP client for commands that talk to running nodes.

use std::{
    fmt, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    slice,
    str::FromStr,
    thread::scope,
    time::Duration,
};

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use playmark::config::{INSTALLED_CONFIG, LocalNode, OPERATOR_KEY};
use playmark_http::{client_tls, problems::PROBLEMS};
use playmark_util::{
    limited::{self, SETTINGS_MB_MAX},
    text::escape,
};
use serde::{Deserialize, de::DeserializeOwned};
use ureq::http::{StatusCode, Uri, header};
use ureq::{Agent, Body, RequestBuilder, http::Response, tls::TlsConfig};

use super::{Failure, progress::sleep};

/// Timeout for a connection, and for each part of a response. The node may have to read some hundred
/// thousand registers first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Number of times that an idempotent request is repeated, and the time in between. Nodes that are
/// overloaded or restart need seconds.
const RETRIES_MAX: usize = 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The longest `Retry-After` that a command respects.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(1);

/// Maximum length of a response: a page of a shard's registers.
const RESPONSE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The host name that a node accepts whatever its `http.allowed_hosts`.
const ALLOWED_HOST: &str = "localhost";

/// The URL of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Address(Uri);

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected HOST:PORT or https://HOST:PORT";
        let with_scheme = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        let url: Uri = with_scheme.parse().map_err(|_| EXPECTED)?;
        let is_complete = url.port_u16().is_some() || url.scheme_str() == Some("https");
        let is_http = matches!(url.scheme_str(), Some("http" | "https"));
        if is_http && is_complete && url.path() == "/" { Ok(Self(url)) } else { Err(EXPECTED) }
    }
}

impl Address {
    fn uses_tls(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.authority().map_or("", |authority| authority.as_str()))
    }
}

/// Credentials for nodes, and the CA that verifies them.
#[derive(Args, Debug)]
pub(super) struct Credentials {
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
pub(super) struct OneNode {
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

/// A client for one node.
#[derive(Clone)]
pub(super) struct Client {
    address: Address,
    key: Option<String>,
    /// Replaces the address in the header `Host`.
    host: Option<&'static str>,
    agent: Agent,
}

impl OneNode {
    pub(super) fn connect(&self) -> Result<Client, Failure> {
        match &self.admin {
            // Without the key of this machine, which a mistyped address must not get.
            Some(address) => self.credentials.client(address),
            None => self.connect_locally(),
        }
    }

    /// The configuration file that is named, or else the installed one.
    pub(super) fn config(&self) -> Option<&Path> {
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

pub(super) fn config_or_installed(named: Option<&Path>) -> Option<&Path> {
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
    pub(super) fn clients(&self, addresses: &[Address]) -> Result<Vec<Client>, Failure> {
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
    pub(super) fn new(address: &str, key_file: &Path, ca: Option<&Path>) -> anyhow::Result<Self> {
        Self::connect(
            address,
            &Credentials { key_file: Some(key_file.to_owned()), ca: ca.map(Path::to_owned) },
        )
    }

    /// Creates a client for the address of a pod. That changes, so `http.allowed_hosts` cannot list it.
    pub(super) fn for_pod(address: SocketAddr, key_file: Option<&Path>) -> anyhow::Result<Self> {
        let credentials = Credentials { key_file: key_file.map(Path::to_owned), ca: None };
        Ok(Self { host: Some(ALLOWED_HOST), ..Self::connect(&address.to_string(), &credentials)? })
    }

    fn connect(address: &str, credentials: &Credentials) -> anyhow::Result<Self> {
        let parsed = address.parse().map_err(|error| anyhow!("{address}: {error}"))?;
        credentials.client(&parsed).map_err(|(Failure::Usage(error) | Failure::Runtime(error))| error)
    }

    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.read(self.authorize(self.agent.get(self.url(path))).call())
    }

    /// Gets a response that is not JSON.
    pub(super) fn get_text(&self, path: &str) -> anyhow::Result<String> {
        Ok(self.get_long_text(path, RESPONSE_BYTES_MAX)?.into_body())
    }

    /// Like [`Self::get_text`], for a response of up to `bytes_max` and its headers.
    pub(super) fn get_long_text(&self, path: &str, bytes_max: u64) -> anyhow::Result<Response<String>> {
        let response = self.authorize(self.agent.get(self.url(path))).call();
        let headers = response.as_ref().ok().map_or_default(|response| response.headers().clone());
        let body =
            self.read_body(response, bytes_max).with_context(|| format!("--admin {}", self.address))?;
        let mut text = Response::new(String::from_utf8(body)?);
        *text.headers_mut() = headers;
        Ok(text)
    }

    /// Sends a POST request without a body.
    pub(super) fn post<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.read(self.authorize(self.agent.post(self.url(path))).send_empty())
    }

    pub(super) fn delete<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.read(self.authorize(self.agent.delete(self.url(path))).call())
    }

    /// Sends a POST request that is safe to repeat. Repeats it while the node is overloaded.
    pub(super) fn post_idempotent<T: DeserializeOwned>(
        &self,
        path: &str,
        media_type: &str,
        body: &str,
    ) -> anyhow::Result<T> {
        retry(|| {
            let request = self.agent.post(self.url(path)).header(header::CONTENT_TYPE, media_type);
            self.read(self.authorize(request).send(body))
        })
    }

    /// Sends a POST request whose body and response are not JSON.
    pub(super) fn post_bytes(&self, path: &str, media_type: &str, body: &[u8]) -> anyhow::Result<Vec<u8>> {
        let request = self.agent.post(self.url(path)).header(header::CONTENT_TYPE, media_type);
        self.read_body(self.authorize(request).send(body), RESPONSE_BYTES_MAX)
    }

    pub(super) fn address(&self) -> &Address {
        &self.address
    }

    fn url(&self, path: &str) -> String {
        format!("{}{}", self.address.0, path.trim_start_matches('/'))
    }

    fn authorize<B>(&self, mut request: RequestBuilder<B>) -> RequestBuilder<B> {
        if let Some(host) = self.host {
            request = request.header(header::HOST, host);
        }
        match &self.key {
            Some(key) => request.header(header::AUTHORIZATION, format!("Bearer {key}")),
            None => request,
        }
    }

    fn read_body(
        &self,
        response: Result<Response<Body>, ureq::Error>,
        bytes_max: u64,
    ) -> anyhow::Result<Vec<u8>> {
        let response = response?;
        let status = response.status();
        // The node's own text is for authors of clients, and names a header.
        if status == StatusCode::UNAUTHORIZED && self.key.is_none() {
            let message = format!(
                "the node requires a key: add --key-file FILE, or omit --admin on the node's machine to \
                 use the {OPERATOR_KEY} next to auth.keys_file"
            );
            bail!(ErrorResponse { status, message, retry_after: None });
        }
        read_body(response, bytes_max)
    }

    fn read<T: DeserializeOwned>(&self, response: Result<Response<Body>, ureq::Error>) -> anyhow::Result<T> {
        let body = self
            .read_body(response, RESPONSE_BYTES_MAX)
            .with_context(|| format!("--admin {}", self.address))?;
        let hint = "unrecognised response: use the same playmark version as the node";
        serde_json::from_slice(&body).context(hint).with_context(|| format!("--admin {}", self.address))
    }
}

/// Repeats an idempotent request while the node is overloaded.
pub(super) fn retry<T>(request: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut retries = 0;
    loop {
        let result = request();
        if let Err(error) = &result
            && let Some(response) = error.downcast_ref::<ErrorResponse>()
            && response.is_temporary()
            && retries < RETRIES_MAX
        {
            retries += 1;
            sleep(response.retry_after.unwrap_or_default().clamp(RETRY_INTERVAL, RETRY_AFTER_MAX));
            continue;
        }
        return result;
    }
}

/// Whether a node has answered with an error that a retry would get, too.
pub(super) fn is_refusal(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<ErrorResponse>()
        .is_some_and(|response| response.status.is_client_error() && !response.is_temporary())
}

/// Whether the node has answered that the data is erased.
pub(super) fn is_gone(error: &anyhow::Error) -> bool {
    has_status(error, StatusCode::GONE)
}

/// Whether an error is a response with this status.
pub(super) fn has_status(error: &anyhow::Error, status: StatusCode) -> bool {
    error.downcast_ref::<ErrorResponse>().is_some_and(|response| response.status == status)
}

/// Reads a response. Returns the detail of an error document as an error.
fn read_body(mut response: Response<Body>, bytes_max: u64) -> anyhow::Result<Vec<u8>> {
    let body = response.body_mut().with_config().limit(bytes_max).read_to_vec()?;
    if !response.status().is_success() {
        let status = response.status();
        let message = match serde_json::from_slice(&body) {
            Ok(ErrorDocument { kind, detail }) => {
                escape(&format!("{detail} ({})", kind.trim_start_matches(PROBLEMS))).into_owned()
            }
            // From a proxy.
            Err(_) => format!("the node returned {status}"),
        };
        let header = response.headers().get(header::RETRY_AFTER);
        let retry_after = header.and_then(|value| value.to_str().ok()?.parse().ok()).map(Duration::from_secs);
        bail!(ErrorResponse { status, message, retry_after });
    }
    Ok(body)
}

/// Runs a function for each item, each on its own thread. Returns the results in order.
pub(super) fn run_parallel<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    run: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let run = &run;
    scope(|scope| {
        let mut threads = Vec::new();
        for item in items {
            threads.push(scope.spawn(move || run(item)));
        }
        threads.into_iter().map(|thread| thread.join().expect("requests do not panic")).collect()
    })
}

/// Encodes an id as a segment of a path.
pub(super) fn encode_path(id: &str) -> String {
    utf8_percent_encode(id, NON_ALPHANUMERIC).to_string()
}

/// The part of an error document that is for people.
#[derive(Deserialize)]
struct ErrorDocument {
    #[serde(rename = "type")]
    kind: String,
    detail: String,
}

/// An error response of a node.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct ErrorResponse {
    status: StatusCode,
    message: String,
    retry_after: Option<Duration>,
}

impl ErrorResponse {
    /// Whether the same request may succeed in a moment.
    fn is_temporary(&self) -> bool {
        matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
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

    #[test]
    fn parses_host_and_port_and_https_urls() {
        for (text, url) in [
            ("127.0.0.1:7080", "http://127.0.0.1:7080/"),
            ("[::1]:7080", "http://[::1]:7080/"),
            ("http://eu.example.net:80", "http://eu.example.net:80/"),
            ("https://eu.example.net", "https://eu.example.net/"),
            ("https://[::1]:7443/", "https://[::1]:7443/"),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!(address.0.to_string(), url);
        }
        for text in ["", "7080", "eu.example.net", "127.0.0.1:port", "http://eu.example.net", "udp://[::1]:1"]
        {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}

//! The URL of a node or a load balancer, and how to connect to it.

use std::{
    fmt::{self, Write},
    io,
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use hyper::Uri;
use rustls::{
    ClientConfig, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// What Chromium adds to a request of a page. But the encodings are made up, with the same length: a proxy would use
/// a real one, which this client cannot read.
const BROWSER_HEADERS: &str = "\
    User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36\r\n\
    Accept: */*\r\n\
    Sec-Fetch-Site: cross-site\r\n\
    Sec-Fetch-Mode: cors\r\n\
    Sec-Fetch-Dest: empty\r\n\
    Accept-Encoding: identity, x-a, x-b, x-c\r\n\
    Accept-Language: en-US,en;q=0.9\r\n";

/// A server, with the headers of all requests to it. Clones are cheap.
#[derive(Clone)]
pub struct Endpoint {
    url: Arc<str>,
    /// `HOST:PORT`
    address: Arc<str>,
    /// Precedes the path of each request. Empty, or with a slash only at its start.
    base_path: Arc<str>,
    /// Whole lines of a request's head.
    headers: Arc<str>,
    tls: Option<Tls>,
}

#[derive(Clone)]
struct Tls {
    connector: TlsConnector,
    name: ServerName<'static>,
}

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Endpoint {
    /// A server without TLS at `HOST:PORT`.
    pub fn http(address: impl fmt::Display) -> Self {
        Self {
            url: format!("http://{address}").into(),
            address: address.to_string().into(),
            base_path: "".into(),
            headers: format!("Host: {address}\r\n").into(),
            tls: None,
        }
    }

    /// Parses an `http` or `https` URL. `ca` is a PEM file that replaces the system's CA certificates.
    pub fn parse(url: &str, ca: Option<&Path>) -> Result<Self> {
        let advice = || format!("\"{url}\" must be a URL such as https://playmark.example");
        let uri: Uri = url.parse().ok().with_context(advice)?;
        let authority = uri.authority().with_context(advice)?;
        let host = authority.host();
        // A port that is no number would otherwise count as absent.
        let has_valid_port = uri.port().is_some() || authority.as_str() == host;
        ensure!(has_valid_port && uri.query().is_none() && !url.contains('@'), advice());
        let (default_port, tls) = match uri.scheme_str() {
            Some("http") => (80, None),
            Some("https") => (443, Some(Tls::new(host, ca)?)),
            _ => bail!(advice()),
        };
        Ok(Self {
            url: url.into(),
            address: format!("{host}:{}", uri.port_u16().unwrap_or(default_port)).into(),
            base_path: uri.path().trim_end_matches('/').into(),
            headers: format!("Host: {authority}\r\n").into(),
            tls,
        })
    }

    /// Adds the headers of a browser to all requests, except `Origin`.
    #[must_use]
    pub fn with_browser_headers(self) -> Self {
        Self { headers: format!("{}{BROWSER_HEADERS}", self.headers).into(), ..self }
    }

    /// Adds a header to all requests.
    #[must_use]
    pub fn with_header(self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers).into(), ..self }
    }

    /// Appends the first line of a request, and the headers that all requests have.
    pub(crate) fn write_head(&self, text: &mut String, method: &str, path: &str) {
        let Self { base_path, headers, .. } = self;
        write!(text, "{method} {base_path}{path} HTTP/1.1\r\n{headers}").expect("a string has room");
    }

    pub(crate) async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(&*self.address).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some(tls) => Ok(Box::new(tls.connector.connect(tls.name.clone(), stream).await?)),
            None => Ok(Box::new(stream)),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.url)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.url)
    }
}

impl Tls {
    fn new(host: &str, ca: Option<&Path>) -> Result<Self> {
        let certificates = match ca {
            Some(file) => CertificateDer::pem_file_iter(file)
                .and_then(Iterator::collect)
                .with_context(|| format!("cannot read the CA certificates in {}", file.display()))?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(certificates);
        ensure!(!authorities.is_empty(), "no CA certificates found; pass a PEM file with --ca");
        #[expect(deprecated, reason = "nodes use the same provider")]
        let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(authorities)
            .with_no_client_auth();
        // A URL has an IPv6 address in brackets.
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .with_context(|| format!("\"{host}\" is not a valid host name"))?;
        Ok(Self { connector: Arc::new(config).into(), name })
    }
}

//! Fetches the public keys of the token issuer, from a URL or by OpenID Connect Discovery.
//!
//! Requests never wait for a fetch, because a background task does it. If the issuer is down, the
//! last fetched keys stay valid, and a node that starts uses those that it has [saved](SavedKeys).
//! A token with an unknown key id triggers a fetch, and its client has to retry. Anyone can invent
//! key ids, so such fetches are at least [`REFRESH_INTERVAL_MIN`] apart.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use axum::http::{StatusCode, Uri, header};
use playmark_core::crdt::WallTime;
use playmark_util::{VERSION, clock::Clock, text::redact_urls};
use serde::Deserialize;
use tokio::{
    sync::{Notify, watch},
    task::{JoinHandle, spawn_blocking},
    time::{sleep, timeout},
};
use ureq::{Agent, Proxy};

use super::{jwks::KeySet, proxy::ForwardProxy, saved_keys::SavedKeys, signatures::PUBLIC_KEY_ALGORITHMS};
use crate::client_tls;

/// Maximum age of the keys before the next fetch. Old keys stay in use until a fetch succeeds.
const JWKS_LIFETIME: Duration = Duration::from_mins(5);

/// Minimum interval between fetches, after failures and for unknown key ids.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(30);

/// Interval between attempts until the first fetch succeeds. The node may be unready until then.
const FIRST_FETCH_INTERVAL: Duration = Duration::from_secs(5);

/// Timeout of a fetch, from connecting to the last byte.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a key set, enough for a full one with certificates.
const JWKS_BYTES_MAX: u64 = 256 * 1024;

const _: () = assert!(REFRESH_INTERVAL_MIN.as_secs() < JWKS_LIFETIME.as_secs());

/// Where an issuer publishes its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JwksLocation {
    /// At this URL.
    Url(JwksUrl),
    /// At the URL that the issuer's metadata names (OpenID Connect Discovery 1.0, 4).
    Discovered {
        /// The value of `iss`, which the metadata must repeat.
        issuer: String,
        /// The URL of the metadata.
        metadata: JwksUrl,
    },
}

impl JwksLocation {
    /// The location of the keys of an OpenID provider.
    ///
    /// # Errors
    /// The issuer is not an `https` URL.
    pub fn discover(issuer: &str) -> Result<Self, &'static str> {
        let metadata = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        Ok(Self::Discovered { issuer: issuer.to_owned(), metadata: metadata.parse()? })
    }

    /// The URL at which a fetch begins.
    fn source(&self) -> String {
        let (Self::Url(JwksUrl(url)) | Self::Discovered { metadata: JwksUrl(url), .. }) = self;
        url.to_string()
    }
}

/// A URL of an issuer: `https`, or `http` on this machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JwksUrl(Uri);

impl std::str::FromStr for JwksUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let uri: Uri = text.parse().map_err(|_| "not a URL")?;
        let is_local = uri.scheme_str() == Some("http") && uri.host().is_some_and(is_loopback);
        if uri.scheme_str() != Some("https") && !is_local {
            return Err("must start with https://, or attackers could supply their own keys");
        }
        if uri.authority().is_some_and(|part| part.as_str().contains('@')) {
            return Err("must not contain a user name or password");
        }
        Ok(Self(uri))
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// The issuer's keys that were fetched last.
#[derive(Debug)]
pub(super) struct JwksClient {
    fetcher: Arc<Fetcher>,
    state: watch::Sender<State>,
    /// Number of times that the keys have changed.
    changes: AtomicU64,
    /// The time of the last successful fetch.
    fetched_at_ms: AtomicU64,
    /// Whether a fetch is running or may start on request.
    is_refresh_allowed: AtomicBool,
    refresh_requested: Notify,
}

/// The result of the last attempt. Both fields are `None` until the first has ended.
#[derive(Default, Debug)]
struct State {
    keys: Option<Arc<KeySet>>,
    error: Option<String>,
}

impl JwksClient {
    /// Creates a client without keys. [`Self::run`] fetches them.
    ///
    /// # Errors
    /// The operator's or the system's CA certificates cannot be read, or the proxy is invalid.
    pub(super) fn new(location: JwksLocation, ca: Option<&PathBuf>) -> Result<Self, String> {
        let config = Agent::config_builder()
            .tls_config(client_tls(ca.map(PathBuf::as_path))?)
            .timeout_global(Some(FETCH_TIMEOUT))
            // The operator chose the host.
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(format!("playmark/{VERSION}"));
        let agent = config.build().new_agent();
        Ok(Self {
            fetcher: Arc::new(Fetcher { location, agent, proxy: ForwardProxy::from_environment()? }),
            state: watch::Sender::default(),
            changes: AtomicU64::new(0),
            fetched_at_ms: AtomicU64::new(0),
            is_refresh_allowed: AtomicBool::new(true),
            refresh_requested: Notify::new(),
        })
    }

    pub(super) fn current(&self) -> Option<Arc<KeySet>> {
        self.state.borrow().keys.clone()
    }

    /// Why the last fetch has brought no usable key, if it has not.
    pub(super) fn error(&self) -> Option<String> {
        let state = self.state.borrow();
        if state.error.is_none() && state.keys.as_ref().is_some_and(|set| set.is_empty()) {
            return Some(format!("the issuer lists no key for {PUBLIC_KEY_ALGORITHMS}"));
        }
        state.error.clone()
    }

    /// Waits until the first fetch has succeeded or failed.
    pub(super) async fn wait_for_first_fetch(&self) {
        let _ = self.state.subscribe().wait_for(|state| state.keys.is_some() || state.error.is_some()).await;
    }

    /// A number that grows after the keys were replaced.
    pub(super) fn revision(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Requests a fetch, which starts as soon as [`REFRESH_INTERVAL_MIN`] allows.
    pub(super) fn request_refresh(&self) {
        self.refresh_requested.notify_one();
    }

    /// Whether the issuer may have a key that the node lacks, for a token issued at `issued_by` or earlier.
    ///
    /// A recent fetch disproves only older tokens, because an issuer can sign with a new key at once.
    pub(super) fn may_lack_key(&self, issued_by: Option<WallTime>) -> bool {
        let fetched_at = WallTime::from_ms(self.fetched_at_ms.load(Ordering::Acquire));
        self.is_refresh_allowed.load(Ordering::Acquire)
            || self.state.borrow().error.is_some()
            || issued_by.is_some_and(|issued_by| issued_by >= fetched_at)
    }

    /// Fetches the keys again and again, and saves them in a file. Never returns.
    pub(super) async fn run(&self, file: &Path) {
        let mut fetched = Ok(self.fetch_first(file).await);
        let mut saving: Option<JoinHandle<()>> = None;
        loop {
            let mut remaining = Duration::ZERO;
            match fetched {
                Ok((set, saved)) => {
                    self.publish(Some(set), None);
                    self.fetched_at_ms.store(saved.fetched_at_ms, Ordering::Release);
                    tracing::debug!("issuer keys fetched");
                    remaining = JWKS_LIFETIME.saturating_sub(REFRESH_INTERVAL_MIN);
                    // A disk that hangs must not stop the fetches, which withdraw keys.
                    if saving.as_ref().is_none_or(JoinHandle::is_finished) {
                        saving = Some(start_saving(saved, file.to_owned()));
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot fetch issuer keys: keeping the current ones");
                    self.state.send_modify(|state| state.error = Some(error));
                }
            }
            self.is_refresh_allowed.store(false, Ordering::Release);
            sleep(REFRESH_INTERVAL_MIN).await;
            self.is_refresh_allowed.store(true, Ordering::Release);
            // A request and the timeout both lead to the next fetch.
            let _ = timeout(remaining, self.refresh_requested.notified()).await;
            fetched = self.fetch().await;
        }
    }

    /// Tries until a fetch succeeds. Meanwhile, it publishes the saved keys until they expire.
    async fn fetch_first(&self, file: &Path) -> (KeySet, SavedKeys) {
        let file = file.to_owned();
        let source = self.fetcher.location.source();
        let loading = spawn_blocking(move || SavedKeys::load(&file, &source, Clock::wall()));
        let mut saved = loading.await.expect("loading does not panic");
        let mut logged = None;
        loop {
            let error = match self.fetch().await {
                Ok(fetched) => return fetched,
                Err(error) => error,
            };
            saved = saved.filter(|saved| saved.is_valid_at(Clock::wall()));
            let set = saved.as_ref().and_then(|saved| KeySet::parse(saved.keys.as_bytes()).ok());
            let outcome = Some((set.is_some(), error.clone()));
            if outcome != logged {
                if set.is_some() {
                    tracing::warn!(%error, "cannot fetch issuer keys: using the saved ones until they expire");
                } else {
                    tracing::error!(%error, "cannot fetch issuer keys and none are saved: rejecting its tokens");
                }
                logged = outcome;
            }
            self.publish(set, Some(error));
            sleep(FIRST_FETCH_INTERVAL).await;
        }
    }

    async fn fetch(&self) -> Result<(KeySet, SavedKeys), String> {
        let fetcher = Arc::clone(&self.fetcher);
        spawn_blocking(move || fetcher.fetch()).await.expect("fetching does not panic")
    }

    /// Replaces the keys, and counts a change if they differ from the previous ones.
    fn publish(&self, set: Option<KeySet>, error: Option<String>) {
        let hash = set.as_ref().map(|set| set.hash);
        let is_empty = set.as_ref().is_some_and(KeySet::is_empty);
        let previous = self.state.send_replace(State { keys: set.map(Arc::new), error });
        // Count only real changes. Otherwise the node would verify all access tokens again after
        // each fetch, which any client can trigger.
        if previous.keys.map(|keys| keys.hash) != hash {
            self.changes.fetch_add(1, Ordering::Release);
            if is_empty {
                tracing::warn!("issuer has no key for {PUBLIC_KEY_ALGORITHMS}: rejecting its tokens");
            }
        }
    }
}

fn start_saving(saved: SavedKeys, file: PathBuf) -> JoinHandle<()> {
    spawn_blocking(move || {
        if let Err(error) = saved.save(&file) {
            tracing::warn!(%error, "cannot save issuer keys: the issuer must be reachable at next startup");
        }
    })
}

/// Sends the requests to the issuer. Its methods block.
#[derive(Debug)]
struct Fetcher {
    location: JwksLocation,
    agent: Agent,
    proxy: Option<ForwardProxy>,
}

impl Fetcher {
    /// Fetches and parses the key set.
    fn fetch(&self) -> Result<(KeySet, SavedKeys), String> {
        let url = match &self.location {
            JwksLocation::Url(url) => url.clone(),
            JwksLocation::Discovered { issuer, metadata } => {
                self.get(metadata, |text| find_keys(text, issuer))?
            }
        };
        self.get(&url, |text| {
            let saved = SavedKeys {
                source: self.location.source(),
                fetched_at_ms: Clock::wall().as_ms(),
                keys: String::from_utf8_lossy(text).into_owned(),
            };
            Ok((KeySet::parse(text)?, saved))
        })
    }

    /// Gets and parses a document. Errors name its URL, and the proxy.
    fn get<T>(
        &self,
        JwksUrl(url): &JwksUrl,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Result<T, String> {
        let proxy = self.proxy.as_ref().and_then(|proxy| proxy.for_url(url));
        let route = if proxy.is_some() { " through HTTPS_PROXY" } else { "" };
        self.download(url, proxy)
            .and_then(|text| parse(&text))
            .map_err(|error| redact_urls(&format!("{url}{route}: {error}")))
    }

    fn download(&self, url: &Uri, proxy: Option<Proxy>) -> Result<Vec<u8>, String> {
        let request = self.agent.get(url).header(header::ACCEPT, "application/json");
        let mut response = request.config().proxy(proxy).build().call().map_err(|error| error.to_string())?;
        if response.status() != StatusCode::OK {
            return Err(format!("received HTTP {}", response.status()));
        }
        let body = response.body_mut().with_config().limit(JWKS_BYTES_MAX).read_to_vec();
        body.map_err(|error| format!("cannot read the response: {error}"))
    }
}

/// The part of an OpenID provider's metadata that the node needs.
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    jwks_uri: String,
}

/// Returns the URL of the keys from the metadata of this issuer.
fn find_keys(metadata: &[u8], issuer: &str) -> Result<JwksUrl, String> {
    let metadata: Metadata = serde_json::from_slice(metadata)
        .map_err(|error| format!("invalid OpenID provider metadata ({error}): set auth.jwks_url"))?;
    if metadata.issuer != issuer {
        return Err(format!("its `issuer` is {:?}, but auth.issuer is {issuer:?}", metadata.issuer));
    }
    // A remote issuer must not direct the node to a port of the node's machine.
    if issuer.starts_with("https:") && !metadata.jwks_uri.starts_with("https:") {
        return Err("its `jwks_uri` must start with https://".to_owned());
    }
    metadata.jwks_uri.parse().map_err(|error| format!("its `jwks_uri`: {error}"))
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
        thread,
    };

    use tokio::time::Instant;

    use super::*;

    /// Verified access tokens are remembered until the revision changes.
    #[tokio::test(start_paused = true)]
    async fn keys_are_fetched_again_in_time_and_stay_until_the_issuer_withdraws_them() {
        const ONE_KEY: &str = r#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#;
        const WITHDRAWN: &str = r#"{"keys": []}"#;
        // Each response of the issuer, and then the revision and whether the node has a key.
        let fetches = [
            (ONE_KEY, 1, true),
            (ONE_KEY, 1, true),
            ("down", 1, true),
            (WITHDRAWN, 2, false),
            (ONE_KEY, 3, true),
        ];
        let url = serve_in_turn(fetches.map(|(body, ..)| body).into());
        let client = Arc::new(JwksClient::new(JwksLocation::Url(url), None).unwrap());
        let mut state = client.state.subscribe();
        let running = Arc::clone(&client);
        tokio::spawn(async move { running.run(Path::new("/dev/null/unsaved")).await });
        for (body, revision, has_key) in fetches {
            let before = Instant::now();
            timeout(2 * JWKS_LIFETIME, state.changed()).await.unwrap().unwrap();
            assert!(before.elapsed() <= JWKS_LIFETIME);
            assert_eq!(
                (client.revision(), !client.current().unwrap().is_empty()),
                (revision, has_key),
                "{body}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn request_soon_after_a_fetch_is_not_forgotten() {
        let url = serve_in_turn(vec![r#"{"keys": []}"#; 2]);
        let client = Arc::new(JwksClient::new(JwksLocation::Url(url), None).unwrap());
        let mut state = client.state.subscribe();
        let running = Arc::clone(&client);
        tokio::spawn(async move { running.run(Path::new("/dev/null/unsaved")).await });
        state.changed().await.unwrap();
        let fetched = Instant::now();
        client.request_refresh();
        state.changed().await.unwrap();
        assert_eq!(fetched.elapsed(), REFRESH_INTERVAL_MIN);
    }

    /// Starts a server that answers one request with each body.
    fn serve_in_turn(bodies: Vec<&'static str>) -> JwksUrl {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        thread::spawn(move || {
            for body in bodies {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}").unwrap();
            }
        });
        url.parse().unwrap()
    }

    #[test]
    fn metadata_must_be_of_the_issuer_and_name_secure_keys() {
        for (issuer, keys, error) in [
            ("https://id.example", "https://keys.example/", None),
            ("https://id.example/", "https://keys.example/", Some("auth.issuer")),
            ("https://id.example", "http://localhost/", Some("https://")),
        ] {
            let metadata = serde_json::json!({"issuer": issuer, "jwks_uri": keys}).to_string();
            match find_keys(metadata.as_bytes(), "https://id.example") {
                Ok(_) => assert_eq!(error, None, "{metadata}"),
                Err(found) => {
                    assert!(error.is_some_and(|error| found.contains(error)), "{metadata}: {found}");
                }
            }
        }
    }

    #[test]
    fn key_urls_must_be_https_and_have_no_password() {
        for good in [
            "https://id.example/jwks",
            "https://[::1]:8443/keys?v=1",
            "https://10.0.0.1/",
            "http://localhost:8080/",
            "http://[::1]/",
        ] {
            assert!(good.parse::<JwksUrl>().is_ok(), "{good}");
        }
        for bad in [
            "",
            "id.example",
            "http://id.example/jwks",
            "http://localhost.example/",
            "https://",
            "https://me:pass@id.example/",
            "/jwks",
        ] {
            assert!(bad.parse::<JwksUrl>().is_err(), "{bad}");
        }
    }
}

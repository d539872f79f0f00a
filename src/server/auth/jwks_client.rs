//! Fetches the public keys of the token issuer.
//!
//! Requests never wait for a fetch, because a background task does it. If the issuer is down, the
//! last fetched keys stay valid. A token with an unknown key id triggers a fetch, and its client
//! has to retry. Anyone can invent key ids, so fetches are at least [`REFRESH_INTERVAL_MIN`] apart.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::http::{StatusCode, Uri, header};
use tokio::{
    sync::{Notify, watch},
    task::spawn_blocking,
    time::{sleep, timeout},
};
use ureq::Agent;

use super::jwks::KeySet;
use crate::{VERSION, server::tls};

/// Maximum age of the keys before the next fetch. Old keys stay in use until a fetch succeeds.
const JWKS_LIFETIME: Duration = Duration::from_mins(5);

/// Minimum interval between fetches, after failures and for unknown key ids.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(30);

/// Timeout of a fetch, from connecting to the last byte.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a key set, enough for a full one with certificates.
const JWKS_BYTES_MAX: u64 = 256 * 1024;

const _: () = assert!(REFRESH_INTERVAL_MIN.as_secs() < JWKS_LIFETIME.as_secs());

/// The `https` URL of an issuer's key set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JwksUrl(Uri);

impl std::str::FromStr for JwksUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let uri: Uri = text.parse().map_err(|_| "it is not a URL")?;
        if uri.scheme_str() != Some("https") {
            return Err("it must start with https://, or attackers could send their own keys");
        }
        if uri.authority().is_some_and(|part| part.as_str().contains('@')) {
            return Err("it must not contain a user name or password");
        }
        Ok(Self(uri))
    }
}

/// The issuer's keys that were fetched last.
#[derive(Debug)]
pub(super) struct JwksClient {
    set: watch::Receiver<Option<Arc<KeySet>>>,
    refresh: Arc<RefreshRequest>,
}

/// Requests for a fetch before the keys reach their maximum age.
#[derive(Debug)]
struct RefreshRequest {
    /// Whether a fetch is running or may start on request.
    is_allowed: AtomicBool,
    requested: Notify,
}

impl JwksClient {
    /// Starts the task that fetches keys. It ends when the returned value is dropped.
    ///
    /// # Errors
    /// The operator's or the system's CA certificates cannot be read.
    pub(super) fn start(url: JwksUrl, ca: Option<&PathBuf>) -> Result<Self, String> {
        let config = Agent::config_builder()
            .tls_config(tls::client(ca.map(PathBuf::as_path))?)
            .timeout_global(Some(FETCH_TIMEOUT))
            // The operator chose the host.
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(format!("playmark/{VERSION}"))
            .proxy(None);
        let agent = config.build().new_agent();
        let (sender, set) = watch::channel(None);
        let refresh =
            Arc::new(RefreshRequest { is_allowed: AtomicBool::new(true), requested: Notify::new() });
        tokio::spawn(refresh_periodically(url.0, agent, sender, Arc::clone(&refresh)));
        Ok(Self { set, refresh })
    }

    pub(super) fn current(&self) -> Option<Arc<KeySet>> {
        self.set.borrow().clone()
    }

    /// Requests a fetch because a key is unknown. Returns whether a fetch will follow.
    pub(super) fn request_refresh(&self) -> bool {
        let is_allowed = self.refresh.is_allowed.load(Ordering::Acquire);
        if is_allowed {
            self.refresh.requested.notify_one();
        }
        is_allowed
    }
}

async fn refresh_periodically(
    url: Uri,
    agent: Agent,
    sender: watch::Sender<Option<Arc<KeySet>>>,
    refresh: Arc<RefreshRequest>,
) {
    let fetching = async {
        loop {
            let mut remaining = Duration::ZERO;
            let fetched = spawn_blocking({
                let (url, agent) = (url.clone(), agent.clone());
                move || fetch(&url, &agent)
            });
            match fetched.await.expect("fetching does not panic") {
                Ok(set) => {
                    tracing::debug!(%url, "issuer keys fetched");
                    sender.send_replace(Some(Arc::new(set)));
                    remaining = JWKS_LIFETIME.saturating_sub(REFRESH_INTERVAL_MIN);
                }
                Err(error) => {
                    tracing::warn!(%url, %error, "cannot fetch issuer keys: keeping the last ones");
                }
            }
            refresh.is_allowed.store(false, Ordering::Release);
            sleep(REFRESH_INTERVAL_MIN).await;
            refresh.is_allowed.store(true, Ordering::Release);
            // A request and the timeout both lead to the next fetch.
            let _ = timeout(remaining, refresh.requested.notified()).await;
        }
    };
    tokio::select! {
        () = sender.closed() => {}
        () = fetching => {}
    }
}

/// Fetches and parses the key set.
fn fetch(url: &Uri, agent: &Agent) -> Result<KeySet, String> {
    let request = agent.get(url).header(header::ACCEPT, "application/json");
    let mut response = request.call().map_err(|error| error.to_string())?;
    if response.status() != StatusCode::OK {
        return Err(format!("the response is {}", response.status()));
    }
    let body = response.body_mut().with_config().limit(JWKS_BYTES_MAX).read_to_vec();
    let text = body.map_err(|error| format!("cannot read the response: {error}"))?;
    KeySet::parse(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_urls_must_be_https_and_have_no_password() {
        for good in ["https://id.example/jwks", "https://[::1]:8443/keys?v=1", "https://10.0.0.1/"] {
            assert!(good.parse::<JwksUrl>().is_ok(), "{good}");
        }
        for bad in
            ["", "id.example", "http://id.example/jwks", "https://", "https://me:pass@id.example/", "/jwks"]
        {
            assert!(bad.parse::<JwksUrl>().is_err(), "{bad}");
        }
    }
}

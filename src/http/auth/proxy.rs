//! The forward proxy for requests to the issuer, from `HTTPS_PROXY` and `NO_PROXY`.
//!
//! ureq can read these variables itself, but it ignores an invalid proxy, and its `NO_PROXY` covers no
//! subdomains. hyper's matcher follows curl.

use std::env;

use axum::http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use ureq::{Proxy, ProxyProtocol};

/// A proxy, and the hosts that the node reaches through it.
#[derive(Debug)]
pub(super) struct ForwardProxy {
    proxy: Proxy,
    matcher: Matcher,
}

impl ForwardProxy {
    /// Reads the variables. Returns `None` if they name no proxy.
    ///
    /// # Errors
    /// `HTTPS_PROXY` is not the URL of an HTTP proxy.
    pub(super) fn from_environment() -> Result<Option<Self>, &'static str> {
        let Some(url) = read_variable("HTTPS_PROXY") else { return Ok(None) };
        Self::new(&url, &read_variable("NO_PROXY").unwrap_or_default()).map(Some)
    }

    fn new(url: &str, exceptions: &str) -> Result<Self, &'static str> {
        // The error omits the URL, which may contain a password.
        let invalid = "HTTPS_PROXY must be a URL such as http://proxy.example.net:3128";
        let proxy = Proxy::new(url).map_err(|_| invalid)?;
        if !matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) {
            return Err(invalid);
        }
        let matcher = Matcher::builder().https(url).no(exceptions).build_strict().map_err(|_| invalid)?;
        Ok(Self { proxy, matcher })
    }

    /// Returns the proxy, unless the node must reach this URL directly.
    pub(super) fn for_url(&self, url: &Uri) -> Option<Proxy> {
        self.matcher.intercept(url).map(|_| self.proxy.clone())
    }
}

/// Reads a variable by its name in upper or in lower case. An empty one counts as absent.
#[expect(clippy::disallowed_methods, reason = "a convention of all programs, not a setting of the node")]
fn read_variable(name: &str) -> Option<String> {
    let read = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    read(name).or_else(|| read(&name.to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_cover_subdomains_and_networks() {
        let proxy = ForwardProxy::new("proxy.example:3128", "corp.example, 10.0.0.0/8").unwrap();
        for (url, is_proxied) in [
            ("https://id.example/keys", true),
            ("https://notcorp.example/keys", true),
            ("https://id.corp.example/keys", false),
            ("https://10.1.2.3/keys", false),
            ("http://localhost/keys", false),
        ] {
            assert_eq!(proxy.for_url(&Uri::from_static(url)).is_some(), is_proxied, "{url}");
        }
    }

    #[test]
    fn proxy_that_cannot_work_is_an_error() {
        for url in ["socks5://proxy.example", "ftp://proxy.example", "http://a b"] {
            assert!(ForwardProxy::new(url, "").is_err(), "{url}");
        }
    }
}

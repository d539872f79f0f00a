//! The address of a node, as operators write it.

use std::{fmt, str::FromStr};

use ureq::http::Uri;

/// The URL of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address(Uri);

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
    /// The URL of a path on this node.
    pub(super) fn join(&self, path: &str) -> String {
        format!("{}{}", self.0, path.trim_start_matches('/'))
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.authority().map_or("", |authority| authority.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

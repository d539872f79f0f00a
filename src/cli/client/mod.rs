//! HTTP client for commands that talk to running nodes.

mod address;
mod connect;
mod response;

use anyhow::{Context, bail};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use playmark::config::OPERATOR_KEY;
use serde::de::DeserializeOwned;
use ureq::{
    Agent, Body, RequestBuilder,
    http::{Response, StatusCode, header},
};

use self::response::{ErrorResponse, read_body};
pub(super) use self::{
    address::Address,
    connect::{Credentials, OneNode, config_or_installed},
    response::{has_status, is_gone, is_refusal, retry},
};

/// Maximum length of a response: a page of a shard's registers.
const RESPONSE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// A client for one node.
#[derive(Clone)]
pub(super) struct Client {
    address: Address,
    key: Option<String>,
    /// Replaces the address in the header `Host`.
    host: Option<&'static str>,
    agent: Agent,
}

impl Client {
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.read(self.authorize(self.agent.get(self.address.join(path))).call())
    }

    /// Gets a response that is not JSON.
    pub(super) fn get_text(&self, path: &str) -> anyhow::Result<String> {
        Ok(self.get_long_text(path, RESPONSE_BYTES_MAX)?.into_body())
    }

    /// Like [`Self::get_text`], for a response of up to `bytes_max` and its headers.
    pub(super) fn get_long_text(&self, path: &str, bytes_max: u64) -> anyhow::Result<Response<String>> {
        let response = self.authorize(self.agent.get(self.address.join(path))).call();
        let headers = response.as_ref().ok().map_or_default(|response| response.headers().clone());
        let body =
            self.read_body(response, bytes_max).with_context(|| format!("--admin {}", self.address))?;
        let mut text = Response::new(String::from_utf8(body)?);
        *text.headers_mut() = headers;
        Ok(text)
    }

    /// Sends a POST request without a body.
    pub(super) fn post<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.read(self.authorize(self.agent.post(self.address.join(path))).send_empty())
    }

    pub(super) fn delete<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.read(self.authorize(self.agent.delete(self.address.join(path))).call())
    }

    /// Sends a POST request that is safe to repeat. Repeats it while the node is overloaded.
    pub(super) fn post_idempotent<T: DeserializeOwned>(
        &self,
        path: &str,
        media_type: &str,
        body: &str,
    ) -> anyhow::Result<T> {
        retry(|| {
            let request = self.agent.post(self.address.join(path)).header(header::CONTENT_TYPE, media_type);
            self.read(self.authorize(request).send(body))
        })
    }

    /// Sends a POST request whose body and response are not JSON.
    pub(super) fn post_bytes(&self, path: &str, media_type: &str, body: &[u8]) -> anyhow::Result<Vec<u8>> {
        let request = self.agent.post(self.address.join(path)).header(header::CONTENT_TYPE, media_type);
        self.read_body(self.authorize(request).send(body), RESPONSE_BYTES_MAX)
    }

    pub(super) fn address(&self) -> &Address {
        &self.address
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

/// Encodes an id as a segment of a path.
pub(super) fn encode_path(id: &str) -> String {
    utf8_percent_encode(id, NON_ALPHANUMERIC).to_string()
}

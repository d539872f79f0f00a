//! What a node asserts about a request that it forwards.
//!
//! ```text
//! Playmark-Forwarded: CELL HOP TIME CLIENT BODY SIGNATURE
//! ```
//!
//! A client that could set this header could evade the limit of its address, or write into a cell that is not in
//! use yet. So it is signed with the token secret, together with the method and the path. Nodes need not know
//! each other's addresses.
//!
//! The request of a viewer needs its own credential, so its body is not signed. A step of an operator has no other
//! credential than this signature. So `BODY` is the hash of its body, and a header that leaks is good for no other step.
//!
//! The response has `Playmark-Proof`, a signature of that header. Only a node of `CELL` makes one. So whoever else
//! gets the address of a node is not taken for its cell.

use std::time::Duration;

use axum::{
    extract::Request,
    http::{HeaderName, HeaderValue, Method, uri::PathAndQuery},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use playmark_core::{cells::Hop, crdt::WallTime};
use ring::digest::{SHA256, digest};

use super::Outgoing;
use crate::{listener::client_network::ClientNetwork, problems::Problem, server::tokens::Tokens};

pub(crate) const FORWARDED: HeaderName = HeaderName::from_static("playmark-forwarded");
pub(crate) const PROOF: HeaderName = HeaderName::from_static("playmark-proof");

/// Maximum difference between the time of a signature and the clock of its receiver.
const AGE_MAX: Duration = Duration::from_mins(5);

/// The assertions of a forwarding node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Forwarding<'a> {
    /// The cell for which the request is meant.
    pub(crate) cell: &'a str,
    pub(crate) hop: Hop,
    /// When the node sent it.
    pub(crate) time: WallTime,
    /// The address that the limits count.
    pub(crate) client: Option<ClientNetwork>,
    /// The body of a step.
    pub(crate) body: Option<BodyHash>,
}

/// The SHA-256 of a body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BodyHash([u8; 32]);

impl BodyHash {
    pub(crate) fn of(body: &[u8]) -> Self {
        // Twice as fast as `sha2` on processors without SHA instructions, and a split hashes all its data.
        Self(digest(&SHA256, body).as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    fn parse(text: &str) -> Option<Self> {
        URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok().map(Self)
    }
}

impl<'a> Forwarding<'a> {
    /// Creates the header for a request.
    pub(super) fn sign(self, tokens: &Tokens, request: &Outgoing) -> HeaderValue {
        let Self { cell, hop, time, client, body } = self;
        let hop: &str = hop.into();
        let time_ms = time.as_ms();
        let mut text = match client {
            Some(client) => format!("{cell} {hop} {time_ms} {client}"),
            None => format!("{cell} {hop} {time_ms} -"),
        };
        text.push(' ');
        match body {
            Some(BodyHash(hash)) => URL_SAFE_NO_PAD.encode_string(hash, &mut text),
            None => text.push('-'),
        }
        let signature =
            tokens.keys().sign_forwarding(&signed_text(&text, &request.method, request.path.as_str()));
        text.push(' ');
        URL_SAFE_NO_PAD.encode_string(signature, &mut text);
        HeaderValue::try_from(text).expect("it is ASCII")
    }

    /// Verifies the header of a request at a node of the cell `own`. `None` if it has none.
    ///
    /// # Errors
    /// 403 for an invalid signature, which any client can send. 503 if the sender has a wrong address.
    pub(crate) fn verify(
        request: &'a Request,
        tokens: &Tokens,
        own: &str,
        now: WallTime,
    ) -> Result<Option<Self>, Problem> {
        let Some(value) = request.headers().get(FORWARDED) else { return Ok(None) };
        let is_recent = |time: WallTime| Duration::from_millis(time.as_ms().abs_diff(now.as_ms())) <= AGE_MAX;
        let Some(forwarding) = Self::parse_signed(value, request, tokens).filter(|it| is_recent(it.time))
        else {
            return Err(Problem::FORBIDDEN.because("the forwarded request's signature is invalid or expired"));
        };
        if forwarding.cell != own {
            return Err(Problem::UNAVAILABLE.because(format!(
                "cell {own} rejected a forwarded request meant for cell {}; fix `urls` in cells_file",
                forwarding.cell
            )));
        }
        Ok(Some(forwarding))
    }

    fn parse_signed(value: &'a HeaderValue, request: &Request, tokens: &Tokens) -> Option<Self> {
        let (text, signature) = value.to_str().ok()?.rsplit_once(' ')?;
        let path = request.uri().path_and_query().map_or("", PathAndQuery::as_str);
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        if !tokens.keys().verify_forwarding(&signed_text(text, request.method(), path), &signature) {
            return None;
        }
        let mut words = text.split(' ');
        Some(Self {
            cell: words.next()?,
            hop: words.next()?.parse().ok()?,
            time: WallTime::from_ms(words.next()?.parse().ok()?),
            client: words.next()?.parse().ok().map(ClientNetwork::from_ip),
            body: BodyHash::parse(words.next()?),
        })
    }
}

/// Creates the proof for the response to a request whose header this node has verified.
pub(crate) fn prove(tokens: &Tokens, forwarded: &HeaderValue) -> HeaderValue {
    let signature = tokens.keys().sign_forwarding(&proven_text(forwarded));
    HeaderValue::try_from(URL_SAFE_NO_PAD.encode(signature)).expect("it is ASCII")
}

/// Whether a node of the cell that `forwarded` names has made this proof.
pub(super) fn is_proof(tokens: &Tokens, forwarded: &HeaderValue, proof: &HeaderValue) -> bool {
    let Ok(signature) = URL_SAFE_NO_PAD.decode(proof) else { return false };
    tokens.keys().verify_forwarding(&proven_text(forwarded), &signature)
}

/// Returns the text that a proof signs. The text contains no line break, so it differs from every
/// text that is signed for a request.
fn proven_text(forwarded: &HeaderValue) -> String {
    ["proof ", forwarded.to_str().unwrap_or_default()].concat()
}

fn signed_text(assertions: &str, method: &Method, path: &str) -> String {
    [assertions, "\n", method.as_str(), " ", path].concat()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use playmark_core::playback::TokenKeys;

    use super::*;

    #[test]
    fn signature_is_valid_only_for_its_request_cell_time_and_secret() {
        let tokens = |byte| Tokens::from(TokenKeys::new(&[byte; 32]).unwrap());
        let time = WallTime::from_ms(1_000_000);
        let client = Some(ClientNetwork::from_ip("2001:db8::1".parse().unwrap()));
        let sent =
            Forwarding { cell: "a", hop: Hop::PassedOn, time, client, body: Some(BodyHash::of(b"[]")) };
        let outgoing = Outgoing {
            method: Method::POST,
            path: PathAndQuery::from_static("/v1/heartbeats?cell=a"),
            headers: axum::http::HeaderMap::new(),
            body: "[]".into(),
        };
        let header = sent.sign(&tokens(1), &outgoing);
        let request = |path| Request::post(path).header(FORWARDED, &header).body(Body::empty()).unwrap();
        let proof = prove(&tokens(1), &header);
        let later = Forwarding { time: time.plus_ms(1), ..sent }.sign(&tokens(1), &outgoing);
        assert!(is_proof(&tokens(1), &header, &proof));
        assert!(!is_proof(&tokens(2), &header, &proof) && !is_proof(&tokens(1), &later, &proof));
        let same = request("/v1/heartbeats?cell=a");
        assert_eq!(Forwarding::verify(&same, &tokens(1), "a", time), Ok(Some(sent)));
        for (request, secret, cell, now, reason) in [
            (&request("/v1/import"), 1, "a", time, "invalid or expired"),
            (&same, 2, "a", time, "invalid or expired"),
            (&same, 1, "b", time, "meant for cell a"),
            (&same, 1, "a", time.plus_ms(301_000), "invalid or expired"),
        ] {
            let error =
                Forwarding::verify(request, &tokens(secret), cell, now).expect_err(reason).to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}

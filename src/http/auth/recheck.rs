//! Ends streamed responses when their credential expires or is revoked.
//!
//! The guard checks a request once, but an event stream or an export continues for minutes. So the
//! credential is checked again before each piece. An idle stream ends at its next keep-alive.

use std::{future::ready, sync::Arc};

use axum::{body::Body, http::HeaderValue, response::Response};
use futures_util::StreamExt;
use playmark_core::crdt::WallTime;
use playmark_node::Handle;

use super::{Auth, Credential, Revision};

/// A credential that was valid when its request arrived.
#[derive(Debug)]
pub(crate) struct Recheck {
    auth: Arc<Auth>,
    /// The value of `Authorization`.
    header: HeaderValue,
    credential: Arc<Credential>,
    /// The keys that verified it last. `None` at first, because they may have changed since the request.
    verified_by: Option<Revision>,
}

impl Recheck {
    pub(crate) fn new(auth: Arc<Auth>, header: HeaderValue, credential: Arc<Credential>) -> Self {
        Self { auth, header, credential, verified_by: None }
    }

    /// Makes a streamed response end with the credential.
    pub(crate) fn apply(mut self, response: Response, node: &Handle) -> Response {
        // A copy, because the original keeps the whole buffer of the request alive.
        self.header = HeaderValue::from_bytes(self.header.as_bytes()).expect("it is a header's value");
        self.header.set_sensitive(true);
        let node = node.clone();
        response.map(|body| {
            let pieces = body.into_data_stream();
            Body::from_stream(pieces.take_while(move |_| ready(self.is_valid(node.now().wall))))
        })
    }

    /// Whether the credential still grants the same. Verifies it only if a key has changed, because a
    /// signature costs more than an event.
    fn is_valid(&mut self, now: WallTime) -> bool {
        if self.credential.expires.is_some_and(|expires| now >= expires) {
            return false;
        }
        // Read the revision before verifying, so that no change is missed.
        let revision = self.auth.revision();
        if self.verified_by == Some(revision) {
            return true;
        }
        self.verified_by = Some(revision);
        self.auth.verify(&self.header, now).is_ok_and(|credential| credential == self.credential)
    }
}

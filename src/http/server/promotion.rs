//! Whether a read sees the deferred heartbeats of its profile.

use std::convert::Infallible;

use axum::{extract::FromRequestParts, http::request::Parts};
use playmark_core::crdt::ProfileId;

use crate::server::App;

/// The outcome of committing a profile's deferred heartbeats before a read. Handlers extract it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Promotion {
    /// The read sees all that this node has acknowledged.
    Complete,
    /// The driver is overloaded. A stale answer is better than none, so the read goes ahead.
    Failed,
}

impl Promotion {
    /// Commits the profile's deferred heartbeats, if the driver can do so promptly.
    pub(crate) async fn run(app: &App, profile: &ProfileId) -> Self {
        if app.node.profiles().promote_for_read(profile).await { Self::Complete } else { Self::Failed }
    }

    /// Whether a read that starts now may miss recent writes, of this node or of its peers.
    pub(crate) fn is_stale(self, app: &App) -> bool {
        self == Self::Failed || app.node.is_behind()
    }
}

impl<S: Sync> FromRequestParts<S> for Promotion {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        // Only a failure is recorded, which saves other requests an allocation.
        Ok(parts.extensions.get().copied().unwrap_or(Self::Complete))
    }
}

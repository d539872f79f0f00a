//! Limits the memory of large requests, in bytes.
//!
//! The connection limit does not bound memory: 2,000 clients that each read a 1 MB response slowly
//! would hold 2 GB. Small requests, such as a heartbeat or a resume point, bypass the budget, so
//! large ones cannot crowd them out. Each viewer gets only a share, and so cannot crowd out
//! gateways or the change feed.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{self, Body, Bytes, HttpBody},
    response::{IntoResponse, Response},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    problems::Problem,
    server::permits::{Permit, Permits, Viewer},
};

/// Default total size of large bodies in transit: the share of a node with 1 GB of memory.
pub(super) const BODIES_BYTES: usize = 64 * 1024 * 1024;

/// Size from which a response is large. A page of 20 titles or a resume point is smaller.
const LARGE_RESPONSE_BYTES: usize = 16 * 1024;

/// One viewer may use this fraction of the budget, or have a single larger body.
const VIEWER_SHARE_DIVISOR: usize = 8;

/// Maximum size of a viewer's single body, in shares: half of the budget.
const BODY_SHARES_MAX: u32 = 4;

/// The memory for large requests.
#[derive(Debug)]
pub struct MemoryBudget {
    /// One permit for each byte of a body.
    bodies: Arc<Semaphore>,
    shares: Permits,
    share_bytes: u32,
}

/// The memory reserved for one body, which returns to the budget on drop.
#[derive(Debug)]
pub(crate) struct ReservedMemory {
    _total: OwnedSemaphorePermit,
    _share: Option<Permit>,
}

impl MemoryBudget {
    /// Allows large bodies of `bytes` in total. Beyond it, a request with a large body or response gets 503.
    pub fn new(bytes: usize) -> Self {
        Self {
            bodies: Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS))),
            shares: Permits::default(),
            share_bytes: u32::try_from(bytes / VIEWER_SHARE_DIVISOR).unwrap_or(u32::MAX),
        }
    }

    /// Reserves memory for a body until the result is dropped.
    pub(crate) fn reserve(&self, viewer: Option<Viewer>, bytes: usize) -> Result<ReservedMemory, Problem> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        if viewer.is_some() && bytes > self.share_bytes.saturating_mul(BODY_SHARES_MAX) {
            let detail =
                "the response is too large for this node's memory; read the history in pages instead";
            return Err(Problem::UNAVAILABLE.because(detail));
        }
        let share =
            viewer.map(|viewer| self.shares.acquire_weighted(viewer, bytes, self.share_bytes, usize::MAX));
        let share = share.transpose().map_err(|_| {
            let detail = "this viewer has too many large bodies in transit; send fewer requests at a time";
            Problem::too_many("bodies", Duration::ZERO, detail)
        })?;
        let total = Arc::clone(&self.bodies).try_acquire_many_owned(bytes).map_err(|_| {
            Problem::UNAVAILABLE.because("too many large bodies are in transit; retry, or use another node")
        })?;
        Ok(ReservedMemory { _total: total, _share: share })
    }

    /// Charges a large response to the budget until the client has accepted it. Returns an error
    /// response instead if it does not fit.
    pub(super) async fn count_response(&self, viewer: Option<Viewer>, response: Response) -> Response {
        let (parts, body) = response.into_parts();
        let bytes = body::to_bytes(body, usize::MAX).await.expect("a body of known size is in memory");
        match self.reserve(viewer, bytes.len()) {
            Ok(memory) => Response::from_parts(parts, Body::from(memory.attach(bytes))),
            Err(problem) => problem.into_response(),
        }
    }
}

impl ReservedMemory {
    /// Keeps the memory reserved until the last piece of these bytes is dropped.
    pub(super) fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(CountedBytes { bytes, _memory: self })
    }
}

/// Whether a response needs [`MemoryBudget::count_response`].
pub(super) fn is_large(response: &Response) -> bool {
    response.body().size_hint().exact().is_some_and(|bytes| bytes > LARGE_RESPONSE_BYTES as u64)
}

/// A body that returns its memory to the budget when its last piece is sent.
struct CountedBytes {
    bytes: Bytes,
    _memory: ReservedMemory,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;

    use super::*;
    use crate::auth::Subject;

    #[tokio::test]
    async fn large_response_counts_until_its_last_piece_is_dropped() {
        let budget = MemoryBudget::new(100_000);
        let respond = async || budget.count_response(None, vec![0; 60_000].into_response()).await;
        let mut unsent = body::to_bytes(respond().await.into_body(), usize::MAX).await.unwrap();
        let last_piece = unsent.split_off(50_000);
        drop(unsent);
        assert_eq!(respond().await.status(), StatusCode::SERVICE_UNAVAILABLE);
        drop(last_piece);
        assert_eq!(respond().await.status(), StatusCode::OK);
    }

    #[test]
    fn viewer_gets_a_share_or_one_larger_body() {
        let budget = MemoryBudget::new(80_000);
        let reserve =
            |name: &str, bytes| budget.reserve(Some(Viewer::Subject(Subject::Token(name.into()))), bytes);
        let held = [reserve("eve", 5_000), reserve("eve", 5_000)];
        assert!(held.iter().all(Result::is_ok));
        assert_eq!(reserve("eve", 1).expect_err("her share is used").document()["status"], 429);
        assert!(reserve("ada", 40_000).is_ok());
        drop(held);
        assert!(reserve("eve", 40_000).is_ok() && reserve("eve", 40_001).is_err());
    }
}

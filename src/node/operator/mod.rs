//! The queries and commands that operators send to a node.

mod members;
mod shards;
mod status;

pub use status::{NodeStatus, OriginView};

use std::{sync::atomic::Ordering, time::Duration};

use playmark_core::playback::Write;
use tokio::time::timeout;

use crate::{DurabilityLevel, Handle, PurgeStatus, WriteError, WriteResponse};

/// Maximum time for the promotions of a shutdown. The next start promotes the rest.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The part of a node for its operators: the status, purges and members.
#[derive(Clone, Copy, Debug)]
pub struct Operator<'a> {
    node: &'a Handle,
}

impl Handle {
    /// Reports the status, and runs the commands of operators.
    pub const fn operator(&self) -> Operator<'_> {
        Operator { node: self }
    }
}

impl Operator<'_> {
    /// Commits registers as they are, and waits until they have this durability. No rule checks them.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn write(
        &self,
        writes: Vec<Write>,
        durability: DurabilityLevel,
    ) -> Result<WriteResponse, WriteError> {
        self.node.write(writes, durability).await
    }

    /// Starts a purge, after the one that is running. Returns the status before it starts.
    pub fn request_purge(&self) -> PurgeStatus {
        self.node.shared.context.purges.request()
    }

    /// Rejects new requests from now on, and closes all subscriptions. Running requests continue.
    pub fn stop_accepting(&self) {
        self.node.shared.is_shutting_down.store(true, Ordering::Relaxed);
        self.node.shared.shutdown_requested.notify_waiters();
        self.node.shared.context.subscribers.close();
    }

    /// Lets no further heartbeat wait, and commits those that do. Call it before the node leaves its cluster.
    pub async fn drain_deferred(&self) {
        let table = &self.node.deferrals().table;
        table.close();
        let drained = timeout(DRAIN_TIMEOUT, self.node.flush_deferred()).await;
        if !matches!(drained, Ok(Ok(()))) && !table.is_empty() {
            tracing::warn!(
                sessions = table.len(),
                "leaving deferred heartbeats in the log until the next start"
            );
        }
    }
}

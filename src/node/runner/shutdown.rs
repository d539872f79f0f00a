//! The driver's shutdown: hands its last writes over to a peer.

use std::time::Duration;

use playmark_core::{
    crdt::{Dot, Version},
    store::StoreError,
};
use playmark_transport::LinkEvent;
use tokio::{runtime, sync::mpsc, time::sleep};

use super::{Runner, receive};

/// Maximum time that a node waits at shutdown until a peer has synced its last writes.
///
/// It covers the peer's sync interval and round trips to the farthest region. The node sends the
/// rest after its next start.
pub const HANDOFF_TIMEOUT: Duration = Duration::from_secs(1);

impl Runner {
    /// Syncs, then replicates until a peer has synced all writes of this node.
    ///
    /// It waits at most [`HANDOFF_TIMEOUT`].
    pub(super) fn finish(
        mut self,
        runtime: &runtime::Runtime,
        events: &mut Option<mpsc::Receiver<LinkEvent>>,
        sync: impl Fn() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut received = Vec::new();
        let deadline = self.host.context.clock.now().mono.plus(HANDOFF_TIMEOUT);
        loop {
            self.turn()?;
            // Every sync that would be due until the deadline.
            if let Some(up_to) = self.driver.start_sync(deadline) {
                sync()?;
                self.driver.mark_synced(&up_to);
            }
            self.send()?;
            let now = self.host.context.clock.now();
            if self.is_replicated() || now.mono >= deadline {
                self.driver.close(now, &mut self.host)?.close()?;
                return Ok(());
            }
            let timeout = self.next_due().min(deadline).since(now.mono);
            runtime.block_on(async {
                tokio::select! {
                    () = receive(events, &mut received) => {}
                    () = sleep(timeout) => {}
                }
            });
            self.take_events(&mut received, false);
        }
    }

    /// Whether a peer has synced all writes of this node. Also `true` without writes or
    /// links.
    fn is_replicated(&self) -> bool {
        let replica = self.driver.replica();
        let origin = replica.origin();
        let version = replica.vector().get(origin);
        self.host.links.is_empty()
            || version == Version::ZERO
            || replica.is_replicated(Dot { origin, version })
    }
}

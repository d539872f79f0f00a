//! The driver's shutdown: hands its last writes over to a peer.

use std::time::Duration;

use playmark_core::{
    crdt::{Dot, Version},
    store::StoreError,
};
use tokio::runtime::Runtime;

use super::Runner;

/// Maximum time that a node waits at shutdown until a peer has synced its last writes.
///
/// One second covers the peer's sync interval and the RTT to the farthest region. The node sends
/// any remaining writes after its next start.
pub const HANDOFF_TIMEOUT: Duration = Duration::from_secs(1);

impl Runner {
    /// Syncs, then replicates until a peer has synced all writes of this node.
    ///
    /// Gives up on the peers after [`HANDOFF_TIMEOUT`].
    pub(super) fn hand_off(&mut self, runtime: &Runtime) -> Result<(), StoreError> {
        let clock = self.host.instruments.clock;
        let deadline = clock.now().mono.plus(HANDOFF_TIMEOUT);
        let committed = self.driver.replica().vector().clone();
        while clock.now().mono < deadline {
            if self.driver.replica().synced().covers_all(&committed) && self.is_replicated() {
                break;
            }
            // Sync early, because peers that are shutting down too wait for the acknowledgement.
            self.start_sync(deadline);
            let commands = self.wait_for_work(runtime, self.driver.next_due().min(deadline))?;
            self.turn(commands)?;
        }
        Ok(())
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

//! Commands for the driver, and the limits of its queue.

use playmark_core::{
    driver::{WriteRequest, WriteResponse},
    replica::Replica,
    store::{CachedStore, StoreError},
};
use playmark_rocks::RocksStore;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// Maximum number of writes that wait for the driver, over all requests. Further ones are rejected.
///
/// One core commits them in a tenth of a second. They take some 16 MiB if every value has its
/// maximum length.
pub const INBOX_WRITES_MAX: usize = 16_384;

/// Maximum number of writes in the request of a player. Gateways and imports send more.
pub(crate) const PLAYER_WRITES_MAX: usize = 64;

/// Permits that larger requests leave free, so that they cannot make the node reject players.
pub(crate) const PLAYER_PERMITS: usize = INBOX_WRITES_MAX / 4;

/// Maximum number of status queries and operator commands that wait in addition to the writes. Further
/// ones wait for a permit.
pub const INBOX_QUERIES_MAX: usize = 16;

/// Capacity of the channel.
///
/// Each command holds a permit of one of the two limits above, so it always fits. The extra place
/// is for [`Command::Shutdown`].
pub(crate) const INBOX_COMMANDS_MAX: usize = INBOX_WRITES_MAX + INBOX_QUERIES_MAX + 1;

/// Maximum number of writes of a request in one commit: as many as a promotion commits, and under 1 ms.
///
/// Requests with more writes need several commits, so that a thousand writes do not delay a heartbeat. With smaller
/// commits, a gateway's batch waits for the driver so often that a busy machine falls behind.
pub const COMMIT_WRITES_MAX: usize = 128;

/// The channel to the task that waits for a write's result.
pub(crate) struct Reply {
    pub(crate) sender: oneshot::Sender<WriteResponse>,
    /// Released with the answer.
    pub(crate) permit: OwnedSemaphorePermit,
}

impl Reply {
    pub(super) fn send(self, response: WriteResponse) {
        // Release the permit first, so that the caller can reuse it as soon as it is answered.
        drop(self.permit);
        // The caller may have gone.
        let _ = self.sender.send(response);
    }
}

/// Reads the replica after a commit, and sends the result.
pub(crate) type Query = Box<dyn FnOnce(&Replica<CachedStore<RocksStore>>) + Send>;

/// A short step of upkeep, which runs before a turn and sends its result. An error ends the incarnation.
pub(crate) type Upkeep =
    Box<dyn FnOnce(&mut Replica<CachedStore<RocksStore>>) -> Result<(), StoreError> + Send>;

/// A command for the driver.
pub(crate) enum Command {
    /// Write, commit, then answer.
    Write(WriteRequest<Reply>),
    /// Run a query.
    Query(Query, OwnedSemaphorePermit),
    /// Run a step of upkeep.
    Upkeep(Upkeep, OwnedSemaphorePermit),
    /// Accept no more commands, finish the queued ones, and end.
    Shutdown,
}

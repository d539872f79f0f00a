//! Lets other threads read the replica, and take short steps of upkeep.

use playmark_core::{
    replica::Replica,
    store::{CachedStore, StoreError},
};
use playmark_rocks::RocksStore;
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    time::timeout,
};

use crate::{Handle, STALL_TIMEOUT, WriteError, runner::Command};

impl Handle {
    /// Reads the state of the replica after the driver's next commit. The timeout includes the wait for
    /// room in the queue.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Replica<CachedStore<RocksStore>>) -> T + Send + 'static,
    ) -> Result<T, WriteError> {
        let (reply, answer) = oneshot::channel();
        // The receiver may have gone.
        let query = Box::new(|replica: &Replica<_>| _ = reply.send(read(replica)));
        let answered = async {
            self.enqueue(Command::Query(query, self.query_permit().await))?;
            answer.await.map_err(|_| WriteError::ShuttingDown)
        };
        timeout(STALL_TIMEOUT, answered).await.unwrap_or(Err(WriteError::ShuttingDown))
    }

    /// Runs a short step before the driver's next turn. That turn commits what it stages, before any later step.
    pub(crate) async fn upkeep<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Replica<CachedStore<RocksStore>>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, WriteError> {
        let permit = self.query_permit().await;
        let (reply, answer) = oneshot::channel();
        // The receiver may have gone.
        let upkeep = Box::new(|replica: &mut Replica<_>| step(replica).map(|result| _ = reply.send(result)));
        self.enqueue(Command::Upkeep(upkeep, permit))?;
        answer.await.map_err(|_| WriteError::Restarting)
    }

    /// Like [`Self::upkeep`], for a step that is optional. It waits for nothing, and skips it if the driver is behind.
    pub(crate) fn try_upkeep(
        &self,
        step: impl FnOnce(&mut Replica<CachedStore<RocksStore>>) -> Result<(), StoreError> + Send + 'static,
    ) {
        if let Ok(permit) = self.shared.query_permits.clone().try_acquire_owned() {
            let _ = self.enqueue(Command::Upkeep(Box::new(step), permit));
        }
    }

    /// Waits for room in the queue for a command that is not a write.
    async fn query_permit(&self) -> OwnedSemaphorePermit {
        self.shared.query_permits.clone().acquire_owned().await.expect("it is never closed")
    }
}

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

use crate::{Handle, WRITE_TIMEOUT, WriteError, runner::Command};

impl Handle {
    /// Reads the state of the replica after the driver's next commit.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Replica<CachedStore<RocksStore>>) -> T + Send + 'static,
    ) -> Result<T, WriteError> {
        let permit = self.query_permit()?;
        let (reply, answer) = oneshot::channel();
        // The receiver may have gone.
        let query = Box::new(|replica: &Replica<_>| _ = reply.send(read(replica)));
        self.enqueue(Command::Query(query, permit))?;
        match timeout(WRITE_TIMEOUT, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) | Err(_) => Err(WriteError::ShuttingDown),
        }
    }

    /// Runs a short step before the driver's next turn. That turn commits what it stages, before any later step.
    pub(crate) async fn upkeep<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Replica<CachedStore<RocksStore>>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, WriteError> {
        let permit = self.shared.query_permits.clone().acquire_owned().await.expect("it is never closed");
        let (reply, answer) = oneshot::channel();
        // The receiver may have gone.
        let upkeep = Box::new(|replica: &mut Replica<_>| step(replica).map(|result| _ = reply.send(result)));
        self.enqueue(Command::Upkeep(upkeep, permit))?;
        answer.await.map_err(|_| WriteError::Restarting)
    }

    /// Reserves capacity in the queue for a command that is not a write.
    pub(crate) fn query_permit(&self) -> Result<OwnedSemaphorePermit, WriteError> {
        self.shared.query_permits.clone().try_acquire_owned().map_err(|_| WriteError::Full)
    }
}

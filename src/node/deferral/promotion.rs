//! Promotion: commits deferred heartbeats to the store.

use playmark_core::{
    crdt::{Monotonic, ProfileId},
    deferral::Entry,
};
use tokio::task::yield_now;

use super::DeferredHeartbeats;
use crate::{DurabilityLevel, ReadError, Readiness, WriteError, runner::Commits};

/// Number of entries in one commit. Most have two writes, and the commit takes about 0.3 ms.
const COMMIT_ENTRIES: usize = 64;

impl DeferredHeartbeats<'_> {
    /// Commits the deferred heartbeats of a profile, so that the request that follows sees them.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub(crate) async fn promote_profile(self, profile: &ProfileId) -> Result<(), WriteError> {
        let entries = self.deferrals.table.of_profile(profile);
        if entries.is_empty() {
            return Ok(());
        }
        // Boxed, so that this rare path does not enlarge every request's future.
        Box::pin(self.promote(&entries)).await
    }

    /// Commits the entries that are due at this time. After an error, it still tries those of other titles.
    pub(super) async fn promote_due(self, at: Monotonic) -> Result<(), WriteError> {
        let table = &self.deferrals.table;
        let mut result = Ok(());
        let mut due = Vec::new();
        for shard in 0..table.shards() {
            due.extend(table.due(shard, at));
            if due.len() < COMMIT_ENTRIES && shard + 1 < table.shards() {
                continue;
            }
            match self.promote(&due).await {
                // The driver or the disk has stalled, and each further commit would wait as long.
                Err(WriteError::OutcomeUnknown) => return Err(WriteError::OutcomeUnknown),
                promoted => result = result.and(promoted),
            }
            due.clear();
            yield_now().await;
        }
        result
    }

    async fn promote(self, entries: &[Entry]) -> Result<(), WriteError> {
        let mut result = Ok(());
        // Use a single commit unless there are over twice as many entries as a sweep collects.
        for entries in entries.chunks(2 * COMMIT_ENTRIES) {
            self.check_caught_up()?;
            let mut writes = Vec::with_capacity(2 * entries.len());
            let mut promoted = Vec::with_capacity(entries.len());
            for entry in entries {
                match self.node.profiles().title(&entry.key().title).await {
                    Ok(state) => writes.extend(entry.to_writes(&state)),
                    // The cell has no register that the entry could replace.
                    Err(ReadError::ForeignProfile) => {}
                    Err(ReadError::Store(_) | ReadError::Restarting) => {
                        result = Err(WriteError::Restarting);
                        continue;
                    }
                    Err(ReadError::Overloaded) => {
                        result = Err(WriteError::Full);
                        continue;
                    }
                    // Each further read could wait as long.
                    Err(ReadError::TimedOut) => return Err(WriteError::OutcomeUnknown),
                }
                promoted.push(entry);
            }
            // The store may have been reopened while a read waited for the disk.
            self.check_caught_up()?;
            self.node.write_regardless_of_cell(Commits::One(writes), DurabilityLevel::Process).await?;
            // Remove the entries only after the commit, so that no read misses them.
            for entry in promoted {
                self.deferrals.table.remove(entry);
            }
        }
        result
    }

    /// A peer may have erased a title while this node was down, so it promotes only after it has caught up.
    fn check_caught_up(self) -> Result<(), WriteError> {
        if self.node.health().readiness.is_some_and(Readiness::is_caught_up) {
            Ok(())
        } else {
            Err(WriteError::Restarting)
        }
    }
}

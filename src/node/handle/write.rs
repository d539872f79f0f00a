//! Hands the writes of requests to the driver.
//!
//! There are two ways to write, which differ only in whether they check that the profiles belong to this cell. Both
//! check the size of each value, and take a permit of the driver's queue for each write. If the queue has no room
//! for all, none is written.

use std::sync::Arc;

use playmark_core::{
    crdt::{ProfileId, VALUE_BYTES_MAX},
    driver::WriteRequest,
    playback::Write,
};
use playmark_util::{fairness::commit_in_turn, timeout::with_timeout};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::{
    DurabilityLevel, Handle, WRITE_TIMEOUT, WriteError, WriteOutcome, WriteResponse,
    runner::{Command, Commits, PLAYER_PERMITS, PLAYER_WRITES_MAX, Reply},
};

/// Room in the driver's queue for a request that is still being checked. The default holds none.
///
/// Without it, an overloaded node would work on many large requests, and then reject them all.
#[derive(Debug, Default)]
pub struct Reservation {
    _permits: Option<OwnedSemaphorePermit>,
}

/// What a request asks of one turn of the driver.
#[derive(Default)]
struct Commit {
    writes: Vec<Write>,
    /// The outcomes of the request's earlier commits, which the durability must cover too.
    earlier: Vec<WriteOutcome>,
    durability: DurabilityLevel,
}

impl Handle {
    /// Reserves room for an estimated number of writes, or returns [`WriteError::Full`].
    pub(crate) fn reserve(&self, writes: usize) -> Result<Reservation, WriteError> {
        // A player's request is checked in microseconds. It only looks at the count, which all threads share.
        if writes <= PLAYER_WRITES_MAX.min(self.shared.write_permits.available_permits()) {
            return Ok(Reservation::default());
        }
        Ok(Reservation { _permits: Some(self.acquire_permits(writes)?) })
    }

    /// Commits writes in their order, unless one belongs to another cell, and waits until they have the requested
    /// durability. If the wait for a peer times out, the result has a lower durability.
    pub(crate) async fn write_if_in_cell(
        &self,
        commits: Commits,
        durability: DurabilityLevel,
    ) -> Result<WriteResponse, WriteError> {
        if !commits.writes().all(|write| self.is_in_cell(&write.key.title.profile)) {
            return Err(WriteError::ForeignProfile);
        }
        self.write_regardless_of_cell(commits, durability).await
    }

    /// Like [`Self::write_if_in_cell`], for the cell's own registers, and for heartbeats that were checked when they
    /// were deferred.
    pub(crate) async fn write_regardless_of_cell(
        &self,
        commits: Commits,
        durability: DurabilityLevel,
    ) -> Result<WriteResponse, WriteError> {
        if let Some(long) = commits.writes().find(|write| write.value.len() > VALUE_BYTES_MAX) {
            return Err(WriteError::ValueTooLong { bytes: long.value.len() });
        }
        match commits {
            Commits::One(writes) if writes.is_empty() => {
                Ok(WriteResponse { outcomes: Vec::new(), durability: DurabilityLevel::Process })
            }
            Commits::One(writes) => {
                let permits = self.acquire_permits(writes.len())?;
                self.send_to_driver(Commit { writes, durability, ..Commit::default() }, permits).await
            }
            // Boxing keeps this rarely used future from enlarging that of every request.
            Commits::Several(batches) => Box::pin(self.send_in_turns(batches, durability)).await,
        }
    }

    /// Waits until all earlier commits are synced.
    pub(crate) async fn sync(&self) -> Result<WriteResponse, WriteError> {
        self.make_durable(Vec::new(), DurabilityLevel::Synced).await
    }

    /// Waits until committed writes have this durability.
    pub(crate) async fn make_durable(
        &self,
        earlier: Vec<WriteOutcome>,
        durability: DurabilityLevel,
    ) -> Result<WriteResponse, WriteError> {
        // The driver syncs its whole log for any request that asks for it, also for one without writes.
        self.send_to_driver(Commit { writes: Vec::new(), earlier, durability }, self.acquire_permits(1)?)
            .await
    }

    /// Whether the node's cell stores this profile.
    pub(crate) fn is_in_cell(&self, profile: &ProfileId) -> bool {
        self.shared.published.descriptor.has_profile(profile)
    }

    /// Takes a permit of the queue for each write. Large requests leave a part of them to players.
    fn acquire_permits(&self, writes: usize) -> Result<OwnedSemaphorePermit, WriteError> {
        let permits = &self.shared.write_permits;
        let headroom = if writes > PLAYER_WRITES_MAX { PLAYER_PERMITS } else { 0 };
        if writes + headroom <= permits.available_permits()
            && let Ok(count) = u32::try_from(writes)
            && let Ok(acquired) = Arc::clone(permits).try_acquire_many_owned(count)
        {
            return Ok(acquired);
        }
        self.counters().writes_rejected.add(writes as u64);
        Err(WriteError::Full)
    }

    /// Sends one commit after the other. Other requests run in between.
    async fn send_in_turns(
        &self,
        mut batches: Vec<Vec<Write>>,
        durability: DurabilityLevel,
    ) -> Result<WriteResponse, WriteError> {
        let mut permits = self.acquire_permits(batches.iter().map(Vec::len).sum())?;
        // The counter detects a restart. The origin cannot, because a first write may change it.
        let incarnation = self.counters().incarnations.total();
        let last = batches.pop().unwrap_or_default();
        let mut earlier = Vec::new();
        for writes in batches {
            let own_permits = permits.split(writes.len()).expect("there is a permit for each write");
            let commit = self.send_to_driver(Commit { writes, earlier, ..Commit::default() }, own_permits);
            earlier = commit_in_turn(commit).await?.outcomes;
        }
        let commit = self.send_to_driver(Commit { writes: last, earlier, durability }, permits);
        // The wait for a sync or a peer takes long, and must not hold up the other long requests.
        let written = if durability.requires_sync() { commit.await? } else { commit_in_turn(commit).await? };
        // If the store failed in between, it may have lost the first commits, which the last sync
        // does not cover.
        if self.counters().incarnations.total() != incarnation {
            return Err(WriteError::OutcomeUnknown);
        }
        Ok(written)
    }

    /// Puts a request into the driver's queue, and waits for the answer.
    async fn send_to_driver(
        &self,
        commit: Commit,
        permit: OwnedSemaphorePermit,
    ) -> Result<WriteResponse, WriteError> {
        let Commit { writes, earlier, mut durability } = commit;
        if durability == DurabilityLevel::Replicated && !self.replicates() {
            // No peer can confirm the write, so waiting for one would only time out.
            durability = DurabilityLevel::Synced;
        }
        let incarnations = self.counters().incarnations.total();
        let (sender, answer) = oneshot::channel();
        let request = WriteRequest { writes, earlier, durability, reply: Reply { sender, permit } };
        self.enqueue(Command::Write(request))?;
        match with_timeout(WRITE_TIMEOUT, answer).await {
            Some(Ok(response)) => Ok(response),
            // The driver may have committed the write, or may still do so.
            None => Err(WriteError::OutcomeUnknown),
            Some(Err(_)) => {
                self.wait_until_unready(incarnations).await;
                Err(WriteError::OutcomeUnknown)
            }
        }
    }

    /// Waits until the end of a failed incarnation shows in the node's readiness.
    ///
    /// Writers notice a failure first. A client that got their error must not find the node ready.
    async fn wait_until_unready(&self, incarnations: u64) {
        let inbox = self.incarnation().active.as_ref().map(|active| active.inbox.clone());
        if let Some(inbox) = inbox.filter(|_| self.counters().incarnations.total() == incarnations) {
            with_timeout(WRITE_TIMEOUT, inbox.closed()).await;
        }
    }
}

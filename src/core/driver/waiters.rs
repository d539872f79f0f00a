//! Committed writes that wait for a sync, here or at a peer, before they are answered.

use std::time::Duration;

use super::{DurabilityLevel, WriteOutcome, WriteResponse};
use crate::crdt::{Dot, Monotonic};

/// Maximum number of requests that wait for a peer. Further ones are answered after the local sync.
pub const WAITERS_MAX: usize = 1_024;

/// Maximum time that a request waits for a peer: a few round trips to another region, and the
/// peer's sync.
pub const REPLICATION_TIMEOUT: Duration = Duration::from_secs(2);

/// A request whose writes have been committed.
#[derive(Clone, Debug)]
pub(super) struct Waiter<R> {
    pub(super) outcomes: Vec<WriteOutcome>,
    /// What the writes must survive before the request is answered.
    pub(super) required: DurabilityLevel,
    /// When the request stops waiting for a peer.
    pub(super) deadline: Monotonic,
    pub(super) reply: R,
}

/// The waiting requests. Each moves through three queues, which are ordered oldest first.
///
/// The host's write queue limits the requests that wait for a sync.
#[derive(Clone, Debug)]
pub(super) struct Waiters<R> {
    /// Requests that were committed after the last sync began.
    unsynced: Vec<Waiter<R>>,
    /// Requests that the running sync covers.
    syncing: Vec<Waiter<R>>,
    /// Requests that are synced locally, and may still wait for a peer.
    synced: Vec<Waiter<R>>,
}

impl<R> Waiters<R> {
    pub(super) const fn new() -> Self {
        Self { unsynced: Vec::new(), syncing: Vec::new(), synced: Vec::new() }
    }

    pub(super) fn push(&mut self, waiter: Waiter<R>) {
        self.unsynced.push(waiter);
    }

    pub(super) fn start_sync(&mut self) {
        self.syncing.append(&mut self.unsynced);
    }

    pub(super) fn mark_synced(&mut self) {
        self.synced.append(&mut self.syncing);
    }

    /// Removes and returns the synced requests that need no peer, are replicated, or have waited
    /// long enough.
    ///
    /// No peer can confirm a write that its title does not retain. If this machine was lost with what
    /// replaced the write, both would be missing.
    pub(super) fn take_ready(
        &mut self,
        now: Monotonic,
        is_replicated: impl Fn(Dot) -> bool,
    ) -> Vec<(R, WriteResponse)> {
        let mut ready = Vec::new();
        for waiter in std::mem::take(&mut self.synced) {
            let is_retained = waiter.outcomes.iter().all(|outcome| outcome.current.is_some());
            if waiter.required < DurabilityLevel::Replicated || !is_retained {
                ready.push(waiter.into_response(DurabilityLevel::Synced));
            } else if waiter.outcomes.iter().all(|outcome| outcome.current.is_some_and(&is_replicated)) {
                ready.push(waiter.into_response(DurabilityLevel::Replicated));
            } else if waiter.deadline <= now || self.synced.len() == WAITERS_MAX {
                ready.push(waiter.into_response(DurabilityLevel::Synced));
            } else {
                self.synced.push(waiter);
            }
        }
        ready
    }

    /// Returns all requests. The caller must have synced their writes.
    pub(super) fn into_responses(self) -> impl Iterator<Item = (R, WriteResponse)> {
        let waiters = [self.synced, self.syncing, self.unsynced].into_iter().flatten();
        waiters.map(|waiter| waiter.into_response(DurabilityLevel::Synced))
    }

    /// The earliest time at which a synced request stops waiting for a peer.
    pub(super) fn deadline(&self) -> Option<Monotonic> {
        self.synced.iter().map(|waiter| waiter.deadline).min()
    }
}

impl<R> Waiter<R> {
    fn into_response(self, durability: DurabilityLevel) -> (R, WriteResponse) {
        (self.reply, WriteResponse { outcomes: self.outcomes, durability })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crdt::{Origin, Version, WriteResult};

    #[test]
    fn a_write_that_its_title_does_not_retain_is_never_reported_as_replicated() {
        let mut waiters = Waiters::new();
        let dot = Dot { origin: Origin::from_random(1), version: Version::from_u64(1) };
        for (reply, current) in [("retained", Some(dot)), ("pruned", None)] {
            let outcomes = vec![WriteOutcome { result: WriteResult::Stored, current }];
            let deadline = Monotonic::default().plus(REPLICATION_TIMEOUT);
            waiters.push(Waiter { outcomes, required: DurabilityLevel::Replicated, deadline, reply });
        }
        waiters.start_sync();
        waiters.mark_synced();
        let mut reported = Vec::new();
        for (reply, response) in waiters.take_ready(Monotonic::default(), |_| true) {
            reported.push((reply, response.durability));
        }
        assert_eq!(
            reported,
            [("retained", DurabilityLevel::Replicated), ("pruned", DurabilityLevel::Synced)]
        );
    }
}

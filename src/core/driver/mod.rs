//! The owner of a replica: the steps of a turn, and their order.
//!
//! A write must be committed before its client or another node learns of it. So every turn has this order:
//!
//! ```text
//! handle peers and timers → stage writes → commit → answer → answer what waited → send
//! ```
//!
//! Peers come first, because one of them may know that this replica must not write under its origin.
//! Most turns commit once, but a batch that fills up is committed early.
//!
//! The host syncs the store concurrently, so a sync can span many turns. A sync covers only the
//! commits that precede its start, and only those count as synced when it finishes.
//!
//! A node runs the driver on one thread, and the simulator in virtual time. Both implement [`Host`].

mod host;
mod request;
mod waiters;

pub use host::{DriverPhase, Host, PeerEvent};
pub use request::{DurabilityLevel, WriteOutcome, WriteRequest, WriteResponse};
pub use waiters::{REPLICATION_TIMEOUT, WAITERS_MAX};

use std::time::Duration;

use crate::{
    cells::CellDescriptor,
    crdt::{Key, Monotonic, Now, ReplicaId, VersionVector, WriteResult},
    playback::{Write, coalesce},
    replica::{ClockCheck, ForkDetected, HandleError, Message, Replica, StageError},
    store::{CommitMode, Store, StoreError},
};
use waiters::{Waiter, Waiters};

/// Owns a replica, and runs its turns. `R` is the handle through which a client is answered.
///
/// A turn consists of three calls: [`Driver::turn`], [`Driver::start_sync`] and [`Driver::send`].
/// Call [`Driver::mark_synced`] when a sync finishes. After an error or a failed sync, the outcome
/// of the last writes is unknown: drop the driver, and reopen the store.
#[derive(Clone, Debug)]
pub struct Driver<S, R> {
    replica: Replica<S>,
    clock_check: ClockCheck,
    waiters: Waiters<R>,
    sync_interval: Duration,
    /// When the next sync should start. `None` if nothing needs one.
    sync_due: Option<Monotonic>,
    /// The vector that the running sync covers. `None` between syncs.
    syncing: Option<VersionVector>,
    /// When a turn reached its limit of messages. `None` if nothing is left to send.
    unsent_since: Option<Monotonic>,
    /// The key of the cell's descriptor, which the driver looks for in each commit.
    descriptor_key: Key,
}

impl<S: Store, R> Driver<S, R> {
    /// Creates the driver of a replica. A sync is due `sync_interval` after a commit.
    pub fn new(replica: Replica<S>, clock_check: ClockCheck, sync_interval: Duration) -> Self {
        let waiters = Waiters::new();
        Self {
            replica,
            clock_check,
            waiters,
            sync_interval,
            sync_due: None,
            syncing: None,
            unsent_since: None,
            descriptor_key: CellDescriptor::key(),
        }
    }

    /// The replica.
    pub fn replica(&self) -> &Replica<S> {
        &self.replica
    }

    /// The replica, for its upkeep between two turns. The next turn commits what the caller stages.
    pub fn replica_mut(&mut self) -> &mut Replica<S> {
        &mut self.replica
    }

    /// What the clocks of the peers say about this one.
    pub fn clock_check(&self) -> &ClockCheck {
        &self.clock_check
    }

    /// The first part of a turn: commits the writes of clients and peers, and answers those that need no
    /// sync.
    ///
    /// # Errors
    /// The store has failed.
    pub fn turn(
        &mut self,
        requests: Vec<WriteRequest<R>>,
        now: Now,
        host: &mut impl Host<Reply = R>,
    ) -> Result<(), StoreError> {
        host.enter(DriverPhase::Staging);
        if let Some(fork) = self.replica.check_clock(now) {
            self.start_origin(&fork, now, host);
        }
        while let Some(event) = host.next_event() {
            self.handle_event(event, now, host)?;
            self.commit_if_full(now, host)?;
        }
        self.replica.handle_timeout(now);

        let writes: Vec<_> = requests.iter().flat_map(|request| &request.writes).collect();
        if !writes.is_empty() {
            self.replace_unconfirmed_origin(now, host);
        }
        let mut results = self.stage_writes(&writes, now, host)?.into_iter();
        self.commit(now, host)?;

        host.enter(DriverPhase::Responding);
        for request in requests {
            self.answer(request, &mut results, now.mono, host)?;
        }
        Ok(())
    }

    /// Returns whether the host must start a sync: one is due by this time, and none is running.
    #[must_use]
    pub fn start_sync(&mut self, due_by: Monotonic) -> bool {
        if self.next_sync().is_none_or(|due| due > due_by) {
            return false;
        }
        self.sync_due = None;
        self.syncing = Some(self.replica.vector().clone());
        self.waiters.start_sync();
        true
    }

    /// Records that the running sync has succeeded. [`Driver::send`] then tells clients and peers.
    ///
    /// # Panics
    /// Panics unless [`Driver::start_sync`] has started a sync.
    pub fn mark_synced(&mut self) {
        let covered = self.syncing.take().expect("a sync is running");
        self.replica.mark_synced(&covered);
        self.waiters.mark_synced();
    }

    /// The last part of a turn: answers the writes that waited for the sync or for a peer, then sends up
    /// to `transmits_max` messages.
    ///
    /// # Errors
    /// The store has failed.
    pub fn send(
        &mut self,
        transmits_max: usize,
        now: Now,
        host: &mut impl Host<Reply = R>,
    ) -> Result<(), StoreError> {
        host.enter(DriverPhase::Responding);
        for (reply, response) in self.waiters.take_ready(now.mono, |dot| self.replica.is_replicated(dot)) {
            host.respond(reply, response);
        }
        host.enter(DriverPhase::Sending);
        for _ in 0..transmits_max {
            let Some(transmit) = self.replica.poll_transmit(now)? else {
                self.unsent_since = None;
                return Ok(());
            };
            host.send(&transmit);
        }
        // The limit ended the loop, so the next turn is due at once.
        self.unsent_since = Some(now.mono);
        Ok(())
    }

    /// When the next turn is due, even if nothing happens.
    pub fn next_due(&self) -> Monotonic {
        let due = [self.unsent_since, self.next_sync(), self.waiters.deadline()];
        due.into_iter().flatten().fold(self.replica.poll_timeout(), Monotonic::min)
    }

    /// Ends the replica cleanly, then answers all writes that still wait. Returns the store.
    ///
    /// # Errors
    /// The store has failed.
    pub fn close(self, now: Now, host: &mut impl Host<Reply = R>) -> Result<S, StoreError> {
        let store = self.replica.close(now)?;
        for (reply, response) in self.waiters.into_responses() {
            host.respond(reply, response);
        }
        Ok(store)
    }

    /// When the next sync can start. `None` while one is running.
    fn next_sync(&self) -> Option<Monotonic> {
        if self.syncing.is_some() { None } else { self.sync_due }
    }

    /// Switches to a new origin unless all members have confirmed the current one.
    ///
    /// Only a write forces this decision. Until then, silent members may still confirm the origin.
    fn replace_unconfirmed_origin(&mut self, now: Now, host: &mut impl Host<Reply = R>) {
        if let Some(fork) = self.replica.check_origin() {
            self.start_origin(&fork, now, host);
        }
    }

    /// Stages the writes of clients, and returns a result for each.
    fn stage_writes(
        &mut self,
        writes: &[&Write],
        now: Now,
        host: &mut impl Host<Reply = R>,
    ) -> Result<Vec<WriteResult>, StoreError> {
        let mut previous = None;
        coalesce(writes, |write| {
            // The writes of a heartbeat must stay in one commit.
            if previous.replace(&write.key.title) != Some(&write.key.title) {
                self.commit_if_full(now, host)?;
            }
            self.stage_write(write, now, host)
        })
    }

    fn stage_write(
        &mut self,
        write: &Write,
        now: Now,
        host: &mut impl Host<Reply = R>,
    ) -> Result<WriteResult, StoreError> {
        match self.replica.write(&write.key, write.stamp, write.value.clone(), now) {
            Ok(result) => {
                host.staged(write, result, &self.replica);
                Ok(result)
            }
            Err(StageError::Store(error)) => Err(error),
            Err(StageError::ReplicaFailed) => Err(StoreError::Io("an earlier commit failed".into())),
            Err(StageError::ValueTooLong { bytes }) => {
                unreachable!("requests have no values of {bytes} bytes")
            }
        }
    }

    /// Commits the staged changes, and schedules their sync.
    fn commit(&mut self, now: Now, host: &mut impl Host<Reply = R>) -> Result<(), StoreError> {
        if self.replica.has_reissues() {
            self.replace_unconfirmed_origin(now, host);
        }
        host.enter(DriverPhase::Committing);
        let batch = self.replica.commit(CommitMode::Buffered, now)?;
        if batch.registers.get(&self.descriptor_key).is_some() {
            host.descriptor_committed(CellDescriptor::read(self.replica.store().reader())?);
        }
        host.committed(batch.vector, self.replica.readiness());
        let covered = self.syncing.as_ref().unwrap_or(self.replica.synced());
        if covered != self.replica.vector() {
            // The first commit that no sync covers sets the time. Later commits do not postpone it.
            self.sync_due.get_or_insert(now.mono.plus(self.sync_interval));
        }
        Ok(())
    }

    /// Commits within a turn if its batch is full. Each write can rewrite hundreds of registers, so the
    /// number of messages and requests does not limit the batch.
    fn commit_if_full(&mut self, now: Now, host: &mut impl Host<Reply = R>) -> Result<(), StoreError> {
        if self.replica.is_stage_full() {
            self.commit(now, host)?;
            host.enter(DriverPhase::Staging);
        }
        Ok(())
    }

    /// Answers a committed request, or queues it for the next sync. Consumes one result per write.
    fn answer(
        &mut self,
        request: WriteRequest<R>,
        results: &mut impl Iterator<Item = WriteResult>,
        now: Monotonic,
        host: &mut impl Host<Reply = R>,
    ) -> Result<(), StoreError> {
        let WriteRequest { writes, earlier, durability, reply } = request;
        let mut outcomes = earlier;
        for write in writes {
            let result = results.next().expect("each write has a result");
            // The dot of what is stored now. If the write lost, a client must wait for the register that won.
            outcomes.push(WriteOutcome { result, current: self.replica.current_dot(&write.key)? });
        }
        if durability.requires_sync() {
            // Even a write that changed nothing needs a sync, because it may repeat an unsynced
            // one.
            self.sync_due = Some(now);
            let deadline = now.plus(REPLICATION_TIMEOUT);
            self.waiters.push(Waiter { outcomes, required: durability, deadline, reply });
        } else {
            host.respond(reply, WriteResponse { outcomes, durability });
        }
        Ok(())
    }

    fn handle_event(
        &mut self,
        event: PeerEvent,
        now: Now,
        host: &mut impl Host<Reply = R>,
    ) -> Result<(), StoreError> {
        match event {
            PeerEvent::Up { peer, origin, region } => {
                self.clock_check.peer_up(peer);
                self.replica.handle_peer_up(peer, origin, region, now);
                Ok(())
            }
            PeerEvent::Message { from, message, rtt } => self.handle_message(from, rtt, message, now, host),
            PeerEvent::Down(peer) => {
                self.remove_peer(peer, now);
                Ok(())
            }
        }
    }

    fn handle_message(
        &mut self,
        from: ReplicaId,
        rtt: Option<Duration>,
        message: Message,
        now: Now,
        host: &mut impl Host<Reply = R>,
    ) -> Result<(), StoreError> {
        if let (Message::Status(status), Some(rtt)) = (&message, rtt) {
            self.clock_check.record(from, status.wall, now, rtt);
        }
        let handled = if host.is_disk_full() {
            self.replica.handle_message_on_full_disk(from, message, now)
        } else {
            self.replica.handle_message(from, message, now)
        };
        let error = match handled {
            Ok(()) => return Ok(()),
            Err(HandleError::Store(error)) => return Err(error),
            Err(error) => error,
        };
        if let HandleError::Forked(fork) = &error {
            self.start_origin(fork, now, host);
        }
        // A new link starts from the committed vectors, so nothing depends on what this one had carried.
        host.close_link(from, &error);
        self.remove_peer(from, now);
        Ok(())
    }

    /// Continues under a new origin, because the machine may have been restored to an earlier state.
    fn start_origin(&mut self, fork: &ForkDetected, now: Now, host: &mut impl Host<Reply = R>) {
        let origin = host.new_origin(fork);
        self.replica.start_origin(origin, now);
    }

    fn remove_peer(&mut self, peer: ReplicaId, now: Now) {
        self.clock_check.peer_down(peer);
        self.replica.handle_peer_down(peer, now);
    }
}

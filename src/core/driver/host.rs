//! The interface between a driver and its environment.

use std::time::Duration;

use super::WriteResponse;
use crate::{
    cells::CellDescriptor,
    crdt::{Origin, Region, ReplicaId, VersionVector, WriteResult},
    playback::Write,
    replica::{ForkDetected, HandleError, Message, Readiness, Replica, Transmit},
    store::Store,
};

/// A driver's environment: its clients, its links and its disk.
pub trait Host {
    /// The handle through which a client is answered.
    type Reply;

    /// Called when the driver enters a phase of a turn.
    fn enter(&mut self, phase: DriverPhase);

    /// Called for each staged write. The simulator records and checks them.
    fn staged<S: Store>(&mut self, _write: &Write, _result: WriteResult, _replica: &Replica<S>) {}

    /// Returns the next event of a peer, or `None` if the turn takes no more.
    fn next_event(&mut self) -> Option<PeerEvent>;

    /// Whether the disk lacks space for what peers send.
    fn is_disk_full(&self) -> bool;

    /// Returns a random origin, because other replicas may have other writes under the current one.
    fn new_origin(&mut self, fork: &ForkDetected) -> Origin;

    /// Called after a commit, with the versions that it raised. It comes before the answers, so that
    /// clients that then ask for changes find their own writes.
    fn committed(&mut self, advanced: VersionVector, readiness: Readiness);

    /// Called with the descriptor of the cell after a commit that has changed it. It comes before the
    /// answers, so that a write which is committed after the cell was retired is never acknowledged.
    fn descriptor_committed(&mut self, _descriptor: CellDescriptor) {}

    /// Answers a client.
    fn respond(&mut self, reply: Self::Reply, response: WriteResponse);

    /// Closes the link of a peer because of its message.
    fn close_link(&mut self, peer: ReplicaId, error: &HandleError);

    /// Sends a message. It may be lost: later statuses repair that.
    fn send(&mut self, transmit: &Transmit);
}

/// What has happened to the link of a peer.
#[derive(Debug)]
pub enum PeerEvent {
    /// The peer has connected. The new link replaces any earlier one.
    Up {
        /// The peer.
        peer: ReplicaId,
        /// The origin of the peer's writes.
        origin: Origin,
        /// The peer's region.
        region: Region,
    },
    /// A message has arrived.
    Message {
        /// The peer.
        from: ReplicaId,
        /// The decoded message.
        message: Message,
        /// The link's RTT, for estimating the peer's clock. `None` if the message may have been
        /// queued.
        rtt: Option<Duration>,
    },
    /// The peer's link has closed.
    Down(ReplicaId),
}

/// The phases of a turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DriverPhase {
    /// Reads stored registers, and stages changes.
    Staging,
    /// Waits for the store to write a commit.
    Committing,
    /// Answers writes.
    Responding,
    /// Waits for the device to sync commits.
    Syncing,
    /// Reads changes for peers, and queues them on links.
    Sending,
}

impl DriverPhase {
    /// The name that operators see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Staging => "staging",
            Self::Committing => "committing",
            Self::Responding => "responding",
            Self::Syncing => "syncing",
            Self::Sending => "sending",
        }
    }
}

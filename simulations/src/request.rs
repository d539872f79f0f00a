//! Requests of clients, and the responses of nodes.

use playmark_core::{
    crdt::{Key, RegisterValue, Stamp, TitleId},
    driver::DurabilityLevel,
    playback::{Claims, Heartbeat, SessionId},
};

use crate::time::SimTime;

/// A request from outside the cluster.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    /// A write that has passed admission.
    Write(WriteRequest),
    /// Opens a session, or renews the token of a running one.
    Session(SessionRequest),
    /// A player's heartbeat.
    Heartbeat(HeartbeatRequest),
}

#[derive(Clone, Debug)]
pub(crate) struct WriteRequest {
    /// Differs between all attempts.
    pub(crate) number: u64,
    pub(crate) key: Key,
    pub(crate) stamp: Stamp,
    pub(crate) value: RegisterValue,
    /// The failure that the acknowledgement must cover.
    pub(crate) durability: DurabilityLevel,
}

#[derive(Clone, Debug)]
pub(crate) struct SessionRequest {
    pub(crate) player: PlayerId,
    pub(crate) title: TitleId,
    pub(crate) session: SessionId,
    /// For a running session: its newest token, and the elapsed time at the request.
    pub(crate) running: Option<(Box<Claims>, u64)>,
    /// Time of the request.
    pub(crate) requested_at: SimTime,
}

#[derive(Clone, Debug)]
pub(crate) struct HeartbeatRequest {
    pub(crate) player: PlayerId,
    /// Index of the player's sample.
    pub(crate) sample: usize,
    pub(crate) claims: Box<Claims>,
    pub(crate) heartbeat: Box<Heartbeat>,
}

/// Index of a player.
pub(crate) type PlayerId = usize;

/// A node's response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Response {
    /// The write with this number is stored, or a greater one is.
    Stored(u64),
    /// A session was opened or renewed.
    Opened {
        player: PlayerId,
        claims: Box<Claims>,
        /// The stamp of the resume point.
        shown: Option<Stamp>,
        requested_at: SimTime,
        opened_at: SimTime,
    },
    /// A sample was accepted.
    Acknowledged(PlayerId, usize),
    /// A sample was rejected.
    Rejected(PlayerId, usize),
}

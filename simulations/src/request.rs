//! Requests of clients, and the responses of nodes.

use playmark_core::{
    admission::needs_promotion,
    cells::CellState,
    crdt::{Key, ProfileId, RegisterValue, Series, Stamp, TitleId},
    driver::{DurabilityLevel, WriteResponse},
    playback::{Claims, Heartbeat, Sender, SessionId, Write},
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
    /// Writes that the node has routed to itself, as a member of a cell.
    Batch(Batch),
    /// A viewer's erasure. No client waits for the response.
    Erasure(Erasure),
}

impl Request {
    /// The profile whose deferred heartbeats the request must see.
    pub(crate) fn profile(&self) -> Option<&ProfileId> {
        match self {
            Self::Session(SessionRequest { title, .. }) | Self::Erasure(Erasure { title, .. }) => {
                Some(&title.profile)
            }
            Self::Heartbeat(HeartbeatRequest { heartbeat, claims, .. }) => {
                needs_promotion(heartbeat, Sender::Signed(claims)).then_some(&claims.title.profile)
            }
            Self::Write(_) | Self::Batch(_) => None,
        }
    }
}

/// Erases a title that plays, and maybe more of its profile.
#[derive(Clone, Debug)]
pub(crate) struct Erasure {
    pub(crate) title: TitleId,
    pub(crate) scope: ErasureScope,
}

/// What an [`Erasure`] covers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ErasureScope {
    Title,
    Profile,
    /// The series that all titles name.
    Series,
}

/// The series of every title that players report.
pub(crate) fn only_series() -> Series {
    Series::parse("s").expect("it is a series key")
}

/// Writes that share a commit.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    /// Differs between all batches.
    pub(crate) number: u64,
    pub(crate) writes: Vec<Write>,
    pub(crate) durability: DurabilityLevel,
}

/// The driver's answer to a [`Batch`].
#[derive(Clone, Debug)]
pub(crate) struct BatchAnswer {
    pub(crate) number: u64,
    pub(crate) written: WriteResponse,
    /// The state of the cell that the driver had published by then.
    pub(crate) published: CellState,
    /// The state that the disk had. Only invariants may use it.
    pub(crate) stored: CellState,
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
    /// The batch with this number is committed. Its sender gets a [`BatchAnswer`].
    Batch(u64),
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

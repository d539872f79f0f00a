//! A link: the connection that carries frames to and from one peer, and its read and write loops.
//!
//! QUIC sends pending data of a more urgent stream first. A frame therefore waits for at most one
//! flight of less urgent data, and packet loss on one stream does not delay the others.
//!
//! Writes never wait, because a full queue rejects the frame. Reads wait for the owner: while its
//! channel is full, QUIC's windows fill, and then the peer's queues.

use std::time::Duration;

use bytes::Bytes;
use playmark_core::crdt::ReplicaId;
use tokio::{
    sync::mpsc::{self, error::TrySendError},
    task::JoinSet,
};

use crate::{
    CloseReason, FRAME_BYTES_MAX, PeerHello,
    connection::{Compressor, Connection, FrameDecoder, FrameReader, FrameWriter, WINDOW_LOG_MAX},
};

/// Maximum number of frames in each of a link's three queues: twice what a feed sends without an
/// acknowledgement. Most frames are far below 16 KiB.
pub const QUEUE_FRAMES_MAX: usize = 256;

/// Close reason if the owner has dropped its receiver.
pub(super) const NO_RECEIVER: &str = "the node is no longer receiving frames";

/// Maximum number of frames passed to QUIC in one call.
const WRITE_BATCH_MAX: usize = 16;

/// Identifies a link within its transport. Later links have higher ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LinkId(pub(super) u64);

/// Urgency of a frame. Frames of an earlier priority are sent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Priority {
    /// Frames that peers wait for: subscriptions, statuses, acknowledgements.
    Control,
    /// Parts of feeds.
    Delta,
    /// Bootstrap chunks, and comparisons of anti-entropy.
    Bulk,
}

impl Priority {
    /// All priorities, most urgent first. Their streams are opened in this order.
    pub const ALL: [Self; 3] = [Self::Control, Self::Delta, Self::Bulk];

    /// Compression window of the stream, as log2 of bytes. Parts of feeds get a long one, above all
    /// across regions. Other data is short or does not repeat.
    const fn window_log(self, is_cross_region: bool) -> u8 {
        match (self, is_cross_region) {
            (Self::Delta, true) => WINDOW_LOG_MAX,
            (Self::Delta, false) => 22,
            (Self::Control | Self::Bulk, _) => 17,
        }
    }
}

/// An event for the owner of the transport.
///
/// Order for each peer: `Up`, frames, `Down`, then the next `Up` with a higher link id.
#[derive(Debug)]
pub enum LinkEvent {
    /// A link is established.
    Up {
        /// The peer.
        peer: PeerHello,
        /// Sends frames to the peer.
        link: Link,
    },
    /// A complete frame was received.
    Frame {
        /// The sender.
        from: ReplicaId,
        /// The link that delivered it.
        link: LinkId,
        /// The payload, opaque to this layer.
        frame: Bytes,
    },
    /// A link has ended. No frame of it follows.
    Down {
        /// The peer.
        peer: ReplicaId,
        /// The link that ended.
        link: LinkId,
        /// The reason.
        reason: CloseReason,
    },
}

/// Sends frames to one peer while the link is up. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Link {
    id: LinkId,
    peer: ReplicaId,
    connection: Connection,
    is_cross_region: bool,
    queues: [mpsc::Sender<Bytes>; 3],
}

/// The receivers of a link's queues, in the order of [`Priority::ALL`].
pub(super) type Queues = [mpsc::Receiver<Bytes>; 3];

impl Link {
    pub(super) fn new(
        id: LinkId,
        peer: ReplicaId,
        connection: Connection,
        is_cross_region: bool,
    ) -> (Self, Queues) {
        let [control, delta, bulk] = Priority::ALL.map(|_| mpsc::channel(QUEUE_FRAMES_MAX));
        let queues = [control.0, delta.0, bulk.0];
        (Self { id, peer, connection, is_cross_region, queues }, [control.1, delta.1, bulk.1])
    }

    /// The link's id.
    pub fn id(&self) -> LinkId {
        self.id
    }

    /// The peer's replica id.
    pub fn peer(&self) -> ReplicaId {
        self.peer
    }

    /// Estimated round-trip time.
    pub fn rtt(&self) -> Duration {
        self.connection.quic.rtt()
    }

    /// Whether the link has ended.
    pub fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    /// Free places in the queue of a priority.
    pub fn capacity(&self, priority: Priority) -> usize {
        self.queues[priority as usize].capacity()
    }

    /// Queues a frame without waiting.
    ///
    /// Frames of one priority arrive in the order in which they were queued, or the link ends.
    /// Delivery is not confirmed, and a frame can be lost with its link.
    ///
    /// # Errors
    /// Drops the frame if the queue is full, the link has ended or it exceeds [`FRAME_BYTES_MAX`].
    pub fn send(&self, frame: impl Into<Bytes>, priority: Priority) -> Result<(), SendError> {
        let frame = frame.into();
        if frame.len() > FRAME_BYTES_MAX {
            return Err(SendError::TooLarge { bytes: frame.len() });
        }
        if self.is_closed() {
            return Err(SendError::Closed);
        }
        self.queues[priority as usize].try_send(frame).map_err(|error| match error {
            TrySendError::Full(_) => SendError::Full,
            TrySendError::Closed(_) => SendError::Closed,
        })
    }

    /// Closes the link and sends `reason` to the peer, for instance after a protocol violation.
    /// `Down` follows, and the dialling side dials again after a pause.
    pub fn close(&self, reason: &str) {
        self.connection.close(CloseReason::ClosedLocally(reason.to_owned()));
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.connection
    }
}

/// A frame was not queued. It is dropped, and nothing else has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SendError {
    /// The peer or the path is slower than this node. Try again when the queue has space.
    #[error("the queue is full ({QUEUE_FRAMES_MAX} frames)")]
    Full,
    /// The link has ended. The peer may reconnect.
    #[error("the link is closed")]
    Closed,
    /// The frame exceeds [`FRAME_BYTES_MAX`].
    #[error("the frame is {bytes} bytes; the limit is {FRAME_BYTES_MAX}")]
    TooLarge {
        /// Length of the frame.
        bytes: usize,
    },
}

/// Opens the three streams in order and writes each queue to its stream.
pub(super) async fn write_all(link: Link, queues: Queues) {
    let mut writers = JoinSet::new();
    for (priority, queue) in Priority::ALL.into_iter().zip(queues) {
        let Ok(stream) = link.connection.quic.open_uni().await else { return };
        // QUIC sends streams with a higher number first. Fails only if the peer has stopped the stream,
        // and the first write reports that.
        let _ = stream.set_priority(-(priority as i32));
        let compressor = Compressor::new(priority.window_log(link.is_cross_region));
        writers.spawn(write(link.connection.clone(), FrameWriter::new(stream, Some(compressor)), queue));
    }
    writers.join_all().await;
}

async fn write(connection: Connection, mut stream: FrameWriter, mut queue: mpsc::Receiver<Bytes>) {
    let mut frames = Vec::with_capacity(WRITE_BATCH_MAX);
    while queue.recv_many(&mut frames, WRITE_BATCH_MAX).await > 0 {
        if let Err(error) = stream.write(frames.drain(..)).await {
            connection.close(error);
            return;
        }
    }
    // All senders are gone, but the stream must stay open as long as the link.
    connection.closed().await;
}

/// Accepts the peer's three streams in order and reads from each.
pub(super) async fn read_all(link: Link, events: mpsc::Sender<LinkEvent>) {
    let mut readers = JoinSet::new();
    for _ in Priority::ALL {
        let Ok(stream) = link.connection.quic.accept_uni().await else { return };
        let frames = FrameReader::new(stream, FrameDecoder::compressed());
        readers.spawn(read(link.clone(), frames, events.clone()));
    }
    readers.join_all().await;
}

/// Forwards frames to `events`.
async fn read(link: Link, mut frames: FrameReader, events: mpsc::Sender<LinkEvent>) {
    let reason = loop {
        let event = match frames.next().await {
            Ok(frame) => LinkEvent::Frame { from: link.peer, link: link.id, frame },
            Err(reason) => break reason,
        };
        if events.send(event).await.is_err() {
            break CloseReason::Shutdown(NO_RECEIVER.to_owned());
        }
    };
    link.connection.close(reason);
}

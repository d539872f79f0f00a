//! The driver's links to its peers, and the messages in their frames.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use playmark_core::{
    crdt::{DecodeError, ReplicaId},
    driver::PeerEvent,
    replica::{
        Message, Transmit,
        fragment::{Reassembler, split},
        wire,
    },
};
use playmark_transport::{Link, LinkEvent, LinkId, Priority, SendError};

use crate::Counters;

/// At most one link per peer. Frames of other links are stale.
#[derive(Debug)]
pub struct Links {
    counters: Arc<Counters>,
    by_peer: BTreeMap<ReplicaId, Link>,
    /// Incomplete messages.
    reassemblers: BTreeMap<ReplicaId, Reassembler>,
}

impl Links {
    /// Creates the links of a driver. They count dropped frames and protocol violations.
    pub fn new(counters: Arc<Counters>) -> Self {
        Self { counters, by_peer: BTreeMap::new(), reassemblers: BTreeMap::new() }
    }

    /// Converts an event of the transport. Returns `None` if it is of an earlier link, or a frame that
    /// completes no message.
    pub fn handle(&mut self, event: LinkEvent) -> Option<PeerEvent> {
        match event {
            LinkEvent::Up { peer, link } => {
                self.reassemblers.remove(&peer.replica);
                self.by_peer.insert(peer.replica, link);
                let region = peer.name.region().clone();
                Some(PeerEvent::Up { peer: peer.replica, origin: peer.origin, region })
            }
            LinkEvent::Frame { from, link, frame } if self.is_current(from, link) => {
                match self.receive(from, frame) {
                    Ok(message) => {
                        let message = message?;
                        // Only statuses tell the peer's time.
                        let rtt = if let Message::Status(_) = message { self.rtt(from) } else { None };
                        Some(PeerEvent::Message { from, message, rtt })
                    }
                    Err(error) => {
                        self.disconnect(from, &error.to_string());
                        Some(PeerEvent::Down(from))
                    }
                }
            }
            LinkEvent::Down { peer, link, .. } if self.is_current(peer, link) => {
                self.reassemblers.remove(&peer);
                self.by_peer.remove(&peer);
                Some(PeerEvent::Down(peer))
            }
            // The driver closed this link before the transport did.
            LinkEvent::Frame { .. } | LinkEvent::Down { .. } => None,
        }
    }

    /// The current link to a peer.
    pub fn get(&self, peer: ReplicaId) -> Option<&Link> {
        self.by_peer.get(&peer)
    }

    /// Whether no peer has a link.
    pub fn is_empty(&self) -> bool {
        self.by_peer.is_empty()
    }

    /// Adds a frame. Returns its message if it is complete. Skips messages that only later releases know.
    fn receive(&mut self, from: ReplicaId, frame: Bytes) -> Result<Option<Message>, DecodeError> {
        let Some(message) = self.reassemblers.entry(from).or_default().push(frame) else { return Ok(None) };
        match wire::decode(&message) {
            Err(DecodeError::UnknownVariant(_)) => Ok(None),
            decoded => decoded.map(Some),
        }
    }

    /// Whether this is the current link to the peer.
    fn is_current(&self, peer: ReplicaId, id: LinkId) -> bool {
        self.by_peer.get(&peer).is_some_and(|link| link.id() == id)
    }

    fn rtt(&self, peer: ReplicaId) -> Option<Duration> {
        self.by_peer.get(&peer).map(Link::rtt)
    }

    /// Closes a link whose peer violated the replication protocol.
    ///
    /// The peer dials again. If the cause was in its memory, a restart removes it.
    pub fn disconnect(&mut self, peer: ReplicaId, error: &str) {
        self.reassemblers.remove(&peer);
        if let Some(link) = self.by_peer.remove(&peer) {
            tracing::error!(%peer, error, "peer violated the protocol: link closed");
            self.counters.protocol_violations.add(1);
            link.close(error);
        }
    }

    /// Queues a message for its peer. Drops it if the queue is full: vectors and statuses repair
    /// that.
    pub fn send(&self, transmit: &Transmit) {
        let Some(link) = self.by_peer.get(&transmit.to) else { return };
        match send(link, &transmit.message) {
            Ok(()) | Err(SendError::Closed) => {}
            Err(error @ (SendError::Full | SendError::TooLarge { .. })) => {
                tracing::debug!(peer = %transmit.to, %error, "frame dropped");
                self.counters.frames_dropped.add(1);
            }
        }
    }
}

/// Queues a message on a link.
pub(super) fn send(link: &Link, message: &Message) -> Result<(), SendError> {
    let encoded = wire::encode(message);
    let bytes = encoded.len();
    let Some(frames) = split(encoded) else {
        tracing::error!(bytes, "message too long to send: too many origins");
        return Err(SendError::TooLarge { bytes });
    };
    // All fragments use one stream, and so arrive in order. Most long messages are statuses, which need this one.
    let priority = if frames.len() > 1 { Priority::Control } else { priority(message) };
    frames.into_iter().try_for_each(|frame| link.send(frame, priority))
}

fn priority(message: &Message) -> Priority {
    match message {
        Message::Status(_) | Message::Subscribe(_) | Message::Ack(_) | Message::ChunkRequest(_) => {
            Priority::Control
        }
        Message::Part(_) => Priority::Delta,
        Message::Comparison(_) | Message::Chunk(_) => Priority::Bulk,
    }
}

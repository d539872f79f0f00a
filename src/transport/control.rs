//! The first stream of each direction: the hello, then control messages.

use std::iter::once;

use playmark_core::{
    crdt::{DecodeError, decode, encode_named},
    membership::{MEMBERS_MAX, MemberUpdate},
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{
    CloseReason, FRAME_BYTES_MAX, LINKS_MAX, PeerHello, ProtocolViolation,
    connection::{Connection, FrameDecoder, FrameReader, FrameWriter},
    hello::{HELLO_BYTES_MAX, HELLO_VERSION},
    shared::Shared,
};

/// Maximum size of an encoded member: an id, a start, a name, a region and an address.
const MEMBER_BYTES_MAX: usize = 420;

/// Maximum size of an encoded replica id.
const ID_BYTES_MAX: usize = 18;

const _: () =
    assert!(MEMBERS_MAX * MEMBER_BYTES_MAX + LINKS_MAX * ID_BYTES_MAX + HELLO_BYTES_MAX < FRAME_BYTES_MAX);

/// A message between transports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum ControlMessage {
    /// Accepts the hello. Only the side with the higher replica id sends it.
    #[serde(rename = "1")]
    Accept,
    /// Selects this connection for the link. Only the side with the lower replica id sends it.
    #[serde(rename = "2")]
    Select,
    /// Requests a [`ControlMessage::Pong`].
    #[serde(rename = "3")]
    Ping,
    /// Answers a [`ControlMessage::Ping`].
    #[serde(rename = "4")]
    Pong,
    /// Sent before a ping if it has changed.
    #[serde(rename = "5")]
    Members(MemberUpdate),
    /// What the node says about its health, opaque to this layer. Sent before a ping if it has changed.
    #[serde(rename = "6")]
    Health(String),
}

/// The sending and receiving halves of the stream that carries control messages.
pub(super) struct ControlStream {
    writer: FrameWriter,
    reader: FrameReader,
}

impl ControlStream {
    /// Opens this side's stream with its hello, and reads the peer's.
    pub(super) async fn open(
        connection: &Connection,
        ours: &PeerHello,
    ) -> Result<(Self, PeerHello), CloseReason> {
        let send = connection.quic.open_uni().await.map_err(|error| CloseReason::lost(&error))?;
        // Control messages are few, small and urgent, so they go first.
        let _ = send.set_priority(i32::MAX);
        let mut writer = FrameWriter::new(send, None);
        writer.write(once(ours.encode().into())).await?;
        let receive = connection.quic.accept_uni().await.map_err(|error| CloseReason::lost(&error))?;
        let mut reader = FrameReader::new(receive, FrameDecoder::uncompressed(HELLO_BYTES_MAX));
        let theirs = PeerHello::decode(&reader.next().await?)?;
        reader.set_limit(FRAME_BYTES_MAX);
        Ok((Self { writer, reader }, theirs))
    }

    pub(super) async fn send(&mut self, message: &ControlMessage) -> Result<(), CloseReason> {
        self.writer.write(once(encode_named(HELLO_VERSION, message).into())).await
    }

    /// Receives the next message. Skips those that only later releases know.
    async fn recv(&mut self) -> Result<ControlMessage, CloseReason> {
        loop {
            match decode(HELLO_VERSION, &self.reader.next().await?) {
                Ok(message) => return Ok(message),
                Err(DecodeError::UnknownVariant(_)) => {}
                Err(error) => return Err(ProtocolViolation::BadControlMessage(error.to_string()).into()),
            }
        }
    }

    /// Waits for a message, and skips others.
    pub(super) async fn wait_for(&mut self, expected: &ControlMessage) -> Result<(), CloseReason> {
        while self.recv().await? != *expected {}
        Ok(())
    }

    /// Sends pings, answers those of the peer, and returns after the idle timeout without a pong. Both
    /// sides also exchange the members that they know, and their health.
    ///
    /// QUIC's own idle timer detects a one-way partition only on the side that receives nothing. A
    /// pong proves both directions, so both sides give up at about the same time. Pings have their
    /// own stream, so a peer that is too busy to read frames still answers.
    pub(super) async fn keep_alive(mut self, shared: &Shared, peer: &PeerHello) -> CloseReason {
        let Shared { options, peers, .. } = shared;
        let idle_timeout = options.idle_timeout;
        let mut last_pong = Instant::now();
        let mut next = last_pong;
        let mut sent = MemberUpdate::default();
        let mut sent_health = None;
        loop {
            let deadline = last_pong + idle_timeout;
            let messages = tokio::select! {
                received = self.recv() => match received {
                    Ok(ControlMessage::Ping) => vec![ControlMessage::Pong],
                    Ok(ControlMessage::Pong) => {
                        last_pong = Instant::now();
                        continue;
                    }
                    Ok(ControlMessage::Members(update)) => {
                        peers.receive_members(peer, update);
                        continue;
                    }
                    Ok(ControlMessage::Health(health)) => {
                        peers.receive_health(peer, &health);
                        continue;
                    }
                    Ok(ControlMessage::Accept | ControlMessage::Select) => continue,
                    Err(reason) => return reason,
                },
                () = sleep_until(next.min(deadline)) => {
                    if Instant::now() >= deadline {
                        return CloseReason::TimedOut(idle_timeout);
                    }
                    next += options.keep_alive;
                    let mut messages = Vec::new();
                    let update = peers.member_update();
                    if update != sent {
                        sent = update.clone();
                        messages.push(ControlMessage::Members(update));
                    }
                    let health = shared.health.latest();
                    if health != sent_health {
                        messages.extend(health.as_deref().map(|health| ControlMessage::Health(health.to_owned())));
                        sent_health = health;
                    }
                    messages.push(ControlMessage::Ping);
                    messages
                }
            };
            for message in &messages {
                match timeout_at(deadline, self.send(message)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(reason)) => return reason,
                    Err(_) => return CloseReason::TimedOut(idle_timeout),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_of_control_messages_never_changes() {
        for (message, bytes) in [
            (ControlMessage::Accept, &b"\x01\xa11"[..]),
            (ControlMessage::Select, b"\x01\xa12"),
            (ControlMessage::Ping, b"\x01\xa13"),
            (ControlMessage::Pong, b"\x01\xa14"),
            (ControlMessage::Members(MemberUpdate::default()), b"\x01\x81\xa15\x82\xa11\x80\xa12\x90"),
            (ControlMessage::Health("{}".to_owned()), b"\x01\x81\xa16\xa2{}"),
        ] {
            assert_eq!(encode_named(HELLO_VERSION, &message), bytes);
            assert_eq!(decode(HELLO_VERSION, bytes), Ok(message));
        }
    }
}

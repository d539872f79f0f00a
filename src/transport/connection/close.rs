//! Reasons why connections end, and their close codes.

use std::time::Duration;

use quinn::{ConnectError, ConnectionError};

use super::FRAME_BYTES_MAX;
use crate::NodeName;

/// Maximum length of a reason in bytes, sent or received: two terminal lines.
pub const REASON_BYTES_MAX: usize = 200;

/// The reason why a connection ended, as shown in status and log.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CloseReason {
    /// This node shuts down.
    #[error("shut down by this node: {0}")]
    Shutdown(String),
    /// The owner of the link closed it.
    #[error("closed by this node: {0}")]
    ClosedLocally(String),
    /// Timeout: the peer has died, or the path is partitioned in at least one direction.
    #[error("no response before the timeout")]
    TimedOut(Duration),
    /// The peer had lost this connection and opened another one.
    #[error("the peer reconnected")]
    Replaced,
    /// This node has adopted another cluster ID, so its peers must compare theirs again.
    #[error("the node adopted another cluster ID and is reconnecting")]
    ClusterIdChanged,
    /// This node rejected the peer.
    #[error("rejected: {0}")]
    Rejected(#[from] LinkRejection),
    /// The peer violated the protocol.
    #[error("the peer violated the protocol: {0}")]
    ProtocolViolation(#[from] ProtocolViolation),
    /// The peer shut down.
    #[error("shut down by the peer: {0}")]
    PeerShutdown(String),
    /// The peer closed the connection with one of the codes of [`CloseReason::code`].
    #[error("closed by the peer (code {code}): {reason}")]
    PeerClosed {
        /// The close code.
        code: u32,
        /// The peer's text for the reason.
        reason: String,
    },
    /// One side did not accept the other's certificate or name.
    #[error("{0}")]
    HandshakeFailed(String),
    /// QUIC gave up, or the system cannot reach the peer.
    #[error("{0}")]
    ConnectionLost(String),
}

/// The reason why a hello was rejected: the two nodes' configurations do not match.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkRejection {
    /// Another connection with this peer is the link.
    #[error("another connection to this peer is in use")]
    Duplicate,
    /// The peer belongs to another cluster.
    #[error("cluster \"{theirs}\" does not match \"{ours}\"")]
    Cluster {
        /// The configured cluster of this node.
        ours: String,
        /// The cluster in the hello.
        theirs: String,
    },
    /// The peer's data belongs to another cluster with the same name.
    #[error("the cluster IDs differ")]
    ClusterId,
    /// The name in the hello is not the dialled one, or not in the certificate.
    #[error("the peer's name {claimed} does not match {expected}")]
    Name {
        /// The name in the hello.
        claimed: NodeName,
        /// The expected name: the dialled one, or a name in the certificate.
        expected: String,
    },
    /// The node dialled itself, as it does if a `join` name resolves to all nodes.
    #[error("the node connected to itself")]
    SelfConnection,
    /// Two nodes use one replica id, because a data directory was copied.
    #[error("both nodes have the same replica id: one is using a copied data directory")]
    SameReplica,
    /// Another replica has the name, or the replica has a link under another name.
    #[error(
        "{0} is in use: two nodes have the same name. Rename one but keep its data, which may include unreplicated writes"
    )]
    NameInUse(NodeName),
    /// A later process of the replica has a link.
    #[error(
        "this replica was started again: two nodes are running on copies of one data directory, so stop one"
    )]
    Superseded,
    /// This node has the maximum number of links.
    #[error("this node is at its limit of {0} links")]
    TooManyLinks(usize),
    /// The handshake timed out.
    #[error("no hello within {0:?}")]
    HelloTimeout(Duration),
}

/// A protocol violation by a peer. Its build has a bug, and its link is closed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProtocolViolation {
    /// A frame exceeds the maximum length.
    #[error("a frame is {bytes} bytes; the limit is {max}", max = FRAME_BYTES_MAX)]
    FrameTooLarge {
        /// The length prefix of the frame.
        bytes: u32,
    },
    /// A hello is too long or cannot be decoded.
    #[error("invalid hello: {0}")]
    BadHello(String),
    /// A control message cannot be decoded.
    #[error("invalid control message: {0}")]
    BadControlMessage(String),
    /// A compressed stream cannot be decompressed.
    #[error("invalid compressed stream: {0}")]
    BadCompression(String),
    /// The peer ended or reset a stream before the link ended.
    #[error("a stream ended while the link was open")]
    StreamEnded,
}

impl CloseReason {
    /// The QUIC application close code (RFC 9000, 19.19) that tells the other side the reason.
    ///
    /// Codes are never reused. Zero means that this side did not decide the end.
    pub fn code(&self) -> u32 {
        match self {
            Self::PeerShutdown(_)
            | Self::PeerClosed { .. }
            | Self::HandshakeFailed(_)
            | Self::ConnectionLost(_) => 0,
            Self::Shutdown(_) => Self::CODE_SHUTDOWN,
            Self::ClosedLocally(_) => 2,
            Self::TimedOut(_) => 3,
            Self::Replaced => 4,
            Self::ClusterIdChanged => Self::CODE_CLUSTER_ID_CHANGED,
            Self::Rejected(LinkRejection::Duplicate) => Self::CODE_DUPLICATE,
            Self::Rejected(LinkRejection::Cluster { .. } | LinkRejection::ClusterId) => Self::CODE_CLUSTER,
            Self::Rejected(LinkRejection::Name { .. }) => 19,
            Self::Rejected(LinkRejection::SameReplica) => 20,
            Self::Rejected(LinkRejection::NameInUse(_)) => 21,
            Self::Rejected(LinkRejection::TooManyLinks(_)) => 22,
            Self::Rejected(LinkRejection::HelloTimeout(_)) => 23,
            Self::Rejected(LinkRejection::Superseded) => Self::CODE_SUPERSEDED,
            Self::Rejected(LinkRejection::SelfConnection) => Self::CODE_SELF_CONNECTION,
            Self::ProtocolViolation(ProtocolViolation::FrameTooLarge { .. }) => 32,
            Self::ProtocolViolation(ProtocolViolation::BadHello(_)) => 33,
            Self::ProtocolViolation(ProtocolViolation::BadControlMessage(_)) => 34,
            Self::ProtocolViolation(ProtocolViolation::StreamEnded) => 35,
            Self::ProtocolViolation(ProtocolViolation::BadCompression(_)) => 36,
        }
    }

    const CODE_SHUTDOWN: u32 = 1;
    const CODE_CLUSTER_ID_CHANGED: u32 = 5;
    const CODE_DUPLICATE: u32 = 16;
    const CODE_CLUSTER: u32 = 17;
    const CODE_SUPERSEDED: u32 = 24;
    const CODE_SELF_CONNECTION: u32 = 25;

    /// Whether the end is normal, so that operators need not see it.
    pub(crate) fn is_expected(&self) -> bool {
        matches!(
            self.sent_code(),
            Self::CODE_SHUTDOWN
                | Self::CODE_CLUSTER_ID_CHANGED
                | Self::CODE_DUPLICATE
                | Self::CODE_SELF_CONNECTION
        )
    }

    /// Whether the peer may not be at this address. This is harmless if another link with it is up.
    pub(crate) fn is_unreachable(&self) -> bool {
        matches!(self, Self::TimedOut(_) | Self::HandshakeFailed(_) | Self::ConnectionLost(_))
    }

    /// Whether a node answered, but one side refused the other.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::HandshakeFailed(_))
            || (Self::CODE_CLUSTER..=Self::CODE_SUPERSEDED).contains(&self.sent_code())
    }

    /// Whether this node is at both ends.
    pub(crate) fn is_self_connection(&self) -> bool {
        self.sent_code() == Self::CODE_SELF_CONNECTION
    }

    /// The close code that ended the connection, whichever side sent it.
    fn sent_code(&self) -> u32 {
        if let Self::PeerClosed { code, .. } = self { *code } else { self.code() }
    }

    /// The text that is sent with the code.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::Shutdown(reason) | Self::ClosedLocally(reason) => reason.clone(),
            Self::Rejected(reason) => reason.to_string(),
            Self::ProtocolViolation(violation) => violation.to_string(),
            Self::TimedOut(_)
            | Self::Replaced
            | Self::ClusterIdChanged
            | Self::PeerShutdown(_)
            | Self::PeerClosed { .. }
            | Self::HandshakeFailed(_)
            | Self::ConnectionLost(_) => self.to_string(),
        }
    }

    /// An error of QUIC or the system, without a more specific reason.
    pub(crate) fn lost(error: &impl ToString) -> Self {
        Self::ConnectionLost(error.to_string())
    }

    /// Converts the error of a dial that could not start.
    pub(crate) fn from_connect(error: &ConnectError) -> Self {
        if *error == ConnectError::EndpointStopping {
            Self::Shutdown("the endpoint is closed".to_owned())
        } else {
            Self::lost(error)
        }
    }

    /// Converts the error of a connection that this side did not close.
    pub(crate) fn from_quic(error: &ConnectionError, idle_timeout: Duration) -> Self {
        match error {
            ConnectionError::ApplicationClosed(close) => {
                let reason = printable(&close.reason);
                match u32::try_from(close.error_code.into_inner()) {
                    Ok(Self::CODE_SHUTDOWN) => Self::PeerShutdown(reason),
                    code => Self::PeerClosed { code: code.unwrap_or(u32::MAX), reason },
                }
            }
            ConnectionError::ConnectionClosed(close) => match tls_alert(u64::from(close.error_code)) {
                Some(alert) => Self::HandshakeFailed(format!("the peer rejected the handshake: {alert}")),
                None => Self::ConnectionLost(printable(format!("aborted by the peer: {close}").as_bytes())),
            },
            ConnectionError::TransportError(error) if tls_alert(u64::from(error.code)).is_some() => {
                Self::HandshakeFailed(printable(
                    format!("rejected the handshake: {}", error.reason).as_bytes(),
                ))
            }
            ConnectionError::TimedOut => Self::TimedOut(idle_timeout),
            ConnectionError::TransportError(_)
            | ConnectionError::VersionMismatch
            | ConnectionError::Reset
            | ConnectionError::LocallyClosed
            | ConnectionError::CidsExhausted => Self::lost(error),
        }
    }
}

/// Describes the TLS alerts (RFC 8446, 6) that certificates and names cause.
fn tls_alert(code: u64) -> Option<String> {
    // QUIC carries alert N as the error 0x100 + N (RFC 9001, 4.8).
    let alert = code.checked_sub(0x100).filter(|&alert| alert <= 0xff)?;
    let description = match alert {
        42 => "bad certificate, possibly issued for another name",
        45 => "the certificate has expired or is not yet valid",
        46 => "the certificate is not acceptable",
        48 => "the certificate is signed by an unknown authority",
        51 => "the certificate's signature is invalid",
        116 => "a certificate is required",
        120 => "no common protocol: run the same version of Playmark on all nodes",
        _ => "TLS failed",
    };
    Some(format!("{description} (alert {alert})"))
}

/// Makes a peer's text safe to show: one line of at most [`REASON_BYTES_MAX`] bytes.
fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(REASON_BYTES_MAX)]);
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_a_peer_is_truncated_and_has_no_control_characters() {
        assert_eq!(printable(b"a\nb\x1b[31m\xff"), "a b [31m\u{fffd}");
        assert_eq!(printable(&[b'x'; 1_000]).len(), REASON_BYTES_MAX);
    }

    #[test]
    fn only_tls_alerts_have_a_description() {
        assert!(tls_alert(0x130).unwrap().contains("unknown authority"));
        assert!(tls_alert(0x100 + 40).unwrap().contains("alert 40"));
        assert_eq!(tls_alert(0xff), None);
        assert_eq!(tls_alert(0x200), None);
    }
}

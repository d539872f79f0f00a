//! Why a read or a write fails.

use playmark_core::{crdt::VALUE_BYTES_MAX, store::StoreError};

use crate::INBOX_WRITES_MAX;

/// A read failed. The request was valid, and another node may be able to answer it.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store is closed while the replica restarts.
    #[error("this node's store failed and is being reopened; use another node or retry later")]
    Restarting,
    /// The request was routed to the wrong cell.
    #[error("the profile belongs to another cell; use another node or retry later")]
    ForeignProfile,
    /// The queue of reads that wait for the disk is full.
    #[error("too many reads are waiting for this node's disk; use another node or retry later")]
    Overloaded,
    /// A read of the disk took too long.
    #[error("reading this node's disk took too long; use another node or retry later")]
    TimedOut,
}

/// The reason why a write was not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WriteError {
    /// The queue is full, and nothing was written. Retry after a pause.
    #[error("the write queue is full ({INBOX_WRITES_MAX} writes)")]
    Full,
    /// The node is shutting down, and nothing was written. Use another node.
    #[error("this node is starting or shutting down; use another node")]
    ShuttingDown,
    /// The replica is restarting, and nothing was written. Use another node, or retry soon.
    #[error("{}", ReadError::Restarting)]
    Restarting,
    /// The store failed or was too slow, so the outcome is unknown. Send the same write again, to
    /// any node.
    #[error("the write may or may not have been stored; retry it on any node")]
    OutcomeUnknown,
    /// The request was routed to the wrong cell, and nothing was written.
    #[error("{}", ReadError::ForeignProfile)]
    ForeignProfile,
    /// The value is too long.
    #[error("the value is {bytes} bytes; the limit is {VALUE_BYTES_MAX}")]
    ValueTooLong {
        /// Length in bytes.
        bytes: usize,
    },
}

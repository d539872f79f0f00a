//! The properties of a route other than its handler, as declared in `routes.rs`.

use crate::auth::Access;

/// How a node treats the requests of a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Policy {
    pub(crate) purpose: Purpose,
    pub(crate) access: Access,
    pub(crate) to_cell: ToCell,
}

impl Policy {
    /// The policy for a request without a handler. Any node can return the error to a caller with
    /// this access.
    pub(crate) const fn without_handler(access: Access) -> Self {
        Self { purpose: Purpose::Operate, access, to_cell: ToCell::Never }
    }
}

/// The kind of request, which determines the node states in which it is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// Reads viewers' data.
    Read,
    /// Writes viewers' data.
    Write,
    /// Independent of viewers' data, so the node always answers.
    Operate,
}

/// How a request is routed to its cell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ToCell {
    /// The request is never forwarded, because only this node can answer it.
    Never,
    /// By the profile in its path.
    ByPath,
    /// Like `ByPath`. But a node on a copy of a cell's backup, which has no `cells_file`, answers it too.
    ByPathOrCopy,
    /// By the field `profile` of its body.
    ByBody,
    /// By the profile of each heartbeat.
    ByHeartbeat,
    /// By the profile of each row.
    ByRow,
    /// By `?cell=`.
    ByQuery,
    /// By the cell in its path.
    ByName,
    /// By asking all cells for the write that its dot names.
    ByDot,
}

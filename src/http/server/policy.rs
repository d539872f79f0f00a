//! What a route is, apart from its handler. `routes.rs` states that for each.

use crate::auth::Access;

/// How a node treats the requests of a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Policy {
    pub(crate) purpose: Purpose,
    pub(crate) access: Access,
    pub(crate) to_cell: ToCell,
}

impl Policy {
    /// For a request that has no handler. Any node can say so, to those who have this access.
    pub(crate) const fn without_handler(access: Access) -> Self {
        Self { purpose: Purpose::Operate, access, to_cell: ToCell::Never }
    }
}

/// The kind of a request. It decides which states of the node reject it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// Reads viewers' data.
    Read,
    /// Writes viewers' data.
    Write,
    /// Independent of viewers' data, so the node always answers.
    Operate,
}

/// How a request finds its cell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ToCell {
    /// Only this node can answer it.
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

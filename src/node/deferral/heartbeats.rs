//! The deferred heartbeats, as the other parts of a node see them.

use std::sync::Arc;

use playmark_core::deferral::Window;

use super::Deferrals;
use crate::Handle;

/// The part of a node that holds heartbeats back, and commits them later.
#[derive(Clone, Copy, Debug)]
pub struct DeferredHeartbeats<'a> {
    pub(super) node: &'a Handle,
    pub(super) deferrals: &'a Arc<Deferrals>,
}

impl<'a> DeferredHeartbeats<'a> {
    pub(crate) const fn new(node: &'a Handle, deferrals: &'a Arc<Deferrals>) -> Self {
        Self { node, deferrals }
    }

    /// The window for heartbeats that arrive now.
    pub(crate) fn window(self) -> Window {
        self.deferrals.window()
    }

    /// Whether all heartbeats are committed, and no further one can be deferred.
    pub(crate) fn is_drained(self) -> bool {
        self.deferrals.table.is_drained()
    }
}

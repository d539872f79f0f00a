//! What a node tells its peers about its health. The text is opaque to this layer.
//!
//! Health travels over the links, because polling the peers' `admin.listen` would need their
//! addresses, an open port and a credential. A node therefore shows no health for a member that it
//! cannot reach, even if a third node can.

use std::sync::Arc;

use parking_lot::Mutex;

/// Maximum size of what a node says about its health. A longer text is dropped.
const HEALTH_BYTES_MAX: usize = 16 * 1_024;

/// The latest health report of this node, or of the peer of one link.
#[derive(Default)]
pub(super) struct HealthReport(Mutex<Option<Arc<str>>>);

impl HealthReport {
    /// `None` before the first report.
    pub(super) fn latest(&self) -> Option<Arc<str>> {
        self.0.lock().clone()
    }

    pub(super) fn replace(&self, text: &str) {
        if text.len() <= HEALTH_BYTES_MAX {
            *self.0.lock() = Some(text.into());
        }
    }
}

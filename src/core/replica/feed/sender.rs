//! The sender of a subscription: cursors into the change index.

use std::collections::BTreeMap;

use super::{entry::ItemBuilder, index_cursor::IndexCursor};
use crate::{
    crdt::{Monotonic, Origin, VersionVector},
    replica::{Ack, Part, Subscribe, core::Core},
    store::StoreError,
};

/// Size before compression at which a part is full: a frame minus its envelope and the largest
/// item.
///
/// The last item may exceed it. The largest one, a title of 293 registers, has about 45 KiB with
/// values of usual length.
pub const PART_BYTES_MAX: usize = 16 * 1024;

/// Maximum number of unacknowledged parts of a subscription.
///
/// A window of full parts is 2 MiB, enough to saturate 80 Mbit/s at 200 ms RTT. An unresponsive
/// subscriber costs no more than this.
pub const WINDOW_PARTS: u64 = 128;

/// Initial window of a subscription, in parts.
///
/// Each acknowledged part adds one, up to [`WINDOW_PARTS`] (slow start, Jacobson 1988). If the path
/// is blocked, each new subscription queues only these few parts, not a full window.
const WINDOW_PARTS_INITIAL: u64 = 2;

/// The state of one peer's subscription at its sender.
#[derive(Debug, Clone)]
pub(super) struct FeedSender {
    subscription: u64,
    sent: u64,
    acked: u64,
    window: u64,
    cursors: BTreeMap<Origin, IndexCursor>,
    item_builder: ItemBuilder,
    /// Where the round-robin search for an origin to read starts, so that a busy one does not
    /// starve the others.
    next: Origin,
    /// When the linger ends, which batches small commits into one part.
    due: Option<Monotonic>,
}

impl FeedSender {
    pub(super) fn open(subscribe: Subscribe, now: Monotonic) -> Self {
        let Subscribe { subscription, after, received } = subscribe;
        let mut cursors = BTreeMap::new();
        for (origin, after) in after {
            let received = received.get(&origin).copied().unwrap_or_default();
            cursors.insert(origin, IndexCursor::new(after, received));
        }
        Self {
            subscription,
            sent: 0,
            acked: 0,
            window: WINDOW_PARTS_INITIAL,
            cursors,
            item_builder: ItemBuilder::default(),
            next: Origin::default(),
            due: Some(now),
        }
    }

    pub(super) fn subscription(&self) -> u64 {
        self.subscription
    }

    pub(super) fn handle_ack(&mut self, ack: &Ack, vector: &VersionVector, now: Monotonic) {
        if ack.subscription == self.subscription {
            // An ack can be old, or claim parts that were never sent.
            let acked = self.acked.max(ack.parts.min(self.sent));
            self.window = WINDOW_PARTS.min(self.window + (acked - self.acked));
            self.acked = acked;
            self.wake(vector, now);
        }
    }

    /// Number of unacknowledged parts.
    pub(super) fn in_flight(&self) -> u64 {
        self.sent - self.acked
    }

    /// The next origin with something to send, if the window allows it.
    fn next_origin(&self, vector: &VersionVector) -> Option<Origin> {
        if self.in_flight() >= self.window {
            return None;
        }
        for (&origin, cursor) in self.cursors.range(self.next..).chain(self.cursors.range(..self.next)) {
            if cursor.is_behind(vector.get(origin)) {
                return Some(origin);
            }
        }
        None
    }

    /// Schedules the next part, unless there is nothing to send or it is scheduled already.
    pub(super) fn wake(&mut self, vector: &VersionVector, at: Monotonic) {
        if self.next_origin(vector).is_some() {
            self.due.get_or_insert(at);
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Monotonic> {
        self.due
    }

    /// Builds the next part from committed state, if it is due. `receiver` is the vector in the peer's status.
    pub(super) fn poll(
        &mut self,
        core: &Core,
        receiver: &VersionVector,
        now: Monotonic,
    ) -> Result<Option<Part>, StoreError> {
        if self.due.is_none_or(|due| due > now) {
            return Ok(None);
        }
        let Some(origin) = self.next_origin(core.vector()) else {
            self.due = None;
            return Ok(None);
        };
        let cursor = self.cursors.get_mut(&origin).expect("the next origin has a cursor");
        let delta = cursor.read(core, &mut self.item_builder, origin, receiver)?;
        if delta.items.is_empty() && delta.up_to.is_none() {
            // The next turn continues.
            return Ok(None);
        }
        // The next origin comes after a whole span, or after a window of parts if the span is long.
        if delta.up_to.is_some() || (self.sent + 1).is_multiple_of(WINDOW_PARTS) {
            self.next = origin.wrapping_successor();
        }
        let part = Part { subscription: self.subscription, number: self.sent, delta };
        self.sent += 1;
        Ok(Some(part))
    }
}

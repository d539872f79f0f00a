//! The receiver of a subscription.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    crdt::{Dot, Now, Origin, Version, VersionVector},
    replica::{
        Ack, Delta, InvalidMessage, Part, Subscribe, bootstrap::Bootstrap, core::Core, stage::Presence,
    },
    store::StoreError,
};

/// The state of one peer's feed at its receiver.
#[derive(Debug, Default, Clone)]
pub(super) struct FeedReceiver {
    subscription: u64,
    origins: BTreeSet<Origin>,
    /// Number of parts merged without a gap.
    parts: u64,
    /// Number of parts acknowledged.
    acked_parts: u64,
    /// A new subscription must be sent.
    is_subscribe_due: bool,
    /// Last merged version in each unfinished span of this sender. A new subscription continues
    /// there. Otherwise a slow link would never complete a long span.
    received_up_to: BTreeMap<Origin, Version>,
    /// An ack is due even if no part has arrived.
    is_ack_due: bool,
    /// The synced versions that earlier acks have reported.
    acked_synced: VersionVector,
}

impl FeedReceiver {
    /// Sets the origins to receive. Subscribes again only if they change.
    pub(super) fn set_origins(&mut self, origins: BTreeSet<Origin>) {
        if origins != self.origins {
            self.origins = origins;
            self.is_subscribe_due = true;
        }
    }

    /// Forces a new subscription.
    pub(super) fn resubscribe(&mut self) {
        self.is_subscribe_due = true;
    }

    /// Restarts the span of an origin, because the index entries received so far were removed.
    pub(super) fn restart_origin(&mut self, origin: Origin) {
        self.is_subscribe_due |= self.origins.contains(&origin);
        self.received_up_to.remove(&origin);
    }

    /// Builds the subscription if one is due, from the committed vector and the bootstrapped
    /// versions.
    pub(super) fn subscribe(&mut self, core: &Core, bootstrap: &Bootstrap, next: u64) -> Option<Subscribe> {
        if !std::mem::take(&mut self.is_subscribe_due) {
            return None;
        }
        self.subscription = next;
        self.parts = 0;
        self.acked_parts = 0;
        let mut after = BTreeMap::new();
        let mut received = BTreeMap::new();
        for &origin in &self.origins {
            let version = core.vector().get(origin);
            after.insert(origin, version);
            let in_parts = self.received_up_to.get(&origin).copied().unwrap_or_default();
            let received_up_to = in_parts.max(bootstrap.completed_up_to(origin));
            if received_up_to > version {
                received.insert(origin, received_up_to);
            }
        }
        Some(Subscribe { subscription: next, after, received })
    }

    /// Returns whether a part is the next one. If an earlier one is missing, it subscribes again.
    ///
    /// `local_version` is how far this replica has its origin, by its vector or by a bootstrap.
    pub(super) fn accept(&mut self, part: &Part, local_version: Version) -> Result<bool, InvalidMessage> {
        let is_current = part.subscription == self.subscription && !self.is_subscribe_due;
        // A part of an earlier subscription, or a duplicate.
        if !is_current || part.number < self.parts {
            return Ok(false);
        }
        // A span that starts above the local version would leave a hole when it ends.
        let is_next = part.number == self.parts && part.delta.after <= local_version;
        if !is_next {
            self.is_subscribe_due = true;
            return Ok(false);
        }
        part.delta.verify()?;
        self.parts = part.number + 1;
        self.record_received(&part.delta);
        Ok(true)
    }

    /// Records how far into its span a delta reaches.
    pub(super) fn record_received(&mut self, delta: &Delta) {
        if delta.up_to.is_some() {
            self.received_up_to.remove(&delta.origin);
        } else if let Some(last) = delta.items.last() {
            self.received_up_to.insert(delta.origin, last.version);
        }
    }

    /// Schedules an ack because the synced vector has grown, if `is_same_region` or the peer feeds
    /// this replica.
    pub(super) fn schedule_ack(&mut self, is_same_region: bool) {
        self.is_ack_due |= is_same_region || !self.origins.is_empty();
    }

    /// Builds the ack if one is due.
    pub(super) fn acknowledge(&mut self, synced: &VersionVector, peer: Origin) -> Option<Ack> {
        if self.is_subscribe_due || (self.parts == self.acked_parts && !self.is_ack_due) {
            return None;
        }
        self.acked_parts = self.parts;
        self.is_ack_due = false;
        let mut reported = VersionVector::default();
        for (&origin, &version) in synced {
            // Most origins of an old cluster have ended. If an ack is lost, a status repeats its entries.
            let has_advanced = self.origins.contains(&origin) && version > self.acked_synced.get(origin);
            if origin == peer || has_advanced {
                reported.advance(origin, version);
            }
        }
        self.acked_synced.merge(&reported);
        Some(Ack { subscription: self.subscription, parts: self.parts, synced: reported })
    }
}

/// Merges the sender's registers, and logs the index entry of every item.
///
/// A span can take several deltas, and the vector advances only with the last. Two versions of the delta's origin
/// therefore decide what is logged. Up to `covered`, the index was complete before this delta. Up to `span_end`, it
/// will be complete after it. No other register is sure to get an entry from this span, so `merge_item` logs one
/// under the register's own dot.
pub(in crate::replica) fn merge_delta(
    core: &mut Core,
    bootstrap: &mut Bootstrap,
    delta: &Delta,
    now: Now,
) -> Result<(), StoreError> {
    // After a bootstrap, a span that ends below a donor's version may lack keys. The vector then waits for the next.
    let span_end = delta.up_to.filter(|&up_to| bootstrap.handle_span_end(delta.origin, up_to));
    let covered = core.version(delta.origin);
    for item in &delta.items {
        let is_logged =
            |dot: Dot| dot.origin == delta.origin && span_end.is_some_and(|end| dot.version <= end);
        let stored = core.merge_item(item, Presence::MaybeStored, is_logged)?;
        // Log the entry even if nothing changed, so that this replica can send it to its own
        // peers. Skip covered entries: they were logged before, and may have been replaced or
        // purged since.
        if item.version > covered {
            core.stage.log(Dot { origin: delta.origin, version: item.version }, item.entry(), &stored);
            if span_end.is_none() {
                // If the span never ends, the entry must be removed: it may name an erased title.
                core.add_uncovered_origin(delta.origin);
            }
        }
    }
    if let Some(up_to) = span_end {
        core.advance(delta.origin, up_to, now);
    }
    Ok(())
}

//! Fills in the heartbeat fields that simple clients omit.
//!
//! The defaults depend on the other heartbeats in the same request.

use std::collections::BTreeMap;

use crate::playback::Heartbeat;

/// Fills in missing fields of a request's heartbeats.
///
/// * `sent_elapsed_ms` defaults to the greatest clock reading under the same token, as if the last
///   sample was just taken.
/// * `seq` defaults to the index in the request, so heartbeats that arrive together keep their
///   order, even for different titles.
pub fn fill_defaults<'a>(heartbeats: impl IntoIterator<Item = &'a mut Heartbeat>) {
    let mut heartbeats: Vec<_> = heartbeats.into_iter().collect();
    for (index, heartbeat) in (0..).zip(&mut heartbeats) {
        heartbeat.seq.get_or_insert(index);
    }
    // Fast path: the SDK sends `sent_elapsed_ms`, and comparing tokens is slow.
    if heartbeats.iter().all(|heartbeat| heartbeat.sent_elapsed_ms.is_some()) {
        return;
    }
    let mut latest = BTreeMap::new();
    for heartbeat in &heartbeats {
        let latest_ms = latest.entry(heartbeat.token.clone()).or_default();
        *latest_ms = heartbeat.elapsed_ms.max(heartbeat.sent_elapsed_ms).max(*latest_ms);
    }
    for heartbeat in heartbeats {
        heartbeat.sent_elapsed_ms = heartbeat.sent_elapsed_ms.or(latest[&heartbeat.token]);
    }
}

//! Finds the regions whose writes the node may lack, because it does not hear them.
//!
//! Reads name these regions, and players then ask there too. That costs each of them a request around the world, so
//! a region is named only if it is likely to have positions that no other one has:
//!
//! - No member of it has a link to this node or to one of its peers. A single member that is down does not count,
//!   because the others of its region have its writes.
//! - That has lasted longer than a restart.
//! - It has not lasted so long that the region is probably dead.
//!
//! The region stays named until the node has received what it missed.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use playmark_core::{
    crdt::{Monotonic, Now, Region, VersionVector, WallTime},
    playback::to_ms,
    replica::STATUS_INTERVAL,
};
use playmark_transport::{Contact, IDLE_TIMEOUT, Transport};
use playmark_util::durable;
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::sleep,
};

use super::{RegionOutages, UnreachableRegion};
use crate::Handle;

/// Time without a link after which a region is named. With the [`IDLE_TIMEOUT`], that is 5 s of silence. A node that has
/// crashed is usually back sooner.
const LOST_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces [`LOST_TIMEOUT`] after a clean shutdown. The member has handed over its writes, and
/// accepts none until it has started again.
const SHUT_DOWN_TIMEOUT: Duration = Duration::from_mins(1);

/// Maximum time for which a region is named: a day.
const NAMED_MS_MAX: u64 = 86_400_000;

/// Maximum time for which a region stays named after its return. The only peer with some writes may have gone again.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(5);

/// Time without a link after which the log reports a region as unreachable. A restart takes less.
const WARNING_TIMEOUT: Duration = Duration::from_secs(20);

/// Interval between checks of the links.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The regions without a link, and those that have just returned.
#[derive(Default, Debug)]
struct Outages(BTreeMap<Region, Outage>);

#[derive(Debug)]
struct Outage {
    since: WallTime,
    lost_at: Monotonic,
    is_named: bool,
    is_logged: bool,
    /// When the region got a link again.
    returned_at: Option<Monotonic>,
    /// What the peers had after that, and this node must have too.
    missed: Option<VersionVector>,
}

/// Publishes the unreachable regions until it is dropped.
///
/// The start time of each outage is saved in `file`. Otherwise every restart would report a dead
/// region for another day.
pub(crate) async fn watch_regions(node: Handle, published: Arc<RegionOutages>, file: PathBuf) {
    let mut saved = read_start_times(&file);
    let mut outages = Outages::from_start_times(&saved, node.now().mono);
    let mut saving: Option<JoinHandle<()>> = None;
    loop {
        // A replica that restarts has no links, and serves no reads.
        if let Some(contacts) = node.read_links(Transport::contacts) {
            outages.update(&contacts, node.now());
            // Publish before querying the driver, which is slow if the driver stalls.
            published.publish(outages.start_times(), outages.named(node.now().wall));
        }
        if outages.needs_peer_vectors(node.now().mono)
            && let Some(missed) = merge_peer_vectors(&node).await
        {
            outages.record_missed(&missed, node.now().mono);
        }
        outages.remove_caught_up(|missed| node.vector().covers_all(missed), node.now().mono);

        let start_times = outages.start_times();
        // One at a time, so that an earlier save never replaces a later one.
        if start_times != saved && saving.as_ref().is_none_or(JoinHandle::is_finished) {
            // A disk that hangs must not stop the warnings. If it loses a start time, a region is only named
            // for longer.
            let file = file.clone();
            saved = start_times.clone();
            saving = Some(spawn_blocking(move || save_start_times(&file, &start_times)));
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Returns all that the peers have. `None` if one has not reported yet.
async fn merge_peer_vectors(node: &Handle) -> Option<VersionVector> {
    let merged = node.query(|replica| {
        let mut merged = VersionVector::default();
        for peer in replica.peers().values() {
            peer.wall?;
            merged.merge(&peer.vector);
        }
        Some(merged)
    });
    merged.await.ok()?
}

impl Outages {
    fn from_start_times(start_times: &BTreeMap<Region, WallTime>, now: Monotonic) -> Self {
        let mut outages = Self::default();
        for (region, since) in start_times {
            outages.0.insert(region.clone(), Outage { is_named: true, ..Outage::new(*since, now) });
        }
        outages
    }

    fn update(&mut self, contacts: &BTreeMap<Region, Contact>, now: Now) {
        // The operator has removed the members of the others.
        self.0.retain(|region, _| contacts.contains_key(region));
        for (region, contact) in contacts {
            let timeout = match contact {
                Contact::Linked => {
                    if let Some(outage) = self.0.get_mut(region) {
                        outage.returned_at.get_or_insert(now.mono);
                    }
                    continue;
                }
                Contact::ShutDown => SHUT_DOWN_TIMEOUT,
                Contact::Lost => LOST_TIMEOUT,
            };
            // The peers had been silent for so long when their links ended.
            let since = now.wall.minus_ms(to_ms(IDLE_TIMEOUT));
            let outage = self.0.entry(region.clone()).or_insert_with(|| Outage::new(since, now.mono));
            if outage.returned_at.take().is_some() {
                // The region was reachable in between, so it is not dead.
                outage.since = since;
                outage.missed = None;
            }
            let silence = now.mono.since(outage.lost_at);
            outage.is_named |= silence >= timeout;
            if silence >= WARNING_TIMEOUT && !outage.is_logged {
                outage.is_logged = true;
                let seconds = silence.as_secs();
                tracing::warn!(%region, seconds, "region unreachable: no link to any of its nodes");
            }
        }
    }

    fn needs_peer_vectors(&self, now: Monotonic) -> bool {
        self.0.values().any(|outage| outage.needs_peer_vectors(now))
    }

    fn record_missed(&mut self, missed: &VersionVector, now: Monotonic) {
        for outage in self.0.values_mut().filter(|outage| outage.needs_peer_vectors(now)) {
            outage.missed = Some(missed.clone());
        }
    }

    fn remove_caught_up(&mut self, has: impl Fn(&VersionVector) -> bool, now: Monotonic) {
        self.0.retain(|region, outage| {
            let Some(returned_at) = outage.returned_at else { return true };
            let is_over = !outage.is_named
                || outage.missed.as_ref().is_some_and(&has)
                || now.since(returned_at) >= CATCH_UP_TIMEOUT;
            if is_over && outage.is_logged {
                tracing::info!(%region, "region reachable again");
            }
            !is_over
        });
    }

    /// The regions that reads name.
    fn named(&self, now: WallTime) -> Vec<UnreachableRegion> {
        let mut named = Vec::new();
        for (region, since) in self.start_times() {
            if now.ms_since(since) < NAMED_MS_MAX {
                named.push(UnreachableRegion { region, since });
            }
        }
        named
    }

    /// The start times of the outages of regions that are or were named.
    fn start_times(&self) -> BTreeMap<Region, WallTime> {
        let named = self.0.iter().filter(|(_, outage)| outage.is_named);
        named.map(|(region, outage)| (region.clone(), outage.since)).collect()
    }
}

impl Outage {
    fn new(since: WallTime, lost_at: Monotonic) -> Self {
        Self { since, lost_at, is_named: false, is_logged: false, returned_at: None, missed: None }
    }

    /// Whether it is time to learn what the node has missed. By now, each peer has sent a status.
    fn needs_peer_vectors(&self, now: Monotonic) -> bool {
        self.missed.is_none()
            && self.returned_at.is_some_and(|returned_at| now.since(returned_at) >= STATUS_INTERVAL)
    }
}

/// A file that is missing or damaged has no start times.
fn read_start_times(file: &Path) -> BTreeMap<Region, WallTime> {
    fs::read(file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

fn save_start_times(file: &Path, start_times: &BTreeMap<Region, WallTime>) {
    let saved = if start_times.is_empty() {
        fs::remove_file(file)
    } else {
        serde_json::to_vec(start_times)
            .map_err(io::Error::other)
            .and_then(|bytes| durable::replace(file, &bytes))
    };
    if let Err(error) = saved {
        tracing::debug!(file = %file.display(), %error, "cannot save outage start times");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 1_000_000;

    #[test]
    fn restart_of_the_only_member_of_a_region_is_not_named() {
        for (contact, restart_ms) in [(Contact::Lost, 1_999), (Contact::ShutDown, 59_999)] {
            let mut outages = Outages::default();
            assert!(!is_named(&mut outages, contact, 0));
            assert!(!is_named(&mut outages, contact, restart_ms), "{contact:?}");
            assert!(!is_named(&mut outages, Contact::Linked, restart_ms));
            assert!(!is_named(&mut outages, contact, 100_000), "the next restart has the same time");
            assert!(is_named(&mut outages, contact, 100_000 + restart_ms + 1), "{contact:?}");
        }
    }

    #[test]
    fn dead_region_is_named_for_a_day_also_if_this_node_restarts() {
        let mut outages = Outages::default();
        is_named(&mut outages, Contact::Lost, 0);
        assert!(is_named(&mut outages, Contact::Lost, NAMED_MS_MAX / 2));

        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("start_times");
        save_start_times(&file, &outages.start_times());
        let mut restarted = Outages::from_start_times(&read_start_times(&file), at(NAMED_MS_MAX / 2).mono);
        assert!(is_named(&mut restarted, Contact::Lost, NAMED_MS_MAX / 2), "at once");
        assert_eq!(restarted.named(at(0).wall)[0].since.as_ms(), START_MS - to_ms(IDLE_TIMEOUT));
        assert!(!is_named(&mut restarted, Contact::Lost, NAMED_MS_MAX));

        restarted.update(&BTreeMap::new(), at(NAMED_MS_MAX));
        assert_eq!(restarted.start_times(), BTreeMap::new(), "its members were removed");
    }

    #[test]
    fn region_stays_named_until_the_node_has_what_it_missed() {
        let mut outages = Outages::default();
        is_named(&mut outages, Contact::Lost, 0);
        is_named(&mut outages, Contact::Lost, 2_000);
        assert!(is_named(&mut outages, Contact::Linked, 9_000));
        assert!(!outages.needs_peer_vectors(at(9_999).mono));
        outages.record_missed(&VersionVector::default(), at(10_000).mono);
        assert!(is_named(&mut outages, Contact::Linked, 20_000));
        outages.remove_caught_up(|_| true, at(20_000).mono);
        assert!(!is_named(&mut outages, Contact::Linked, 20_000));
    }

    /// Runs a check at a node that never catches up.
    fn is_named(outages: &mut Outages, contact: Contact, ms: u64) -> bool {
        let now = at(ms);
        outages.update(&BTreeMap::from([("eu".parse().unwrap(), contact)]), now);
        outages.remove_caught_up(|_| false, now.mono);
        !outages.named(now.wall).is_empty()
    }

    fn at(ms: u64) -> Now {
        Now::at_ms(START_MS + ms)
    }
}

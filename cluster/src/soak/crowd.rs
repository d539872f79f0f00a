//! A gateway that loads the nodes with many viewers, and notices if they lose what they acknowledged.
//!
//! The simulated viewers record every request, so they are few. A leak, or a fault that needs full
//! queues, shows only under load. So the crowd reports in batches, each viewer every 10 s.
//!
//! A lost heartbeat of these viewers would not show, because the next one replaces it. So each batch also
//! has a *witness*: a title that is written only once in a phase. After the phase, every region must
//! have every acknowledged witness. The only excuse is that its node lost its disk, and it does not count
//! for every second batch, which asks for `durability=replicated`.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt::Write,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, SystemTime},
};

use anyhow::{Result, ensure};
use futures_util::{StreamExt, stream};
use tokio::{
    sync::oneshot,
    task::{JoinHandle, JoinSet},
    time::{Instant, MissedTickBehavior, interval},
};

use super::positions;
use crate::{
    api::{Api, Durability},
    convergence::Title,
    local::LocalCluster,
    topology::NodeName,
};

/// Time between two heartbeats of a viewer.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);

/// Heartbeats in a request, beside the witness.
const BATCH: u32 = 200;

/// Maximum number of requests without a response. Further batches are left out.
const IN_FLIGHT_MAX: usize = 256;

/// Maximum number of concurrent reads of a check.
const READS_CONCURRENT_MAX: usize = 8;

/// Number of closed accounts that each check reads. Older ones are forgotten.
const CLOSED_MAX: usize = 500;

/// The title of all witnesses.
const CONTENT: &str = "film";

/// The crowd, and what nodes have promised it.
#[derive(Debug)]
pub(super) struct Crowd {
    viewers: u32,
    promises: Arc<Mutex<Promises>>,
    sender: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
    /// Profiles with a position, whose accounts will be closed.
    open_accounts: Vec<String>,
    closed_accounts: VecDeque<String>,
}

/// The acknowledgements of a phase.
#[derive(Default, Debug)]
struct Promises {
    heartbeats: u64,
    witnesses: Vec<Witness>,
    lost_disks: Vec<LostDisk>,
}

/// A disk that was wiped, restored or rolled back.
#[derive(Debug)]
struct LostDisk {
    node: NodeName,
    /// Other nodes have what it had acknowledged until then.
    copied_at: Instant,
    lost_at: Instant,
}

/// A position that was written once, and acknowledged.
#[derive(Clone, Debug)]
struct Witness {
    profile: String,
    position_ms: u64,
    node: NodeName,
    sent_at: Instant,
    answered_at: Instant,
    durability: Durability,
}

/// The result of a phase.
#[derive(Default, Debug)]
pub(super) struct CrowdVerdict {
    /// Number of heartbeats that were acknowledged.
    pub(super) heartbeats: u64,
    /// Number of positions that were compared, in all regions.
    pub(super) compared: u64,
    /// Number of those that were acknowledged as `replicated`.
    pub(super) replicated: u64,
    pub(super) differences: Vec<String>,
}

impl Crowd {
    pub(super) fn new(viewers: u32) -> Self {
        Self {
            viewers,
            promises: Arc::default(),
            sender: None,
            open_accounts: Vec::new(),
            closed_accounts: VecDeque::new(),
        }
    }

    /// Starts the load of a phase.
    pub(super) fn start(&mut self, cluster: &LocalCluster) {
        self.start_load(cluster, INTERVAL, Some(Arc::clone(&self.promises)));
    }

    /// Starts a load without witnesses, so without new titles. Each viewer reports at this interval.
    pub(super) fn play_on(&mut self, cluster: &LocalCluster, interval: Duration) {
        self.start_load(cluster, interval, None);
    }

    fn start_load(
        &mut self,
        cluster: &LocalCluster,
        interval: Duration,
        promises: Option<Arc<Mutex<Promises>>>,
    ) {
        let mut regions = BTreeMap::<_, Vec<_>>::new();
        for (name, _) in cluster.nodes() {
            regions.entry(name.region().clone()).or_default().push((cluster.node_url(&name), name));
        }
        let regions = regions.into_values().collect();
        let load = Load { api: cluster.api().clone(), regions, viewers: self.viewers, interval, promises };
        let (stop, stopped) = oneshot::channel();
        self.sender = Some((stop, tokio::spawn(load.send_batches(stopped))));
    }

    /// Ends the load, and waits for its last responses.
    pub(super) async fn stop(&mut self) -> Result<()> {
        if let Some((stop, sender)) = self.sender.take() {
            drop(stop);
            sender.await?;
        }
        Ok(())
    }

    /// Records that a node has just lost its disk. Other nodes have what it had acknowledged by `copied_at`.
    pub(super) fn record_lost_disk(&self, node: &NodeName, copied_at: Instant) {
        let lost = LostDisk { node: node.clone(), copied_at, lost_at: Instant::now() };
        lock(&self.promises).lost_disks.push(lost);
    }

    /// Gives a new account a position. Snapshots and backups then have it, until it is closed.
    pub(super) async fn open_account(&mut self, api: &Api, node: &str) -> Result<()> {
        let profile = format!("closed-{}", now_ms());
        api.send_batch(node, heartbeat_line(&profile, 600_000), Durability::Replicated).await?;
        self.open_accounts.push(profile);
        Ok(())
    }

    /// Closes the oldest open account. Fails unless another node confirms it, which every check relies on.
    pub(super) async fn close_account(&mut self, api: &Api, node: &str) -> Result<()> {
        ensure!(!self.open_accounts.is_empty(), "no account is open");
        let profile = self.open_accounts.remove(0);
        let durability = api.close_account(node, &profile).await?;
        ensure!(durability == Durability::Replicated, "no peer confirmed that {profile} is closed");
        if self.closed_accounts.len() == CLOSED_MAX {
            self.closed_accounts.pop_front();
        }
        self.closed_accounts.push_back(profile);
        Ok(())
    }

    /// Reads the phase's witnesses, the closed accounts and these old titles at all nodes, which must have converged.
    pub(super) async fn check(&self, cluster: &LocalCluster, old_titles: &[(String, u64)]) -> CrowdVerdict {
        let promises = std::mem::take(&mut *lock(&self.promises));
        let mut verdict = CrowdVerdict { heartbeats: promises.heartbeats, ..CrowdVerdict::default() };
        let mut expected = Vec::new();
        for (node, _) in cluster.nodes() {
            for witness in promises.witnesses.iter().filter(|witness| promises.is_binding(witness)) {
                verdict.replicated += u64::from(witness.durability == Durability::Replicated);
                expected.push((node.clone(), witness.profile.clone(), Some(witness.position_ms)));
            }
            expected.extend(self.closed_accounts.iter().map(|profile| (node.clone(), profile.clone(), None)));
            for (profile, position_ms) in old_titles {
                expected.push((node.clone(), profile.clone(), Some(*position_ms)));
            }
        }
        verdict.compared = expected.len() as u64;
        let reads = stream::iter(expected).map(async |(node, profile, expected)| {
            let title = Title { profile: profile.clone(), content: CONTENT.to_owned() };
            let read = positions::read(cluster.api().clone(), cluster.node_url(&node), title).await;
            let found = read.map(|(_, position_ms)| position_ms);
            let is_right = found.as_ref().is_ok_and(|&found| found == expected);
            (!is_right).then(|| format!("{profile}/{CONTENT}: {node} returned {found:?}, not {expected:?}"))
        });
        let differences: Vec<_> = reads.buffer_unordered(READS_CONCURRENT_MAX).collect().await;
        verdict.differences = differences.into_iter().flatten().collect();
        verdict
    }
}

impl Promises {
    /// Whether no lost disk excuses the loss of a witness.
    fn is_binding(&self, witness: &Witness) -> bool {
        let is_excused = self.lost_disks.iter().any(|LostDisk { node, copied_at, lost_at }| {
            *node == witness.node && witness.answered_at >= *copied_at && witness.sent_at <= *lost_at
        });
        witness.durability == Durability::Replicated || !is_excused
    }
}

/// The requests of the gateway.
struct Load {
    api: Api,
    /// URL and name of the nodes in each region.
    regions: Vec<Vec<(String, NodeName)>>,
    viewers: u32,
    /// Time between two heartbeats of a viewer.
    interval: Duration,
    /// `None` if the batches have no witnesses.
    promises: Option<Arc<Mutex<Promises>>>,
}

impl Load {
    /// Sends batches to the regions in turn, until `stopped` resolves.
    async fn send_batches(self, mut stopped: oneshot::Receiver<()>) {
        let batches = self.viewers.div_ceil(BATCH);
        if batches == 0 {
            return;
        }
        let mut ticks = interval(self.interval / batches);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut requests = JoinSet::new();
        for number in 0_u32.. {
            tokio::select! {
                _ = ticks.tick() => {}
                _ = &mut stopped => break,
            }
            while requests.try_join_next().is_some() {}
            if requests.len() < IN_FLIGHT_MAX {
                let first = number % batches * BATCH;
                // A viewer stays in its region. As behind a load balancer, each heartbeat goes to the next node.
                let nodes = &self.regions[(number % batches) as usize % self.regions.len()];
                let node = nodes[(number / batches) as usize % nodes.len()].clone();
                let batch = Batch { number, viewers: first..self.viewers.min(first + BATCH), node };
                requests.spawn(batch.send(self.api.clone(), self.promises.clone()));
            }
        }
        requests.join_all().await;
    }
}

/// A request of the gateway.
struct Batch {
    /// Its number in the phase. The next phase uses the same witnesses again, so the stores do not grow.
    number: u32,
    viewers: std::ops::Range<u32>,
    /// URL and name.
    node: (String, NodeName),
}

impl Batch {
    async fn send(self, api: Api, promises: Option<Arc<Mutex<Promises>>>) {
        let (url, node) = self.node;
        let profile = format!("witness-{}", self.number);
        // Different in each phase, and always between the start and the end of a film.
        let position_ms = 100_000 + now_ms() / 1_000 % 5_000_000;
        let mut lines =
            if promises.is_some() { heartbeat_line(&profile, position_ms) } else { String::new() };
        for viewer in self.viewers {
            // The factor is prime, so neighbours in a batch are far apart in the store.
            let scattered = u64::from(viewer) * 2_654_435_761 % (1 << 32);
            lines += &heartbeat_line(&format!("crowd-{scattered:08x}"), position_ms + scattered % 999_999);
        }
        let requested =
            if self.number.is_multiple_of(2) { Durability::Replicated } else { Durability::Process };
        let sent_at = Instant::now();
        // Nodes are often down or reject writes. The next heartbeat replaces these.
        let Ok((results, durability)) = api.send_batch(&url, lines, requested).await else { return };
        let Some(promises) = promises else { return };
        let is_stored: Vec<_> =
            results.iter().map(|result| result.result.as_deref() == Some("stored")).collect();
        let mut promises = lock(&promises);
        promises.heartbeats += is_stored.iter().filter(|&&is_stored| is_stored).count() as u64;
        if is_stored.first() == Some(&true) {
            let answered_at = Instant::now();
            promises.witnesses.push(Witness { profile, position_ms, node, sent_at, answered_at, durability });
        }
    }
}

pub(super) fn heartbeat_line(profile: &str, position_ms: u64) -> String {
    let mut line = format!(r#"{{"profile":"{profile}","content":"{CONTENT}","event":"playing","#);
    let _ = writeln!(line, r#""position_ms":{position_ms},"played_ms":60000}}"#);
    line
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn lock(promises: &Mutex<Promises>) -> MutexGuard<'_, Promises> {
    promises.lock().expect("no thread panics while it holds the lock")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_disk_excuses_only_its_last_writes_that_were_not_replicated() {
        let start = Instant::now();
        let [copied_at, sent_at, lost_at, later] =
            [1, 2, 3, 4].map(|seconds| start + Duration::from_secs(seconds));
        let nodes = crate::topology::Topology::load("three-regions").unwrap().nodes();
        let promises = Promises {
            lost_disks: vec![LostDisk { node: nodes[0].clone(), copied_at, lost_at }],
            ..Promises::default()
        };
        for (node, at, durability, is_binding) in [
            (0, sent_at, Durability::Process, false),
            (0, sent_at, Durability::Replicated, true),
            (0, start, Durability::Process, true),
            (0, later, Durability::Process, true),
            (1, sent_at, Durability::Process, true),
        ] {
            let node = nodes[node].clone();
            let witness = Witness {
                profile: String::new(),
                position_ms: 0,
                node,
                sent_at: at,
                answered_at: at,
                durability,
            };
            assert_eq!(promises.is_binding(&witness), is_binding, "{witness:?}");
        }
    }
}

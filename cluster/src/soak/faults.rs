//! Random faults, alone and together, and their repair.
//!
//! The first node is never ended, so that its memory and its disk can show a leak. All other faults hit it, too.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use futures_util::future::join_all;
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep, timeout};

use super::crowd::Crowd;
use crate::{
    convergence,
    history::{Action, Recorder},
    local::{Directions, DiskFault, InjectedFault, LocalCluster},
    topology::{Direction, NodeName, Topology},
    wan::LinkChange,
};

/// Maximum time to wait until a restarted node serves. It may need peers that are isolated, and the
/// next fault should not wait for that.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time to wait until a node serves without peers, for which it searches 10 s.
const ALONE_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum time until other nodes have the data of a disk that will be lost.
const COPIED_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time until all nodes serve again after the repair. Nodes on a busy machine start slowly.
const REPAIR_TIMEOUT: Duration = Duration::from_mins(30);

/// Interval between attempts to start the nodes.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Clock offset in milliseconds that does no harm.
const OFFSET_MAX_MS: i64 = 900;

/// Clock offsets in milliseconds with which a node must reject writes.
const WRONG_OFFSETS_MS: [i64; 4] = [-3_600_000, -10_000, 10_000, 3_600_000];

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    Partition,
    Delay,
    Loss,
    Disk(DiskFault),
    Kill,
    Pause,
    Restart,
    ClockOffset,
    WrongClock,
    WipeDisk,
    RestoreBackup,
    RollBack,
    Remove,
    CloseAccount,
}

/// Name of the fault that partitions the WAN.
const PARTITION: &str = "directions partitioned, each combination in turn";

/// Faults that can happen together.
const COMBINED: [Fault; 18] = [
    // Twice, because three regions have 64 combinations of partitioned directions.
    Fault::Partition,
    Fault::Partition,
    Fault::Delay,
    Fault::Loss,
    Fault::Disk(DiskFault::Slow),
    Fault::Disk(DiskFault::Failing),
    Fault::Disk(DiskFault::Full),
    Fault::Kill,
    Fault::Pause,
    Fault::Restart,
    Fault::ClockOffset,
    Fault::WipeDisk,
    Fault::RestoreBackup,
    // Twice, because the first one of a phase only takes the snapshot.
    Fault::RollBack,
    Fault::RollBack,
    Fault::Remove,
    Fault::CloseAccount,
    Fault::CloseAccount,
];

/// Faults that leave a node with a wrong clock two peers, which it needs to notice that.
const BESIDE_WRONG_CLOCK: [Fault; 2] = [Fault::Loss, Fault::Disk(DiskFault::Slow)];

/// One in this many phases has a wrong clock.
const WRONG_CLOCK_PHASES: u32 = 6;

/// Share of steps that repair something instead of breaking more.
const REPAIR_RATE: f64 = 0.25;

/// Injects faults into a cluster.
#[derive(Debug)]
pub(super) struct Faults {
    rng: ChaCha8Rng,
    /// Number of partitions so far, also in earlier runs.
    partitions: u64,
    has_wrong_clock: bool,
    altered_clocks: BTreeSet<NodeName>,
    broken_disks: Vec<InjectedFault>,
    /// The node that has a snapshot of this phase. With an older one it would, on its own, return positions
    /// from before the last check, which the checker does not allow.
    snapshot: Option<NodeName>,
    /// Whether this phase has removed a node. Two sides that remove each other would not meet again.
    has_removed: bool,
}

/// The cluster, and the clients that must know about some faults.
pub(super) struct Target<'a> {
    pub(super) cluster: &'a LocalCluster,
    pub(super) recorder: &'a Recorder,
    pub(super) crowd: &'a mut Crowd,
}

impl Fault {
    /// The fault, for reports.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Partition => PARTITION,
            Self::Delay => "packets delayed",
            Self::Loss => "packets lost",
            Self::Disk(DiskFault::Slow) => "disk slow",
            Self::Disk(DiskFault::Failing) => "disk failing",
            Self::Disk(DiskFault::Full) => "disk full",
            Self::Kill => "process killed",
            Self::Pause => "process paused",
            Self::Restart => "process killed and restarted",
            Self::ClockOffset => "clock up to 0.9 s off",
            Self::WrongClock => "clock 10 s or an hour off",
            Self::WipeDisk => "disk wiped",
            Self::RestoreBackup => "backup restored",
            Self::RollBack => "directory rolled back, and started without links",
            Self::Remove => "node removed across a partition",
            Self::CloseAccount => "account closed",
        }
    }

    /// Whether the node's process ends.
    fn ends_process(self) -> bool {
        match self {
            Self::Kill
            | Self::Restart
            | Self::ClockOffset
            | Self::WrongClock
            | Self::WipeDisk
            | Self::RestoreBackup
            | Self::RollBack => true,
            Self::Partition
            | Self::Delay
            | Self::Loss
            | Self::Disk(_)
            | Self::Pause
            | Self::Remove
            | Self::CloseAccount => false,
        }
    }
}

impl Faults {
    /// Continues after earlier runs, in which these faults were injected.
    pub(super) fn new(seed: u64, earlier: &BTreeMap<String, u64>) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            partitions: earlier.get(PARTITION).copied().unwrap_or_default(),
            has_wrong_clock: false,
            altered_clocks: BTreeSet::new(),
            broken_disks: Vec::new(),
            snapshot: None,
            has_removed: false,
        }
    }

    /// A random time until the next step.
    pub(super) fn pause(&mut self) -> Duration {
        Duration::from_millis(self.rng.random_range(500..8_000))
    }

    /// Injects a random fault, or repairs something. Returns the fault.
    pub(super) async fn step(&mut self, target: Target<'_>) -> Result<Option<Fault>> {
        if self.has_wrong_clock {
            let fault = *BESIDE_WRONG_CLOCK.choose(&mut self.rng).expect("it is not empty");
            return self.inject(fault, target).await;
        }
        if self.rng.random_bool(REPAIR_RATE) {
            let cluster = target.cluster;
            cluster.heal_all();
            if let Some(fault) = self.broken_disks.pop() {
                fault.stop().await?;
            }
            let node = self.choose_node(cluster, Fault::Pause)?;
            let _ = timeout(START_TIMEOUT, cluster.start_nodes(&node.to_string())).await;
            return Ok(None);
        }
        let fault = *COMBINED.choose(&mut self.rng).expect("it is not empty");
        self.inject(fault, target).await
    }

    /// Starts a phase. In some, a node has a wrong clock from the beginning. Returns that fault.
    pub(super) async fn start_phase(&mut self, target: Target<'_>) -> Result<Option<Fault>> {
        self.snapshot = None;
        self.has_removed = false;
        self.has_wrong_clock = self.rng.random_ratio(1, WRONG_CLOCK_PHASES);
        let url = target.cluster.node_url(&self.choose_node(target.cluster, Fault::CloseAccount)?);
        target.crowd.open_account(target.cluster.api(), &url).await?;
        if !self.has_wrong_clock {
            return Ok(None);
        }
        self.inject(Fault::WrongClock, target).await
    }

    /// A random node for a fault. The first one is spared from faults that end a process.
    fn choose_node(&mut self, cluster: &LocalCluster, fault: Fault) -> Result<NodeName> {
        let nodes = cluster.nodes();
        let spared = usize::from(fault.ends_process());
        let (node, _) = nodes[spared..].choose(&mut self.rng).context("there is only one node")?;
        Ok(node.clone())
    }

    async fn inject(&mut self, fault: Fault, target: Target<'_>) -> Result<Option<Fault>> {
        let cluster = target.cluster;
        let node = &self.choose_node(cluster, fault)?;
        let name = node.to_string();
        match fault {
            Fault::Partition => self.partition(cluster),
            Fault::Delay => {
                let delay = Some(Duration::from_millis(self.rng.random_range(50..1_500)));
                self.alter_link(node, LinkChange { delay, ..LinkChange::default() }, cluster)?;
            }
            Fault::Loss => {
                let loss_percent = Some(self.rng.random_range(1.0..30.0));
                self.alter_link(node, LinkChange { loss_percent, ..LinkChange::default() }, cluster)?;
            }
            Fault::Disk(fault) => self.broken_disks.push(cluster.inject_disk_fault(&name, fault).await?),
            Fault::Kill => drop(cluster.kill(&name).await?),
            Fault::Pause => drop(cluster.pause(&name).await?),
            Fault::Restart => {
                cluster.kill(&name).await?;
                let _ = timeout(START_TIMEOUT, cluster.start_nodes(&name)).await;
            }
            Fault::ClockOffset => {
                let offset_ms = self.rng.random_range(-OFFSET_MAX_MS..=OFFSET_MAX_MS);
                self.set_clock(node, offset_ms, cluster).await;
            }
            Fault::WrongClock => {
                let offset_ms = *WRONG_OFFSETS_MS.choose(&mut self.rng).expect("it is not empty");
                self.set_clock(node, offset_ms, cluster).await;
            }
            Fault::WipeDisk => {
                self.lose_disk(node, &target).await?;
                let _ = timeout(START_TIMEOUT, cluster.wipe(&name)).await;
            }
            Fault::RestoreBackup => {
                if !cluster.has_backup(&name)? {
                    cluster.back_up(&name).await?;
                    return Ok(None);
                }
                self.lose_disk(node, &target).await?;
                cluster.restore(&name).await?;
                let _ = timeout(START_TIMEOUT, cluster.start_nodes(&name)).await;
            }
            Fault::RollBack => return self.roll_back(node, &target).await,
            Fault::Remove => self.remove(node, cluster).await?,
            Fault::CloseAccount => {
                let url = cluster.node_url(node);
                // For the next time.
                target.crowd.open_account(cluster.api(), &url).await?;
                target.crowd.close_account(cluster.api(), &url).await?;
            }
        }
        Ok(Some(fault))
    }

    /// Takes a snapshot of a node, or puts back the one that was taken before.
    async fn roll_back(&mut self, node: &NodeName, target: &Target<'_>) -> Result<Option<Fault>> {
        let cluster = target.cluster;
        let Some(node) = self.snapshot.clone() else {
            cluster.take_snapshot(&node.to_string()).await?;
            self.snapshot = Some(node.clone());
            let _ = timeout(START_TIMEOUT, cluster.start_nodes(&node.to_string())).await;
            return Ok(None);
        };
        self.lose_disk(&node, target).await?;
        cluster.roll_back(&node.to_string()).await?;
        isolate(&node, cluster);
        // It serves, and takes writes, before a peer can tell it what it lacks.
        let _ = timeout(ALONE_TIMEOUT, cluster.start_nodes(&node.to_string())).await;
        Ok(Some(Fault::RollBack))
    }

    /// Isolates a node, and removes it at another one, or the other way round.
    async fn remove(&mut self, node: &NodeName, cluster: &LocalCluster) -> Result<()> {
        ensure!(!self.has_removed, "a node was already removed");
        let mut others = cluster.running();
        others.retain(|other| other.region() != node.region());
        let other = others.choose(&mut self.rng).context("no other region is running")?;
        isolate(node, cluster);
        let (at, removed) = if self.rng.random() { (node, other) } else { (other, node) };
        self.has_removed = true;
        cluster.run_remove(&at.to_string(), &[&removed.to_string(), "--force"]).await
    }

    /// Kills a node whose disk will be lost. Others must have its writes, except for the last moments.
    async fn lose_disk(&mut self, node: &NodeName, target: &Target<'_>) -> Result<()> {
        let started_at = Instant::now();
        let is_copied = convergence::wait_until_others_cover(target.cluster, node, COPIED_TIMEOUT).await;
        ensure!(is_copied, "no other node has {node}'s latest data");
        target.cluster.kill(&node.to_string()).await?;
        target.recorder.record(node.region().as_str(), started_at, Action::LoseDisk);
        target.crowd.record_lost_disk(node, started_at);
        self.snapshot.take_if(|snapshot| snapshot == node);
        Ok(())
    }

    /// Partitions some directions of the WAN, and heals all others.
    fn partition(&mut self, cluster: &LocalCluster) {
        cluster.heal_all();
        for direction in partitioned_directions(self.partitions, cluster.topology()) {
            cluster.wan().partition(&direction);
        }
        self.partitions += 1;
    }

    /// Changes the links between the node's region and another one.
    fn alter_link(&mut self, node: &NodeName, change: LinkChange, cluster: &LocalCluster) -> Result<()> {
        let mut others = Vec::new();
        for region in &cluster.topology().regions {
            if region.name != *node.region() {
                others.push(region.name.as_str());
            }
        }
        let to = others.choose(&mut self.rng).context("there is only one region")?;
        cluster.alter(node.region().as_str(), to, Directions::Both, change)?;
        Ok(())
    }

    async fn set_clock(&mut self, node: &NodeName, offset_ms: i64, cluster: &LocalCluster) {
        self.altered_clocks.insert(node.clone());
        let _ = timeout(START_TIMEOUT, cluster.skew(&node.to_string(), offset_ms)).await;
    }

    /// Repairs everything, and waits until all nodes serve.
    pub(super) async fn repair(&mut self, cluster: &LocalCluster) -> Result<()> {
        cluster.heal_all();
        for fault in self.broken_disks.drain(..) {
            fault.stop().await?;
        }
        let deadline = Instant::now() + REPAIR_TIMEOUT;
        loop {
            let nodes = cluster.nodes();
            let starts = nodes.iter().map(|(name, _)| self.repair_node(name, cluster));
            let failed = join_all(starts).await.into_iter().find_map(Result::err);
            let Some(error) = failed else { break };
            ensure!(
                Instant::now() < deadline,
                "a node failed to start after all faults were repaired: {error:#}"
            );
            sleep(RETRY_INTERVAL).await;
        }
        self.altered_clocks.clear();
        Ok(())
    }

    async fn repair_node(&self, name: &NodeName, cluster: &LocalCluster) -> Result<()> {
        if self.altered_clocks.contains(name) {
            cluster.skew(&name.to_string(), 0).await?;
        } else {
            cluster.start_nodes(&name.to_string()).await?;
        }
        Ok(())
    }
}

/// Isolates a node's region from all others.
fn isolate(node: &NodeName, cluster: &LocalCluster) {
    for direction in cluster.topology().directions() {
        if direction.from == *node.region() || direction.to == *node.region() {
            cluster.wan().partition(&direction);
        }
    }
}

/// The directions that a partition blocks. Each combination occurs once before any occurs again.
fn partitioned_directions(partition: u64, topology: &Topology) -> Vec<Direction> {
    // The low bits of multiples of an odd number take all values, in a mixed order.
    let mut bits = partition.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut directions = topology.directions();
    directions.retain(|_| {
        bits = bits.rotate_right(1);
        bits >> 63 == 1
    });
    directions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_take_every_shape() {
        let topology = Topology::load("three-regions").unwrap();
        let mut shapes = BTreeSet::new();
        for partition in 0..64 {
            shapes.insert(format!("{:?}", partitioned_directions(partition, &topology)));
        }
        assert_eq!(shapes.len(), 64);
    }
}

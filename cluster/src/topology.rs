//! The topology of a cluster: regions, the links between them, cells, and viewers.

use std::{collections::BTreeSet, fmt, fs, path::Path, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

/// The name for all players in `partition` and `heal`, in place of the second region.
pub(crate) const PLAYERS: &str = "players";

/// The built-in topologies, by name.
const BUILT_IN: [(&str, &str); 9] = [
    ("one-node", include_str!("../topologies/one-node.toml")),
    ("three-regions", include_str!("../topologies/three-regions.toml")),
    ("three-by-two", include_str!("../topologies/three-by-two.toml")),
    ("three-by-three", include_str!("../topologies/three-by-three.toml")),
    ("lossy-ocean", include_str!("../topologies/lossy-ocean.toml")),
    ("one-region-dark", include_str!("../topologies/one-region-dark.toml")),
    ("asymmetric-partition", include_str!("../topologies/asymmetric-partition.toml")),
    ("nine-regions", include_str!("../topologies/nine-regions.toml")),
    ("four-cells", include_str!("../topologies/four-cells.toml")),
];

/// Number of shards, which the cells of a service divide among them.
const SHARDS: usize = 4_096;

/// Maximum number of nodes. Three regions of nine nodes are already 27 processes, so more is
/// probably a typing error.
pub const NODES_MAX: usize = 64;

/// Maximum heartbeat interval. A player that reports less often is of little use.
pub const INTERVAL_MAX: Duration = Duration::from_mins(1);

/// The topology of a cluster, as read from a file in `topologies/`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topology {
    /// Name of the cluster, in which all node certificates end. Cells use their own names.
    pub cluster: String,
    /// Random seed of the WAN emulator. The same seed drops and delays the same packets.
    #[serde(default)]
    pub seed: u64,
    /// The cells of the service. Each has the nodes of all `regions`. Default: one cluster, without cells.
    #[serde(default)]
    pub cells: Vec<CellName>,
    /// The regions, in any order.
    pub regions: Vec<Region>,
    /// Links between the regions. A missing link has no delay and no loss.
    #[serde(default)]
    pub links: Vec<LinkSpec>,
    /// Simulated viewers.
    #[serde(default)]
    pub viewers: ViewersSpec,
}

/// A region and its nodes.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Region {
    /// Name, such as `eu`.
    pub name: RegionName,
    /// Number of nodes, for each cell.
    #[serde(default = "one")]
    pub nodes: usize,
    /// HTTP port of the first node, on loopback. The other nodes use the following ports. 0 selects
    /// free ports. With cells, it is the port of the region's HAProxy.
    #[serde(default)]
    pub http_port: u16,
}

/// Conditions on the link between two regions, in both directions unless `one_way` is set.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkSpec {
    /// Region that sends the packets.
    pub from: RegionName,
    /// Region that receives them.
    pub to: RegionName,
    /// Whether the entry applies only to the direction from `from` to `to`.
    #[serde(default)]
    pub one_way: bool,
    /// One-way delay of a packet.
    #[serde(default)]
    pub delay_ms: f64,
    /// Maximum random addition to the delay, uniformly distributed.
    #[serde(default)]
    pub jitter_ms: f64,
    /// Percentage of packets that are lost.
    #[serde(default)]
    pub loss_percent: f64,
    /// Percentage of packets that arrive twice.
    #[serde(default)]
    pub copy_percent: f64,
    /// Percentage of packets that later ones overtake.
    #[serde(default)]
    pub reorder_percent: f64,
    /// Bandwidth in megabits per second. Default: unlimited.
    pub rate_mbit: Option<f64>,
    /// Whether the link is partitioned from the start, until it is healed.
    #[serde(default)]
    pub partitioned: bool,
    /// Maximum number of packets in the link. Further ones are dropped.
    pub queue_packets: Option<usize>,
}

/// Number of viewers, and how they behave.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ViewersSpec {
    /// Number of viewers, spread evenly over the regions.
    pub count: usize,
    /// Shortest heartbeat interval of a player.
    pub heartbeat_interval_ms: u64,
    /// Longest heartbeat interval. Each device picks a random one between the two. Default: the
    /// shortest.
    pub heartbeat_interval_max_ms: Option<u64>,
    /// Factor by which viewers act more often than normal.
    pub haste: f64,
    /// Percentage of sessions after which the viewer erases the title.
    pub erase_percent: f64,
}

/// Name of a region: 1 to 32 characters of `a-z`, `0-9` and `-`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct RegionName(String);

/// Name of a cell, with the same characters as that of a region.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct CellName(String);

/// A cell and its shards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CellShards<'a> {
    /// Name, such as `a`.
    pub name: &'a CellName,
    /// The first and the last shard, such as `0-1023`.
    pub shards: String,
}

/// Name of a node: its region and a number, such as `eu-1`. In a cell, it is `a-eu-1`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeName {
    cell: Option<CellName>,
    region: RegionName,
    number: usize,
}

/// One direction between two regions.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Direction {
    /// Region that sends the packets.
    pub from: RegionName,
    /// Region that receives them.
    pub to: RegionName,
}

impl Topology {
    /// Loads a built-in topology by name, or a file.
    pub fn load(name_or_file: &str) -> Result<Self> {
        if let Some((_, text)) = BUILT_IN.iter().find(|(name, _)| *name == name_or_file) {
            return Self::parse(text);
        }
        let path = Path::new(name_or_file);
        let names = BUILT_IN.map(|(name, _)| name).join(", ");
        let text = fs::read_to_string(path)
            .with_context(|| format!("unknown topology {name_or_file}: use a file, or one of {names}"))?;
        Self::parse(&text).with_context(|| name_or_file.to_owned())
    }

    /// Parses and validates a topology in TOML.
    pub fn parse(text: &str) -> Result<Self> {
        let topology: Self = toml::from_str(text)?;
        topology.check()?;
        Ok(topology)
    }

    fn check(&self) -> Result<()> {
        ensure!(!self.regions.is_empty(), "regions: at least one is required");
        let mut seen = BTreeSet::new();
        for region in &self.regions {
            ensure!(region.nodes > 0, "regions.{}: at least one node is required", region.name);
            ensure!(seen.insert(&region.name), "regions.{}: listed twice", region.name);
            ensure!(region.name.as_str() != PLAYERS, "regions.{PLAYERS}: this name is reserved");
        }
        for (index, cell) in self.cells.iter().enumerate() {
            ensure!(!self.cells[..index].contains(cell), "cells: {cell} is listed twice");
            // Commands accept the names of both.
            ensure!(self.region(cell.as_str()).is_err(), "cells: {cell} is also the name of a region");
        }
        ensure!(self.nodes().len() <= NODES_MAX, "regions: more than {NODES_MAX} nodes in total");
        for link in &self.links {
            link.check(&seen)?;
        }
        self.viewers.check()
    }

    /// All nodes, grouped by region.
    pub fn nodes(&self) -> Vec<NodeName> {
        let mut nodes = Vec::new();
        for region in &self.regions {
            for number in 1..=region.nodes {
                let name = NodeName::new(&region.name, number);
                if self.cells.is_empty() {
                    nodes.push(name);
                } else {
                    nodes.extend(self.cells.iter().map(|cell| name.in_cell(cell)));
                }
            }
        }
        nodes
    }

    /// The cells, with equal parts of all shards.
    pub fn cell_shards(&self) -> Vec<CellShards<'_>> {
        let first_of = |index: usize| index * SHARDS / self.cells.len();
        let mut cells = Vec::new();
        for (index, name) in self.cells.iter().enumerate() {
            cells.push(CellShards {
                name,
                shards: format!("{}-{}", first_of(index), first_of(index + 1) - 1),
            });
        }
        cells
    }

    /// Returns the region with this name.
    pub fn region(&self, name: &str) -> Result<&Region> {
        if let Some(region) = self.regions.iter().find(|region| region.name.as_str() == name) {
            return Ok(region);
        }
        let names: Vec<_> = self.regions.iter().map(|region| region.name.as_str()).collect();
        bail!("no region is named {name}; the regions are {}", names.join(", "))
    }

    /// Returns the last entry that applies to a direction.
    pub fn link(&self, direction: &Direction) -> Option<&LinkSpec> {
        self.links.iter().rfind(|link| link.applies_to(direction))
    }

    /// All directions between two different regions.
    pub fn directions(&self) -> Vec<Direction> {
        let mut directions = Vec::new();
        for from in &self.regions {
            for to in self.regions.iter().filter(|to| to.name != from.name) {
                directions.push(Direction { from: from.name.clone(), to: to.name.clone() });
            }
        }
        directions
    }

    /// The regions in the order in which a player at `home` tries them: `home`, then by delay.
    pub fn nearest(&self, home: &RegionName) -> Vec<RegionName> {
        let mut names: Vec<_> = self.regions.iter().map(|region| region.name.clone()).collect();
        names.sort_by_key(|name| {
            let link = self.link(&Direction { from: home.clone(), to: name.clone() });
            (name != home, link.map_or(Duration::ZERO, LinkSpec::delay))
        });
        names
    }
}

impl LinkSpec {
    fn applies_to(&self, Direction { from, to }: &Direction) -> bool {
        (self.from == *from && self.to == *to) || (!self.one_way && self.from == *to && self.to == *from)
    }

    fn check(&self, regions: &BTreeSet<&RegionName>) -> Result<()> {
        let name = format!("links.{}-{}", self.from, self.to);
        for end in [&self.from, &self.to] {
            ensure!(regions.contains(end), "{name}: no region is named {end}");
        }
        ensure!(self.from != self.to, "{name}: a link must connect two different regions");
        for (key, ms) in [("delay_ms", self.delay_ms), ("jitter_ms", self.jitter_ms)] {
            ensure!((0.0..=60_000.0).contains(&ms), "{name}.{key}: must be between 0 and 60000");
        }
        let percents = [
            ("loss_percent", self.loss_percent),
            ("copy_percent", self.copy_percent),
            ("reorder_percent", self.reorder_percent),
        ];
        for (key, percent) in percents {
            ensure!((0.0..=100.0).contains(&percent), "{name}.{key}: must be between 0 and 100");
        }
        ensure!(self.rate_mbit.is_none_or(|rate| rate > 0.0), "{name}.rate_mbit: must be above 0");
        ensure!(self.queue_packets != Some(0), "{name}.queue_packets: must be above 0");
        Ok(())
    }

    /// One-way delay of a packet, without jitter.
    pub fn delay(&self) -> Duration {
        Duration::from_secs_f64(self.delay_ms / 1e3)
    }
}

impl ViewersSpec {
    /// Checks that all values are in range.
    pub fn check(&self) -> Result<()> {
        let [shortest, longest] = self.intervals();
        ensure!(!shortest.is_zero(), "viewers.heartbeat_interval_ms: must be above 0");
        ensure!(longest <= INTERVAL_MAX, "viewers.heartbeat_interval_ms: must be at most {INTERVAL_MAX:?}");
        ensure!(
            shortest <= longest,
            "viewers.heartbeat_interval_max_ms: must not be below heartbeat_interval_ms"
        );
        ensure!((0.1..=100.0).contains(&self.haste), "viewers.haste: must be between 0.1 and 100");
        ensure!(
            (0.0..=100.0).contains(&self.erase_percent),
            "viewers.erase_percent: must be between 0 and 100"
        );
        Ok(())
    }

    /// Shortest and longest heartbeat interval.
    pub fn intervals(&self) -> [Duration; 2] {
        let longest = self.heartbeat_interval_max_ms.unwrap_or(self.heartbeat_interval_ms);
        [self.heartbeat_interval_ms, longest].map(Duration::from_millis)
    }
}

impl Default for ViewersSpec {
    fn default() -> Self {
        Self {
            count: 0,
            heartbeat_interval_ms: 1_000,
            heartbeat_interval_max_ms: None,
            haste: 1.0,
            erase_percent: 0.0,
        }
    }
}

impl RegionName {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for RegionName {
    type Error = anyhow::Error;

    fn try_from(name: String) -> Result<Self> {
        check_name(&name, "region")?;
        Ok(Self(name))
    }
}

impl fmt::Display for RegionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl CellName {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for CellName {
    type Error = anyhow::Error;

    fn try_from(name: String) -> Result<Self> {
        check_name(&name, "cell")?;
        Ok(Self(name))
    }
}

impl fmt::Display for CellName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Names are restricted because certificates, files and configurations contain them.
fn check_name(name: &str, kind: &str) -> Result<()> {
    let is_allowed = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let is_valid = (1..=32).contains(&name.len()) && is_allowed;
    ensure!(is_valid, "{name:?} is not a valid {kind} name: use 1 to 32 characters from a-z, 0-9 and -");
    Ok(())
}

impl NodeName {
    /// Creates the name of a node.
    pub fn new(region: &RegionName, number: usize) -> Self {
        Self { cell: None, region: region.clone(), number }
    }

    fn in_cell(&self, cell: &CellName) -> Self {
        Self { cell: Some(cell.clone()), ..self.clone() }
    }

    /// Cell of the node, if the topology has cells.
    pub fn cell(&self) -> Option<&CellName> {
        self.cell.as_ref()
    }

    /// Returns whether both nodes are in the same cluster, and so have the same data.
    pub fn replicates_with(&self, other: &Self) -> bool {
        self.cell == other.cell
    }

    /// Number within the region, starting at 1.
    pub fn number(&self) -> usize {
        self.number
    }

    /// Region of the node.
    pub fn region(&self) -> &RegionName {
        &self.region
    }

    /// Returns whether `name` is the name of this node, of its region or of its cell.
    pub fn matches(&self, name: &str) -> bool {
        self.cell().is_some_and(|cell| cell.as_str() == name)
            || self.region.as_str() == name
            || self.to_string() == name
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(cell) = &self.cell {
            write!(f, "{cell}-")?;
        }
        write!(f, "{}-{}", self.region, self.number)
    }
}

impl Direction {
    /// The opposite direction.
    #[must_use]
    pub fn reversed(&self) -> Self {
        Self { from: self.to.clone(), to: self.from.clone() }
    }
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}→{}", self.from, self.to)
    }
}

fn one() -> usize {
    1
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE_REGION: &str = "cluster = 'demo'\n[[regions]]\nname = 'eu'\n";

    fn direction(from: &str, to: &str) -> Direction {
        Direction { from: region(from), to: region(to) }
    }

    #[test]
    fn built_in_topologies_are_valid_and_complete() {
        for (name, _) in BUILT_IN {
            let topology = Topology::load(name).unwrap();
            let regions = topology.regions.len();
            assert_eq!(topology.directions().len(), regions * (regions - 1), "{name}");
            assert!(
                topology.directions().iter().all(|direction| topology.link(direction).is_some()),
                "{name} leaves a link out"
            );
        }
    }

    #[test]
    fn reads_the_range_of_heartbeat_intervals() {
        assert_eq!(intervals("nine-regions"), [1, 60].map(Duration::from_secs));
        assert_eq!(intervals("three-regions"), [1, 1].map(Duration::from_secs));
    }

    #[test]
    fn links_can_be_partitioned_from_the_start() {
        for (name, partitioned) in [("three-regions", 0), ("one-region-dark", 4), ("asymmetric-partition", 1)]
        {
            let topology = Topology::load(name).unwrap();
            assert_eq!(
                topology
                    .directions()
                    .iter()
                    .filter(|direction: &&Direction| topology
                        .link(direction)
                        .is_some_and(|link| link.partitioned))
                    .count(),
                partitioned,
                "{name}"
            );
        }
    }

    #[test]
    fn a_link_applies_to_both_directions_unless_it_is_one_way() {
        let topology = Topology::load("lossy-ocean").unwrap();
        assert_eq!(
            (delay_ms(&topology, "eu", "us"), delay_ms(&topology, "us", "eu")),
            (Some(60.0), Some(60.0))
        );
        assert_eq!(
            (delay_ms(&topology, "us", "ap"), delay_ms(&topology, "ap", "us")),
            (Some(280.0), Some(110.0))
        );
    }

    #[test]
    fn nearest_starts_with_the_own_region() {
        let topology = Topology::load("three-regions").unwrap();
        let names = topology.nearest(&topology.regions[2].name);
        assert_eq!(names.iter().map(RegionName::as_str).collect::<Vec<_>>(), ["ap", "eu", "us"]);
    }

    #[test]
    fn each_cell_has_all_nodes_and_a_part_of_the_shards() {
        let topology = Topology::parse(&format!("cells = ['a', 'b', 'c']\n{ONE_REGION}")).unwrap();
        let names: Vec<_> = topology.nodes().iter().map(ToString::to_string).collect();
        assert_eq!(names, ["a-eu-1", "b-eu-1", "c-eu-1"]);
        let shards: Vec<_> = topology.cell_shards().into_iter().map(|cell| cell.shards).collect();
        assert_eq!(shards, ["0-1364", "1365-2729", "2730-4095"]);
    }

    #[test]
    fn errors_name_the_invalid_key() {
        assert!(error(&format!("cells = ['a', 'a']\n{ONE_REGION}")).contains("a is listed twice"));
        assert!(error(&format!("cells = ['eu']\n{ONE_REGION}")).contains("also the name of a region"));
        assert!(error(&format!("{ONE_REGION}[[regions]]\nname = 'eu'")).contains("regions.eu"));
        assert!(
            error(&format!("{ONE_REGION}[[links]]\nfrom = 'eu'\nto = 'us'"))
                .contains("no region is named us")
        );
        assert!(error(&format!("{ONE_REGION}[[regions]]\nname = 'players'")).contains("regions.players"));
        assert!(error(&format!("{ONE_REGION}nodes = 65")).contains("more than 64"));
        assert!(error(&format!("{ONE_REGION}[[regions]]\nname = 'E U'")).contains("not a valid region name"));
        assert!(error(&format!("{ONE_REGION}[viewers]\ncuont = 3")).contains("cuont"));
        assert!(viewers_error("heartbeat_interval_ms = 0").contains("above 0"));
        assert!(viewers_error("heartbeat_interval_ms = 60001").contains("at most 60s"));
        assert!(viewers_error("heartbeat_interval_max_ms = 999").contains("not be below"));
        assert!(viewers_error("haste = 0.0").contains("haste"));
    }

    fn region(text: &str) -> RegionName {
        RegionName::try_from(text.to_owned()).unwrap()
    }

    fn intervals(name: &str) -> [Duration; 2] {
        Topology::load(name).unwrap().viewers.intervals()
    }

    fn delay_ms(topology: &Topology, from: &str, to: &str) -> Option<f64> {
        topology.link(&direction(from, to)).map(|link| link.delay_ms)
    }

    fn error(text: &str) -> String {
        format!("{:#}", Topology::parse(text).expect_err("it cannot be built"))
    }

    fn viewers_error(text: &str) -> String {
        error(&format!("{ONE_REGION}[viewers]\n{text}"))
    }
}

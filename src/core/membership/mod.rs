//! The nodes of a cluster: where to reach them, and which were removed.
//!
//! Nodes form a full mesh, and the links show which nodes are up. The member list is only for
//! discovery, so that an operator has to configure just one address. Nodes exchange their whole
//! lists when they connect, and after each change.
//!
//! Each replica has one entry, and of two entries the greater one wins: the later start, or else a
//! removal. So nodes that have received the same entries converge, whatever the order (Shapiro et al. 2011).
//!
//! A removal only changes which nodes are dialled and listed. An operator cannot tell a dead node
//! from a partitioned one, which still acknowledges writes. A removed replica that reconnects
//! therefore becomes a member again, and replicates its writes like any other.
//!
//! Rejected: permanent removals, which would lock out the only copy of those writes. Also rejected:
//! SWIM, whose cheap failure detection pays off only without a full mesh.

mod cluster_id;

pub use cluster_id::{ClusterId, ClusterIdentity, Standing};

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use serde::{Deserialize, Serialize};

use crate::crdt::{DecodeError, Region, ReplicaId, Version, decode, encode_named};

/// Format version of saved members.
const VERSION: u8 = 2;

/// Maximum number of entries, far more than any cluster has. The removal of the replica that started
/// first is dropped first.
pub const MEMBERS_MAX: usize = 128;

/// A replica. The greater of two entries wins, and earlier fields count more.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Member {
    /// When the member's process started, by its own clock. Raised if this entry must win over
    /// another.
    #[serde(rename = "2")]
    pub started_at: Version,
    /// Whether an operator has removed the member since it started. A new replica may then take its
    /// name.
    #[serde(rename = "1")]
    pub is_removed: bool,
    /// The node's name, unique within its region.
    #[serde(rename = "3")]
    pub name: String,
    /// The node's region.
    #[serde(rename = "4")]
    pub region: Region,
    /// `host:port` that peers dial. Without it, a peer needs the address in its configuration.
    #[serde(rename = "5", default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
}

impl Member {
    /// Whether the member has this name, in this region.
    pub fn has_name(&self, name: &str, region: &Region) -> bool {
        self.name == name && self.region == *region
    }
}

/// All replicas that a node knows, including itself.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Members(BTreeMap<ReplicaId, Member>);

/// What a node sends to its peers.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct MemberUpdate {
    /// All members that the sender knows.
    #[serde(rename = "1")]
    pub members: Members,
    /// The replicas to which the sender has a link.
    #[serde(rename = "2")]
    pub links: BTreeSet<ReplicaId>,
}

impl Members {
    /// All members that were not removed.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, &Member)> {
        self.0.iter().filter(|(_, member)| !member.is_removed).map(|(&replica, member)| (replica, member))
    }

    /// The entry of a replica.
    pub fn get(&self, replica: ReplicaId) -> Option<&Member> {
        self.0.get(&replica)
    }

    /// The replicas that have this name and were not removed.
    pub fn find(&self, name: &str, region: &Region) -> Vec<ReplicaId> {
        let namesakes = self.iter().filter(|(_, member)| member.has_name(name, region));
        namesakes.map(|(replica, _)| replica).collect()
    }

    /// The current replicas of all other nodes than the one with this name. Of several replicas with
    /// one name, that is the one that started last.
    pub fn others(&self, name: &str, region: &Region) -> BTreeSet<ReplicaId> {
        let mut current = BTreeMap::new();
        for (replica, member) in self.iter() {
            let known =
                current.entry((&member.region, member.name.as_str())).or_insert((member.started_at, replica));
            *known = (member.started_at, replica).max(*known);
        }
        current.remove(&(region, name));
        current.into_values().map(|(_, replica)| replica).collect()
    }

    /// The replicas that were removed, or whose name a later one has. No node waits for their writes.
    pub fn given_up(&self) -> impl Iterator<Item = &Member> {
        self.0.values().filter(|member| self.is_given_up(member))
    }

    fn is_given_up(&self, member: &Member) -> bool {
        let mut namesakes = self.iter().filter(|(_, other)| other.has_name(&member.name, &member.region));
        member.is_removed || namesakes.any(|(_, other)| other.started_at > member.started_at)
    }

    /// Whether all replicas with this name were removed.
    pub fn is_name_removed(&self, name: &str, region: &Region) -> bool {
        let mut namesakes = self.0.values().filter(|member| member.has_name(name, region)).peekable();
        namesakes.peek().is_some() && namesakes.all(|member| member.is_removed)
    }

    /// Whether a replica was removed.
    pub fn is_removed(&self, replica: ReplicaId) -> bool {
        self.0.get(&replica).is_some_and(|member| member.is_removed)
    }

    /// Start of a process of this replica that starts now: later than its last one, even if its clock
    /// was set back.
    pub fn next_start(&self, replica: ReplicaId, now: Version) -> Version {
        self.0.get(&replica).map_or(now, |last| now.max(next(last.started_at)))
    }

    /// Adds a replica that has connected, even if it was removed. `is_name_free` is whether a new
    /// replica may take the name of another one.
    pub fn admit(
        &mut self,
        replica: ReplicaId,
        mut member: Member,
        is_name_free: bool,
    ) -> Result<(), NameInUse> {
        let namesakes = self.iter().filter(|(_, known)| known.has_name(&member.name, &member.region));
        // The name belongs to the replica that started last.
        if let Some((owner, known)) = namesakes.max_by_key(|(_, known)| known.started_at)
            && owner != replica
        {
            if !is_name_free {
                return Err(NameInUse);
            }
            // Whatever its clock says, the name belongs to the new replica.
            member.started_at = member.started_at.max(next(known.started_at));
        }
        self.insert(replica, member);
        self.readmit(replica);
        Ok(())
    }

    /// Undoes the removal of a replica that is known to run. Has no effect on other replicas.
    pub fn readmit(&mut self, replica: ReplicaId) {
        if let Some(member) = self.0.get_mut(&replica)
            && member.is_removed
        {
            member.is_removed = false;
            // The entry must win over the removal at the other nodes, too.
            member.started_at = next(member.started_at);
        }
    }

    /// Removes a replica until it connects again.
    pub fn remove(&mut self, replica: ReplicaId) {
        if let Some(member) = self.0.get_mut(&replica) {
            member.is_removed = true;
        }
    }

    /// Adds what another node knows.
    pub fn merge(&mut self, other: &Self) {
        for (&replica, member) in &other.0 {
            self.insert(replica, member.clone());
        }
    }

    fn insert(&mut self, replica: ReplicaId, member: Member) {
        match self.0.entry(replica) {
            Entry::Occupied(mut known) if *known.get() < member => _ = known.insert(member),
            Entry::Occupied(_) => {}
            Entry::Vacant(entry) => _ = entry.insert(member),
        }
        if self.0.len() > MEMBERS_MAX
            && let Some((&first, _)) =
                self.0.iter().min_by_key(|(_, member)| (!self.is_given_up(member), member.started_at))
        {
            self.0.remove(&first);
        }
    }

    /// Encodes the members for the next start.
    pub fn encode(&self) -> Vec<u8> {
        encode_named(VERSION, self)
    }

    /// Decodes saved members.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(VERSION, bytes)
    }
}

/// Whether a node of the cluster `own` may use data that names the cluster `found`.
///
/// `renamed_from` is the name that the operator replaces on purpose.
pub fn may_open(found: &str, own: &str, renamed_from: Option<&str>) -> bool {
    found == own || Some(found) == renamed_from
}

fn next(start: Version) -> Version {
    Version::from_u64(start.as_u64().saturating_add(1))
}

/// A replica may not join, because another one has its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NameInUse;

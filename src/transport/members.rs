//! The members that this node knows, and the peers that follow from them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use playmark_core::{
    crdt::ReplicaId,
    membership::{Member, MemberUpdate, Members, NameInUse},
};

use crate::{
    LinkRejection, NodeName, PeerHello,
    peers::{Entry, Peers},
};

/// Time in which all nodes notice that a node has stopped: twice the default idle timeout of a link.
const NOTICE_TIME: Duration = Duration::from_secs(6);

/// Whether a peer knows about a removal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemovalReceipt {
    /// The peer.
    pub peer: NodeName,
    /// Whether the peer has a link to this node.
    pub is_up: bool,
    /// Whether the peer has confirmed the removal.
    pub is_confirmed: bool,
}

/// Whether a node that reaches only a minority of the members may remove one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemovalMode {
    /// Removal requires a majority, because a node in the minority is probably the isolated one.
    WithMajority,
    /// The node removes the member even without a majority.
    Forced,
}

/// A node was not removed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RemoveError {
    /// No member has this name.
    #[error("no cluster member is named {0}")]
    Unknown(String),
    /// Several regions have a node with this name.
    #[error("several regions have a node named {0}: use NAME.REGION")]
    Ambiguous(String),
    /// The node is up.
    #[error("{name} is up and connected to {linked}: stop it first")]
    Up {
        /// The node.
        name: NodeName,
        /// A node with a link to it.
        linked: NodeName,
    },
    /// This node may be on the small side of a partition.
    #[error(
        "this node can reach only {reached} of {members} members, including itself, so the others may still \
         be running. If both sides of a partition remove each other, they will not reconnect. Run the \
         command on a node that can reach a majority, or add --force if the others are gone"
    )]
    Minority {
        /// Number of members with a link to this node, and this node.
        reached: usize,
        /// Number of all members.
        members: usize,
    },
}

/// Creates the entry of a node.
pub(super) fn member(hello: &PeerHello) -> Member {
    Member {
        is_removed: false,
        started_at: hello.started_at,
        name: hello.name.name().to_owned(),
        region: hello.name.region().clone(),
        address: hello.address.clone(),
    }
}

impl Peers {
    /// Checks whether a peer may join, and adds it to the members.
    pub(super) fn admit(&self, hello: &PeerHello) -> Result<(), LinkRejection> {
        let is_name_free = self.is_name_free(hello);
        self.change_members(|members| members.admit(hello.replica, member(hello), is_name_free))
            .map_err(|NameInUse| LinkRejection::NameInUse(hello.name.clone()))
    }

    /// Whether a new replica may take the name of a known one: the known one must be down, and the
    /// new one must have been started since. Otherwise a second node with the name of a running one
    /// could replace it whenever that restarts.
    fn is_name_free(&self, hello: &PeerHello) -> bool {
        if self.find_link(&hello.name).is_some() {
            return false;
        }
        let entries = self.entries.borrow();
        let Some(Entry { status, .. }) = entries.get(&hello.name) else { return true };
        let downtime = status.since.elapsed();
        if status.replica.is_some() {
            hello.uptime <= downtime + NOTICE_TIME
        } else {
            // This node has started, and the known replica has the time to connect.
            downtime >= NOTICE_TIME
        }
    }

    /// Finds a node that has a link to the one with this name: this node, or a linked peer.
    fn find_link(&self, name: &NodeName) -> Option<NodeName> {
        let entries = self.entries.borrow();
        if *name == self.name || entries.get(name).is_some_and(|entry| entry.current_link().is_some()) {
            return Some(self.name.clone());
        }
        let replicas = self.members.borrow().find(name.name(), name.region());
        for (peer, entry) in &*entries {
            if let Some(link) = entry.current_link()
                && replicas.iter().any(|replica| link.update.links.contains(replica))
            {
                return Some(peer.clone());
            }
        }
        None
    }

    /// What this node sends to its peers.
    pub(super) fn member_update(&self) -> MemberUpdate {
        let members = self.members.borrow().clone();
        MemberUpdate { members, links: self.linked_replicas() }
    }

    fn linked_replicas(&self) -> BTreeSet<ReplicaId> {
        let entries = self.entries.borrow();
        entries.values().filter_map(Entry::current_link).map(|link| link.hello.replica).collect()
    }

    /// Adds what a peer knows.
    pub(super) fn receive_members(&self, peer: &PeerHello, update: MemberUpdate) {
        let mut running = self.linked_replicas();
        running.insert(self.replica);
        self.change_members(|members| {
            members.merge(&update.members);
            // The peer may come from the other side of a partition, where these nodes seemed dead.
            for replica in running {
                members.readmit(replica);
            }
        });
        self.modify(|entries| {
            if let Some(link) = entries.get_mut(&peer.name).and_then(|entry| entry.active_link.as_mut())
                && link.hello.replica == peer.replica
            {
                link.update = update;
            }
        });
    }

    /// Removes the node with this name, or `NAME.REGION`, until it connects again.
    pub(super) fn remove(&self, name: &str, mode: RemovalMode) -> Result<NodeName, RemoveError> {
        let members = self.members.borrow().clone();
        let mut names = BTreeSet::new();
        for (_, member) in members.iter() {
            names.extend(self.name_of(member));
        }
        let member_count = names.len();
        names.retain(|known| known.name() == name || format!("{}.{}", known.name(), known.region()) == name);
        let Some(name) = names.pop_first() else { return Err(RemoveError::Unknown(name.to_owned())) };
        if !names.is_empty() {
            return Err(RemoveError::Ambiguous(name.name().to_owned()));
        }
        if let Some(linked) = self.find_link(&name) {
            return Err(RemoveError::Up { name, linked });
        }
        let reached = self.linked_replicas().len() + 1;
        if 2 * reached <= member_count && mode == RemovalMode::WithMajority {
            return Err(RemoveError::Minority { reached, members: member_count });
        }
        self.change_members(|members| {
            for replica in members.find(name.name(), name.region()) {
                members.remove(replica);
            }
        });
        Ok(name)
    }

    /// Which peers know that the node with this name was removed.
    pub(super) fn removal_receipts(&self, name: &NodeName) -> Vec<RemovalReceipt> {
        let mut receipts = Vec::new();
        for (peer, entry) in &*self.entries.borrow() {
            let link = entry.current_link();
            receipts.push(RemovalReceipt {
                peer: peer.clone(),
                is_up: link.is_some(),
                is_confirmed: link.is_some_and(|link| is_removed(&link.update.members, name)),
            });
        }
        receipts
    }

    /// Whether the node with this name was removed, and no other has its name.
    pub(super) fn is_removed(&self, name: &NodeName) -> bool {
        is_removed(&self.members.borrow(), name)
    }

    /// The peers, with the addresses at which they are dialled. Those of the configuration take
    /// precedence.
    pub(super) fn addresses(&self) -> BTreeMap<NodeName, Option<String>> {
        let members = self.members.borrow();
        let mut known: Vec<_> = members.iter().map(|(_, member)| member).collect();
        // Of several replicas with one name, the last counts.
        known.sort_by_key(|member| member.started_at);
        let mut addresses = BTreeMap::new();
        for member in known {
            if let Some(name) = self.name_of(member) {
                addresses.insert(name, member.address.clone());
            }
        }
        for peer in &self.configured {
            if !is_removed(&members, &peer.name) {
                addresses.insert(peer.name.clone(), Some(peer.address.clone()));
            }
        }
        addresses.remove(&self.name);
        addresses
    }

    /// The full name of a member, unless that is invalid.
    fn name_of(&self, member: &Member) -> Option<NodeName> {
        NodeName::new(&member.name, member.region.clone(), self.name.cluster()).ok()
    }

    fn change_members<T>(&self, change: impl FnOnce(&mut Members) -> T) -> T {
        let mut result = None;
        let has_changed = self.members.send_if_modified(|members| {
            let before = members.clone();
            result = Some(change(members));
            *members != before
        });
        if has_changed {
            self.update_entries();
        }
        result.expect("the change was made")
    }

    /// Lists all members as peers. Drops the removed ones, unless they have just connected.
    pub(super) fn update_entries(&self) {
        let addresses = self.addresses();
        let members = self.members.borrow().clone();
        self.modify(|entries| {
            entries.retain(|name, entry| entry.current_link().is_some() || !is_removed(&members, name));
            for (name, address) in addresses {
                entries.entry(name).or_insert_with_key(Entry::new).status.address = address;
            }
        });
    }
}

fn is_removed(members: &Members, name: &NodeName) -> bool {
    members.is_name_removed(name.name(), name.region())
}

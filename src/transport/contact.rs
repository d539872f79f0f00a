//! Which regions a node still hears.

use std::collections::{BTreeMap, BTreeSet};

use playmark_core::crdt::{Region, ReplicaId};

use crate::peers::{Entry, Peers};

/// Whether the writes of a region can reach this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Contact {
    /// This node or one of its peers has a link to a member there.
    Linked,
    /// No link is left, and the last one ended because that member shut down.
    ShutDown,
    /// No link is left, for any other reason.
    Lost,
}

impl Peers {
    /// The replicas to which this node or one of its peers has a link.
    pub(super) fn reachable(&self) -> BTreeSet<ReplicaId> {
        let mut reachable = BTreeSet::new();
        for current in self.entries.borrow().values().filter_map(Entry::current_link) {
            reachable.insert(current.hello.replica);
            reachable.extend(&current.update.links);
        }
        reachable
    }

    /// Returns the contact with each region that has other members.
    ///
    /// The node's own region counts as linked while the node has any link. It is then not the one that
    /// is isolated.
    pub(super) fn contacts(&self) -> BTreeMap<Region, Contact> {
        let linked = self.reachable();
        // When the last link to each region ended, and how.
        let mut last_ends = BTreeMap::new();
        for (name, entry) in &*self.entries.borrow() {
            if entry.current_link().is_none() && entry.status.replica.is_some() {
                let end = (entry.status.since, entry.has_shut_down);
                let last = last_ends.entry(name.region().clone()).or_insert(end);
                *last = end.max(*last);
            }
        }

        let own_region = self.name.region();
        let mut contacts = BTreeMap::new();
        for (replica, member) in self.members.borrow().iter() {
            if member.has_name(self.name.name(), own_region) {
                continue;
            }
            let contact =
                contacts.entry(member.region.clone()).or_insert(match last_ends.get(&member.region) {
                    Some((_, true)) => Contact::ShutDown,
                    Some((_, false)) | None => Contact::Lost,
                });
            if linked.contains(&replica) || member.region == *own_region && !linked.is_empty() {
                *contact = Contact::Linked;
            }
        }
        contacts
    }
}

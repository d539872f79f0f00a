//! Decides which cell handles a request.

use super::{Cell, CellDescriptor, CellState, Layout, ShardRange};

/// How a request has reached a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::IntoStaticStr, strum::EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum Hop {
    /// From a client or a load balancer.
    Client,
    /// From a node whose layout has this cell first.
    Forwarded,
    /// From a retired cell to its successor. It proves that the switch has happened.
    PassedOn,
}

/// Where a request goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Destination<'a> {
    /// This node handles it.
    Here,
    /// Another cell, which the request reaches by this hop.
    Cell(&'a Cell, Hop),
}

/// A layout and a descriptor that agree.
#[derive(Clone, Copy, Debug)]
pub struct CellRouter<'a> {
    layout: &'a Layout,
    own: &'a Cell,
    descriptor: &'a CellDescriptor,
}

impl<'a> CellRouter<'a> {
    /// Creates the router of a node in the cluster `name`.
    ///
    /// # Errors
    /// See [`Contradiction`].
    pub fn new(
        layout: &'a Layout,
        name: &str,
        descriptor: &'a CellDescriptor,
    ) -> Result<Self, Contradiction> {
        let Some(own) = layout.find(name) else { return Err(Contradiction::NotListed(name.to_owned())) };
        if own.shards != descriptor.shards {
            return Err(Contradiction::OtherShards { listed: own.shards, stored: descriptor.shards });
        }
        if let Some(earlier) =
            layout.predecessors(own).find(|cell| !descriptor.predecessors.contains(&cell.name))
        {
            return Err(Contradiction::NoSuccessorOf(earlier.name.clone()));
        }
        if descriptor.state == CellState::Filling {
            let is_listed = |name: &String| layout.predecessors(own).any(|cell| cell.name == *name);
            if let Some(missing) = descriptor.predecessors.iter().find(|name| !is_listed(name)) {
                return Err(Contradiction::PredecessorMissing(missing.clone()));
            }
        }
        if descriptor.state == CellState::Retired
            && !layout.successors(own).map(|cell| &cell.name).eq(&descriptor.successors)
        {
            return Err(Contradiction::OtherSuccessors(descriptor.successors.clone()));
        }
        Ok(Self { layout, own, descriptor })
    }

    /// The cell of this node.
    pub fn own(&self) -> &'a Cell {
        self.own
    }

    /// Routes a request for a profile with this shard.
    ///
    /// # Errors
    /// The sender's layout differs from this one. Another hop might never end.
    ///
    /// # Panics
    /// Panics unless the shard is below [`SHARDS`](crate::crdt::SHARDS).
    pub fn route(&self, shard: u16, hop: Hop) -> Result<Destination<'a>, Misrouted> {
        let to_first = || Destination::Cell(self.layout.first_with_shard(shard), Hop::Forwarded);
        if !self.own.shards.contains(shard) {
            return if hop == Hop::Client { Ok(to_first()) } else { Err(Misrouted::OtherShard(shard)) };
        }
        match (self.descriptor.state, hop) {
            (CellState::Serving, _) | (CellState::Filling, Hop::PassedOn) => Ok(Destination::Here),
            // Only the predecessor knows whether the switch has happened.
            (CellState::Filling, Hop::Client) => Ok(to_first()),
            (CellState::Filling, Hop::Forwarded) => Err(Misrouted::StillFilling),
            (CellState::Retired, Hop::Client | Hop::Forwarded) => {
                let successor = self.layout.successors(self.own).find(|cell| cell.shards.contains(shard));
                Ok(Destination::Cell(successor.expect("successors have all shards"), Hop::PassedOn))
            }
            (CellState::Retired, Hop::PassedOn) => Err(Misrouted::RetiredAgain),
        }
    }
}

/// Why a layout does not fit the cell of a node. The node must not serve with it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Contradiction {
    #[error("no cell matches this node's cluster name: list {0} or correct `cluster`")]
    NotListed(String),
    #[error(
        "it assigns shards {listed} to this cell, which permanently owns {stored}: to move shards, list new \
         cells after the old ones and run `playmark reshard`"
    )]
    OtherShards { listed: ShardRange, stored: ShardRange },
    #[error("it lists {0} before this cell, which was not created to replace it: list old cells first")]
    NoSuccessorOf(String),
    #[error(
        "it lists this cell as the old one, but the cell has never stored anything: list old cells first; \
         an empty cluster does not need `playmark reshard`"
    )]
    NewBeforeOld,
    #[error(
        "this cell is still missing data from {0}: keep that cell listed before it until `playmark reshard` \
         finishes"
    )]
    PredecessorMissing(String),
    #[error("this cell is retired and forwards to {}: list exactly those cells after it, in that order", .0.join(", "))]
    OtherSuccessors(Vec<String>),
}

/// Why a node rejects a request of another node. Nothing was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Misrouted {
    #[error("it does not own shard {0}")]
    OtherShard(u16),
    #[error("it is still filling, so the cell it replaces must be listed before it")]
    StillFilling,
    #[error("it is retired, as is the cell it replaced")]
    RetiredAgain,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cells::layout::tests::layout;

    const SPLIT: &str = "demo=0-4095 a=0-2047 b=2048-4095";

    #[test]
    fn requests_follow_the_switch_within_two_hops() {
        let layout = layout(SPLIT).unwrap();
        let [demo, a, b] = layout.cells() else { panic!("there are three") };
        let filling = [a, b].map(|cell| CellDescriptor::for_new_cell(&layout, cell).unwrap());
        let serving = filling.clone().map(|descriptor| descriptor.serving());
        let retired = CellDescriptor::default().retired(&layout, demo);
        for (old, [descriptor_a, descriptor_b], expected) in [
            (&CellDescriptor::default(), &filling, ["demo", "a demo", "b demo"]),
            (&retired, &filling, ["demo a", "a demo a", "b demo a"]),
            (&retired, &serving, ["demo a", "a", "b demo a"]),
        ] {
            let descriptors = [("demo", old), ("a", descriptor_a), ("b", descriptor_b)];
            assert_eq!(["demo", "a", "b"].map(|entry| follow(&layout, &descriptors, entry)), expected);
        }
    }

    /// The cells that a request for shard 0 passes.
    fn follow(layout: &Layout, descriptors: &[(&str, &CellDescriptor)], entry: &str) -> String {
        let mut path = vec![entry];
        let mut hop = Hop::Client;
        loop {
            let (name, descriptor) = descriptors.iter().find(|(name, _)| Some(name) == path.last()).unwrap();
            let router = CellRouter::new(layout, name, descriptor).unwrap();
            let Destination::Cell(next, next_hop) = router.route(0, hop).unwrap() else {
                return path.join(" ");
            };
            path.push(&next.name);
            hop = next_hop;
        }
    }

    #[test]
    fn forwarded_request_is_never_sent_back() {
        let layout = layout(SPLIT).unwrap();
        let [demo, a, _] = layout.cells() else { panic!("there are three") };
        let filling = CellDescriptor::for_new_cell(&layout, a).unwrap();
        let router = CellRouter::new(&layout, "a", &filling).unwrap();
        assert_eq!(router.route(0, Hop::Forwarded), Err(Misrouted::StillFilling));
        assert_eq!(router.route(4_000, Hop::PassedOn), Err(Misrouted::OtherShard(4_000)));
        let retired = CellDescriptor::default().retired(&layout, demo);
        let router = CellRouter::new(&layout, "demo", &retired).unwrap();
        assert_eq!(router.route(0, Hop::PassedOn), Err(Misrouted::RetiredAgain));
    }

    #[test]
    fn layout_must_agree_with_the_descriptor() {
        let split = layout(SPLIT).unwrap();
        let [demo, a, _] = split.cells() else { panic!("there are three") };
        let whole = CellDescriptor::default();
        let filling = CellDescriptor::for_new_cell(&split, a).unwrap();
        let retired = whole.retired(&split, demo);
        for (text, name, descriptor, reason) in [
            ("a=0-2047 b=2048-4095", "demo", &whole, "no cell matches"),
            ("demo=0-2047 b=2048-4095", "demo", &whole, "it assigns shards 0-2047 to this cell"),
            ("a=0-2047 b=2048-4095 demo=0-4095", "demo", &whole, "it lists a before this cell"),
            ("a=0-2047 b=2048-4095", "a", &filling, "this cell is still missing data from demo"),
            ("demo=0-4095", "demo", &retired, "this cell is retired"),
            ("demo=0-4095 x=0-4095", "demo", &retired, "this cell is retired"),
        ] {
            let layout = layout(text).unwrap();
            let error = CellRouter::new(&layout, name, descriptor).expect_err(text).to_string();
            assert!(error.starts_with(reason), "{text}: {error}");
        }
    }
}

//! Answers the steps of a comparison from committed state.

use std::{
    collections::BTreeMap,
    task::{Poll, ready},
};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    AntiEntropy, RoundSnapshot,
    digest::{SHARDS_PER_GROUP, hash_vector},
    leaf::Differences,
    scan::{LeafReader, has_uncovered_writes},
};
use crate::{
    crdt::{Monotonic, ReplicaId, SHARDS, VersionVector},
    replica::{Leaf, SetDigest, ShardSet, Step, core::Core},
    store::StoreError,
};

/// Maximum number of groups that one comparison narrows down: 22 KiB of digests. Later ones find the
/// others.
const GROUPS_MAX: usize = 16;

/// Maximum number of shards that one comparison narrows down: 180 KiB of digests.
const SHARDS_MAX: usize = 128;

/// A comparison adds no further shard if its shards have this many registers. Both sides read all of
/// them, and a shard that is written meanwhile is left out.
const REGISTERS_READ_MAX: u64 = 32_768;

/// Maximum size of the keys and stamps that one comparison sends, but at least one title: about 6,000
/// registers, half of the largest message, and four seconds on a link of 1 Mbit/s.
const ITEMS_BYTES_MAX: usize = 512 * 1024;

/// Maximum size of the local keys and stamps that the receiver reads for a comparison.
///
/// The limit exceeds [`ITEMS_BYTES_MAX`], so that a peer that has lost many registers gets them
/// back sooner. It still amounts to fewer than [`PENDING_REPAIRS_MAX`](super::PENDING_REPAIRS_MAX)
/// registers.
const READ_BYTES_MAX: usize = 768 * 1024;

/// Number of differing leaves from which the next comparison follows immediately.
const MANY_LEAVES: usize = 16;

/// The answer to a step. `None` if the data was written since the start.
type StepReply = Poll<Result<Option<Step>, StoreError>>;

impl AntiEntropy {
    /// Answers the last step of a peer. Returns `None` if there is no answer, or not before the
    /// next turn.
    pub(super) fn reply_to_step(
        &mut self,
        core: &mut Core,
        to: ReplicaId,
        is_comparable: bool,
        now: Monotonic,
    ) -> Result<Option<Step>, StoreError> {
        let round = self.rounds.get_mut(&to);
        let Some(received) = round.and_then(|round| round.received.take()) else { return Ok(None) };
        let reply = match &received {
            Step::Begin { .. } if !is_comparable => Poll::Ready(Ok(None)),
            Step::Begin { hash, total, vector } => {
                self.reply_to_begin(core, to, *hash, *total, vector.as_ref())
            }
            Step::RequestVector => self.begin_step(core, true).map_ok(Some),
            Step::InFlight { vector, shards } => self.reply_to_in_flight(core, to, vector, shards),
            Step::Total { shards, total } => Poll::Ready(Ok(self.reply_to_total(to, shards, *total))),
            Step::Groups(digests) => Poll::Ready(Ok(self.reply_to_groups(to, digests))),
            Step::Shards(groups) => Poll::Ready(Ok(self.reply_to_shards(to, groups))),
            Step::Leaves(shards) => self.reply_to_leaves(core, to, shards),
            Step::Items(theirs) => self.reply_to_items(core, to, theirs),
            Step::Equal | Step::Skipped => {
                let is_equal = received == Step::Equal;
                self.stats.rounds += 1;
                self.stats.equal_rounds += u64::from(is_equal);
                // During the first scrub, each comparison includes new shards.
                let factor = if is_equal && self.is_fully_scrubbed() { 2 } else { 1 };
                self.end_round(to, |interval| interval * factor, now);
                return Ok(None);
            }
            // Already handled when it arrived.
            Step::Request(_) => return Ok(None),
        };
        let Poll::Ready(step) = reply? else {
            if let Some(round) = self.rounds.get_mut(&to) {
                round.received = Some(received);
            }
            return Ok(None);
        };
        let step = step.unwrap_or(Step::Skipped);
        if matches!(step, Step::Equal | Step::Skipped | Step::Request(_)) {
            // Both sides count a completed comparison.
            self.stats.rounds += 1;
            self.stats.equal_rounds += u64::from(matches!(step, Step::Equal));
            self.end_round(to, |interval| interval, now);
        }
        Ok(Some(step))
    }

    fn reply_to_begin(
        &mut self,
        core: &mut Core,
        to: ReplicaId,
        hash: u64,
        total: Option<SetDigest>,
        vector: Option<&VersionVector>,
    ) -> StepReply {
        if self.rounds.get(&to).is_none_or(|round| round.search.is_none()) {
            let is_equal = hash == hash_vector(core.vector()) && !ready!(has_uncovered_writes(core))?;
            if is_equal && total.is_some() && total == self.total() {
                return Poll::Ready(Ok(Some(Step::Equal)));
            }
        }
        let Some(vector) = vector else { return Poll::Ready(Ok(Some(Step::RequestVector))) };
        let Some(shards) = ready!(self.shards_in_flight(core, to, vector))? else {
            return Poll::Ready(Ok(None));
        };
        self.set_snapshot(to, shards.clone());
        Poll::Ready(Ok(Some(Step::InFlight { vector: core.vector().clone(), shards })))
    }

    fn reply_to_in_flight(
        &mut self,
        core: &mut Core,
        to: ReplicaId,
        vector: &VersionVector,
        theirs: &ShardSet,
    ) -> StepReply {
        let Some(shards) = ready!(self.shards_in_flight(core, to, vector))? else {
            return Poll::Ready(Ok(None));
        };
        let mut excluded = theirs.clone();
        excluded.merge(&shards);
        let total = self.digests.shard_digests().total(&excluded);
        self.set_snapshot(to, excluded);
        Poll::Ready(Ok(Some(Step::Total { shards, total })))
    }

    fn reply_to_total(&mut self, to: ReplicaId, theirs: &ShardSet, total: SetDigest) -> Option<Step> {
        let snapshot = self.rounds.get_mut(&to)?.snapshot.as_mut()?;
        snapshot.excluded.merge(theirs);
        let ours = snapshot.shard_digests.total(&snapshot.excluded);
        if ours != total {
            return Some(Step::Groups(snapshot.shard_digests.groups(&snapshot.excluded)));
        }
        // Without registers, nothing was compared.
        if ours == SetDigest::default() { None } else { Some(Step::Equal) }
    }

    fn reply_to_groups(&self, to: ReplicaId, theirs: &[SetDigest]) -> Option<Step> {
        let round = self.rounds.get(&to)?;
        let RoundSnapshot { shard_digests, excluded } = round.snapshot.as_ref()?;
        let mut differing = Vec::new();
        for (group, ours) in (0..).zip(shard_digests.groups(excluded)) {
            if theirs.get(usize::from(group)).is_some_and(|theirs| *theirs != ours) {
                differing.push(group);
            }
        }
        // Each comparison begins at another group, so that two peers rarely repair the same registers.
        let first = xxh3_64_with_seed(to.as_bytes(), round.number).checked_rem(differing.len() as u64)?;
        differing.rotate_left(usize::try_from(first).expect("a remainder is small"));
        differing.truncate(GROUPS_MAX);
        let groups = differing.into_iter().map(|group| (group, shard_digests.group(group, excluded)));
        Some(Step::Shards(groups.collect()))
    }

    fn reply_to_shards(&self, to: ReplicaId, theirs: &[(u16, Vec<SetDigest>)]) -> Option<Step> {
        let mut leaves = Vec::new();
        let mut registers: u64 = 0;
        for (group, digests) in theirs {
            if *group >= SHARDS / SHARDS_PER_GROUP {
                continue;
            }
            for (shard, theirs) in (group * SHARDS_PER_GROUP..SHARDS).zip(digests) {
                let ours = self.digests.shard_digests().shard(shard);
                let has_room = leaves.len() < SHARDS_MAX && registers < REGISTERS_READ_MAX;
                if has_room && ours != *theirs && self.is_shard_unchanged(to, shard) {
                    registers = registers.saturating_add(ours.count().max(theirs.count()));
                    leaves.push((shard, self.digests.leaves(shard).all()));
                }
            }
        }
        if leaves.is_empty() { None } else { Some(Step::Leaves(leaves)) }
    }

    /// Sends the registers of the leaves that differ. If those of a shard are too many, each comparison
    /// sends another part of them.
    fn reply_to_leaves(
        &mut self,
        core: &mut Core,
        to: ReplicaId,
        theirs: &[(u16, Vec<SetDigest>)],
    ) -> StepReply {
        let items = ready!(self.read_leaves(core, to, |anti_entropy| {
            LeafReader::new(anti_entropy.differing_leaves(to, theirs), ITEMS_BYTES_MAX)
        }))?;
        let Some(last) = items.last() else { return Poll::Ready(Ok(None)) };
        for leaf in &items {
            match &leaf.up_to {
                Some(end) => self.truncated.insert((to, leaf.shard), end.clone()),
                None => self.truncated.remove(&(to, leaf.shard)),
            };
        }
        self.has_found_difference = true;
        if let Some(round) = self.rounds.get_mut(&to) {
            round.has_many_differences = items.len() >= MANY_LEAVES || last.up_to.is_some();
        }
        Poll::Ready(Ok(Some(Step::Items(items))))
    }

    /// Compares registers with those of a peer. Reissues those in which this replica is ahead, and
    /// requests the others.
    fn reply_to_items(&mut self, core: &mut Core, to: ReplicaId, theirs: &[Leaf]) -> StepReply {
        // A faulty peer can repeat a leaf. Only one of them counts.
        let theirs: BTreeMap<_, _> = theirs.iter().map(|leaf| ((leaf.shard, leaf.leaf), leaf)).collect();
        let ours = ready!(self.read_leaves(core, to, |_| {
            LeafReader::new(theirs.values().map(|leaf| leaf.range()).collect(), READ_BYTES_MAX)
        }))?;
        let mut differences = Differences::default();
        for ours in &ours {
            if let Some(theirs) = theirs.get(&(ours.shard, ours.leaf)) {
                ours.compare(theirs, &mut differences);
            }
        }
        let Differences { ahead, behind } = differences;
        self.has_found_difference = true;
        self.stats.mismatches += u64::try_from(ahead.len()).unwrap_or(u64::MAX);
        self.queue_repairs(ahead);
        Poll::Ready(Ok(Some(Step::Request(behind))))
    }

    fn set_snapshot(&mut self, peer: ReplicaId, excluded: ShardSet) {
        let snapshot = RoundSnapshot { shard_digests: self.digests.shard_digests().clone(), excluded };
        if let Some(round) = self.rounds.get_mut(&peer) {
            round.snapshot = Some(snapshot);
        }
    }

    /// The leaves that differ from a peer's, still empty. Those of a shard that was cut last time
    /// continue there.
    fn differing_leaves(&self, from: ReplicaId, theirs: &[(u16, Vec<SetDigest>)]) -> Vec<Leaf> {
        let mut leaves = Vec::new();
        for (shard, theirs) in theirs.iter().take(SHARDS_MAX) {
            if !self.is_shard_unchanged(from, *shard) {
                continue;
            }
            let after = self.truncated.get(&(from, *shard));
            for (leaf, ours) in (0..).zip(self.digests.leaves(*shard).all()) {
                if theirs.get(usize::from(leaf)) != Some(&ours) {
                    leaves.push(Leaf::new(*shard, leaf, after.cloned()));
                }
            }
        }
        leaves
    }
}

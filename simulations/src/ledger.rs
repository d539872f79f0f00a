//! Records every write that any node has committed.

use std::collections::{BTreeMap, BTreeSet};

use playmark_core::{
    crdt::{Dot, Key, Origin, RegisterValue, Stamp, TitleId, Version, VersionVector},
    playback::Write,
};

/// The ledger of a run. Replicas do not see it.
#[derive(Default, Debug)]
pub(crate) struct Ledger {
    // Invariant: the versions of each origin strictly increase.
    origins: BTreeMap<Origin, Vec<WriteRecord>>,
    fork: Option<Fork>,
    /// The greatest deferred heartbeat of each key that a node has dropped, because the register was gone.
    dropped: BTreeMap<Key, Stamp>,
}

/// An origin whose running node was restored to an earlier state, and continued from there.
#[derive(Debug)]
pub(crate) struct Fork {
    pub(crate) origin: Origin,
    /// Its own version in the restored state.
    shared: Version,
    /// Writes after that state, before it was restored.
    discarded: Vec<WriteRecord>,
    /// Versions at which its commits ended since.
    commits: BTreeSet<Version>,
    /// Whether a peer mistook the writes since then for those before. Only anti-entropy can find
    /// what is missing then, so it may report differences.
    is_mixed: bool,
}

/// One write.
#[derive(Clone, Debug)]
pub(crate) struct WriteRecord {
    pub(crate) version: Version,
    pub(crate) key: Key,
    pub(crate) stamp: Stamp,
    pub(crate) value: RegisterValue,
}

impl WriteRecord {
    pub(crate) fn new(write: &Write, version: Version) -> Self {
        let Write { key, stamp, value } = write.clone();
        Self { version, key, stamp, value }
    }
}

impl Ledger {
    pub(crate) fn last_version(&self, origin: Origin) -> Version {
        self.records_of(origin).last().map_or(Version::ZERO, |record| record.version)
    }

    /// Records a write. The caller has checked that versions increase.
    pub(crate) fn append(&mut self, origin: Origin, record: WriteRecord) {
        self.origins.entry(origin).or_default().push(record);
    }

    /// Records that a node has dropped a deferred heartbeat. The caller has checked that its register is gone.
    pub(crate) fn record_drop(&mut self, key: &Key, stamp: Stamp) {
        let greatest = self.dropped.entry(key.clone()).or_default();
        *greatest = stamp.max(*greatest);
    }

    /// Whether a node has dropped this heartbeat, or a later one in its place.
    pub(crate) fn is_dropped(&self, key: &Key, stamp: Stamp) -> bool {
        self.dropped.get(key).is_some_and(|greatest| stamp <= *greatest)
    }

    /// Whether a node has dropped a heartbeat of this title.
    pub(crate) fn has_dropped_from(&self, title: &TitleId) -> bool {
        self.dropped.keys().any(|key| key.title == *title)
    }

    /// The write of a dot. A forked origin can have two.
    pub(crate) fn find(&self, dot: Dot) -> impl Iterator<Item = &WriteRecord> {
        let records = self.records_of(dot.origin);
        let position = records.binary_search_by_key(&dot.version, |record| record.version).ok();
        let of_fork = self.fork_of(dot.origin).map_or(&[][..], |fork| &fork.discarded);
        let discarded = of_fork.iter().filter(move |record| record.version == dot.version);
        position.map(|index| &records[index]).into_iter().chain(discarded)
    }

    /// Records that an origin was restored to the state in which its version was `up_to`.
    pub(crate) fn restore(&mut self, origin: Origin, up_to: Version) {
        let records = self.origins.entry(origin).or_default();
        let discarded = records.split_off(records.partition_point(|record| record.version <= up_to));
        self.fork =
            Some(Fork { origin, shared: up_to, discarded, commits: BTreeSet::new(), is_mixed: false });
    }

    pub(crate) fn fork(&self) -> Option<&Fork> {
        self.fork.as_ref()
    }

    /// Whether a peer mixed up the writes of the two runs of a fork.
    pub(crate) fn is_mixed(&self) -> bool {
        self.fork().is_some_and(|fork| fork.is_mixed)
    }

    /// The writes of both runs of a fork, after their shared state.
    pub(crate) fn writes_of_fork<'a>(&'a self, fork: &'a Fork) -> impl Iterator<Item = &'a WriteRecord> {
        let since = self.records_of(fork.origin).iter().filter(|record| record.version > fork.shared);
        since.chain(&fork.discarded)
    }

    /// Titles written under the forked origin since it was restored.
    pub(crate) fn titles_since_restore(&self) -> Vec<TitleId> {
        let Some(fork) = &self.fork else { return Vec::new() };
        let since = self.records_of(fork.origin).iter().filter(|record| record.version > fork.shared);
        since.map(|record| record.key.title.clone()).collect()
    }

    fn fork_of(&self, origin: Origin) -> Option<&Fork> {
        self.fork().filter(|fork| fork.origin == origin)
    }

    /// Records a commit under the forked origin. If the other run had a commit that ended at the
    /// same version, peers mix up the two even without a feed.
    pub(crate) fn record_commit(&mut self, origin: Origin, up_to: Version) {
        if let Some(fork) = self.fork.as_mut().filter(|fork| fork.origin == origin && fork.shared < up_to) {
            fork.commits.insert(up_to);
            fork.is_mixed |= fork.discarded.iter().any(|record| record.version == up_to);
        }
    }

    /// Records that a replica is fed a span, which may start or end at a commit of the restored
    /// run.
    pub(crate) fn record_feed(&mut self, origin: Origin, after: Version, up_to: Version) {
        if let Some(fork) = self.fork.as_mut().filter(|fork| fork.origin == origin) {
            fork.is_mixed |= fork.commits.contains(&after) || fork.commits.contains(&up_to);
        }
    }

    /// Writes in `(after, up_to]` that a replica with `up_to` must hold. Empty for a forked origin.
    pub(crate) fn between(&self, origin: Origin, after: Version, up_to: Version) -> &[WriteRecord] {
        let records = if self.fork_of(origin).is_some() { &[] } else { self.records_of(origin) };
        let first = records.partition_point(|record| record.version <= after);
        let end = records.partition_point(|record| record.version <= up_to);
        &records[first..end.max(first)]
    }

    /// All writes, except those that a fork has discarded.
    pub(crate) fn all(&self) -> impl Iterator<Item = &WriteRecord> {
        self.origins.values().flatten()
    }

    /// All writes that a vector covers.
    pub(crate) fn covered<'a>(
        &'a self,
        vector: &'a VersionVector,
    ) -> impl Iterator<Item = (Origin, &'a WriteRecord)> + 'a {
        vector.iter().flat_map(move |(&origin, &up_to)| {
            self.between(origin, Version::ZERO, up_to).iter().map(move |record| (origin, record))
        })
    }

    fn records_of(&self, origin: Origin) -> &[WriteRecord] {
        self.origins.get(&origin).map_or(&[], Vec::as_slice)
    }
}

//! An in-memory store that can simulate power cuts.
//!
//! The simulator runs on it, so it tracks which batches a power cut would lose. Each unsynced batch
//! keeps the data that it replaced. A power cut restores that data, latest batch first.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::{
        Bound::{Excluded, Included, Unbounded},
        ControlFlow, Range,
    },
};

use crate::{
    crdt::{
        ContentId, Dot, IndexEntry, Key, Origin, ProfileId, Register, Slot, Span, TitleId, Version,
        VersionVector,
    },
    store::{
        Batch, CommitMode, JournalEdit, Read, Record, RecordNumber, RegisterChanges, Store, StoreError,
        TableBatch, Tables, TitleRegisters, get_slot,
    },
};

/// Maximum number of unsynced batches. Beyond it, the oldest counts as synced.
///
/// Operating systems also write back after a while. The simulator syncs long before this limit.
pub const UNSYNCED_BATCHES_MAX: usize = 65_536;

/// An in-memory store.
///
/// The end of a process loses nothing, as with the page cache ([`CommitMode::Buffered`]). To
/// simulate a power cut, call [`MemoryStore::lose_unsynced`].
#[derive(Clone, Default, Debug)]
pub struct MemoryStore {
    registers: BTreeMap<Key, Register>,
    changes: BTreeMap<(Origin, Version), IndexEntry>,
    vector: VersionVector,
    metadata: BTreeMap<String, Vec<u8>>,
    journal: BTreeMap<RecordNumber, Vec<u8>>,
    // Oldest first. Invariant: undoing them from last to first restores the synced state.
    unsynced: VecDeque<Undo>,
    next_commit: Option<FailedCommit>,
}

/// The outcome of a commit that a test makes fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailedCommit {
    /// The batch is not stored.
    NotStored,
    /// The batch is stored but not synced, whatever the requested durability.
    Stored,
}

/// The data that a batch replaced.
#[derive(Clone, Debug)]
struct Undo {
    registers: Vec<(Key, Option<Register>)>,
    changes: Vec<((Origin, Version), Option<IndexEntry>)>,
    // `None` if the batch did not change it.
    vector: Option<VersionVector>,
    metadata: Vec<(String, Option<Vec<u8>>)>,
    journal: Vec<(RecordNumber, Option<Vec<u8>>)>,
}

impl MemoryStore {
    /// All registers with a valid checksum, ordered by key.
    pub fn registers(&self) -> impl Iterator<Item = (&Key, &Register)> {
        self.registers.iter().filter(|&(key, register)| register.has_valid_checksum(key))
    }

    /// All entries of the change index, ordered by origin and version.
    pub fn entries(&self) -> impl Iterator<Item = (Origin, Version, &IndexEntry)> {
        self.changes.iter().map(|(&(origin, version), entry)| (origin, version, entry))
    }

    /// Number of batches that a power cut would lose.
    pub fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    /// Simulates the end of a concurrent sync, which covers only the oldest unsynced `batches`.
    pub fn sync_oldest(&mut self, batches: usize) {
        self.unsynced.drain(..batches.min(self.unsynced.len()));
    }

    /// Simulates a power cut that loses all unsynced batches except the first `keep`.
    ///
    /// Returns the number of lost batches. The remaining ones count as synced.
    pub fn lose_unsynced(&mut self, keep: usize) -> usize {
        let lost = self.unsynced.len().saturating_sub(keep);
        for undo in self.unsynced.split_off(self.unsynced.len() - lost).into_iter().rev() {
            self.undo(undo);
        }
        self.unsynced.clear();
        lost
    }

    /// Makes the next commit fail.
    pub fn fail_next_commit(&mut self, outcome: FailedCommit) {
        self.next_commit = Some(outcome);
    }

    fn write(&mut self, batch: &Batch, journal: &JournalEdit, mode: CommitMode) -> Result<(), StoreError> {
        let failure = self.next_commit.take();
        if failure != Some(FailedCommit::NotStored) {
            self.apply(batch, journal);
        }
        if let Some(outcome) = failure {
            return Err(StoreError::Io(format!("injected commit failure: {outcome:?}")));
        }
        match mode {
            CommitMode::Buffered => Ok(()),
            CommitMode::Synced => self.sync(),
        }
    }

    fn apply(&mut self, batch: &Batch, edit: &JournalEdit) {
        let mut metadata = Vec::new();
        for (name, value) in &batch.metadata {
            metadata.push((name.clone(), self.metadata.insert(name.clone(), value.clone())));
        }
        let mut registers = Vec::with_capacity(batch.registers.len());
        for (key, register) in batch.registers.iter() {
            registers.push((key.clone(), replace(&mut self.registers, key, register.clone())));
        }
        let mut changes = Vec::with_capacity(batch.changes.len());
        for (Dot { origin, version }, key) in &batch.changes {
            let entry = (*origin, *version);
            changes.push((entry, replace(&mut self.changes, entry, key.clone())));
        }
        let mut journal = Vec::new();
        while let Some(first) = self.journal.first_entry()
            && edit.remove_before.is_some_and(|before| *first.key() < before)
        {
            let (number, bytes) = first.remove_entry();
            journal.push((number, Some(bytes)));
        }
        if let Some(Record { number, bytes }) = &edit.append {
            journal.push((*number, self.journal.insert(*number, bytes.clone())));
        }
        let vector = if batch.vector.is_empty() { None } else { Some(self.vector.clone()) };
        let undo = Undo { registers, changes, vector, metadata, journal };
        self.vector.merge(&batch.vector);
        self.unsynced.push_back(undo);
        if self.unsynced.len() > UNSYNCED_BATCHES_MAX {
            self.unsynced.pop_front();
        }
    }

    fn undo(&mut self, undo: Undo) {
        for (key, before) in undo.registers {
            replace(&mut self.registers, key, before);
        }
        // Backwards, because a batch can change an entry twice.
        for (entry, before) in undo.changes.into_iter().rev() {
            replace(&mut self.changes, entry, before);
        }
        for (number, before) in undo.journal {
            replace(&mut self.journal, number, before);
        }
        if let Some(before) = undo.vector {
            self.vector = before;
        }
        for (name, before) in undo.metadata {
            replace(&mut self.metadata, name, before);
        }
    }
}

impl Read for MemoryStore {
    fn register(&self, key: &Key) -> Result<Option<Register>, StoreError> {
        Ok(self.registers.get(key).filter(|register| register.has_valid_checksum(key)).cloned())
    }

    fn title(&self, title: &TitleId) -> Result<Vec<(Slot, Register)>, StoreError> {
        let mut registers = Vec::new();
        for (key, register) in self.registers.range(title.key(Slot::FIRST)..=title.key(Slot::LAST)) {
            if register.has_valid_checksum(key) {
                registers.push((key.slot, register.clone()));
            }
        }
        Ok(registers)
    }

    fn titles(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        limit: usize,
    ) -> Result<Vec<TitleId>, StoreError> {
        let profile = profile.clone();
        let mut lower_bound = match after {
            Some(after) => {
                Excluded(TitleId { profile: profile.clone(), content: after.clone() }.key(Slot::LAST))
            }
            None => {
                Included(TitleId { profile: profile.clone(), content: min_content_id() }.key(Slot::FIRST))
            }
        };
        let mut titles = Vec::new();
        while titles.len() < limit
            && let Some((key, _)) = self.registers.range((lower_bound, Unbounded)).next()
            && key.title.profile == profile
        {
            lower_bound = Excluded(key.title.key(Slot::LAST));
            titles.push(key.title.clone());
        }
        Ok(titles)
    }

    fn titles_with_registers(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        limit: usize,
    ) -> Result<Vec<TitleRegisters>, StoreError> {
        let mut titles = Vec::new();
        let mut count = 0;
        for title in self.titles(profile, after, limit)? {
            let registers = self.title(&title)?;
            count += registers.len();
            titles.push(TitleRegisters { title, registers });
            if count >= limit {
                break;
            }
        }
        Ok(titles)
    }

    fn visit_titles(
        &self,
        shards: Range<u16>,
        after: Option<&TitleId>,
        visit: &mut dyn FnMut(TitleRegisters) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let after = after.map(|title| (title.profile.shard(), title));
        let mut titles = BTreeMap::<_, Vec<_>>::new();
        let mut last = None;
        for (key, register) in &self.registers {
            // Registers of a profile are adjacent, and computing the shard is the slowest step.
            let shard = match &last {
                Some((profile, shard)) if *profile == &key.title.profile => *shard,
                _ => key.title.profile.shard(),
            };
            last = Some((&key.title.profile, shard));
            if shards.contains(&shard) {
                let registers = titles.entry((shard, &key.title)).or_default();
                if register.has_valid_checksum(key) {
                    registers.push((key.slot, register));
                }
            }
        }
        for ((shard, title), registers) in titles {
            if after.is_some_and(|after| (shard, title) <= after) {
                continue;
            }
            let registers = registers.into_iter().map(|(slot, register)| (slot, register.clone())).collect();
            if visit(TitleRegisters { title: title.clone(), registers }).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn changes(&self, span: Span, limit: usize) -> Result<Vec<(Version, IndexEntry)>, StoreError> {
        if span.after >= span.up_to {
            return Ok(Vec::new());
        }
        let inside = (Excluded((span.origin, span.after)), Included((span.origin, span.up_to)));
        let entries = self.changes.range(inside).take(limit);
        Ok(entries.map(|(&(_, version), key)| (version, key.clone())).collect())
    }

    fn vector(&self) -> Result<VersionVector, StoreError> {
        Ok(self.vector.clone())
    }

    fn metadata(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.metadata.get(name).cloned())
    }
}

impl Store for MemoryStore {
    fn reader(&self) -> &dyn Read {
        self
    }

    fn commit(&mut self, batch: &Batch, mode: CommitMode) -> Result<(), StoreError> {
        self.write(batch, &JournalEdit::default(), mode)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.unsynced.clear();
        Ok(())
    }
}

impl Tables for MemoryStore {
    fn commit_with_journal(
        &mut self,
        batch: &TableBatch,
        journal: &JournalEdit,
        mode: CommitMode,
    ) -> Result<(), StoreError> {
        let mut registers = RegisterChanges::default();
        for (title, kept) in &batch.titles {
            for (key, _) in self.registers.range(title.key(Slot::FIRST)..=title.key(Slot::LAST)) {
                if get_slot(kept, key.slot).is_none() {
                    registers.insert(key.clone(), None);
                }
            }
            for (slot, register) in kept {
                let key = title.key(*slot);
                if self.registers.get(&key) != Some(register) {
                    registers.insert(key, Some(register.clone()));
                }
            }
        }
        let batch = Batch {
            registers,
            changes: batch.changes.clone(),
            vector: batch.vector.clone(),
            metadata: batch.metadata.clone(),
            ..Batch::default()
        };
        self.write(&batch, journal, mode)
    }

    fn records(&self, from: RecordNumber, limit: usize) -> Result<Vec<Record>, StoreError> {
        let records = self.journal.range(from..).take(limit);
        Ok(records.map(|(&number, bytes)| Record { number, bytes: bytes.clone() }).collect())
    }

    fn last_record(&self) -> Result<Option<RecordNumber>, StoreError> {
        Ok(self.journal.last_key_value().map(|(&number, _)| number))
    }

    fn last_entry(&self, origin: Origin) -> Result<Option<Version>, StoreError> {
        let mut entries = self.changes.range((origin, Version::ZERO)..=(origin, Version::from_u64(u64::MAX)));
        Ok(entries.next_back().map(|(&(_, version), _)| version))
    }
}

/// The least content id that a client can use: no character but control ones is below a space.
fn min_content_id() -> ContentId {
    ContentId::parse(" ").expect("a space is an id")
}

fn replace<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata_batch(text: &str) -> Batch {
        let mut batch = Batch::default();
        batch.metadata.insert("value".into(), text.into());
        batch
    }

    fn read_metadata(store: &MemoryStore) -> Option<String> {
        let value = store.metadata("value").unwrap();
        value.map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn power_cut_keeps_synced_batches_and_the_given_number_of_others() {
        for (keep, lost, stored) in [(0, 3, "synced"), (1, 2, "a"), (2, 1, "b"), (3, 0, "c"), (9, 0, "c")] {
            let mut store = MemoryStore::default();
            store.commit(&metadata_batch("synced"), CommitMode::Synced).unwrap();
            for text in ["a", "b", "c"] {
                store.commit(&metadata_batch(text), CommitMode::Buffered).unwrap();
            }
            assert_eq!(store.unsynced(), 3);
            assert_eq!(store.lose_unsynced(keep), lost);
            assert_eq!(read_metadata(&store).as_deref(), Some(stored), "keeping {keep}");
            assert_eq!(store.unsynced(), 0);
        }
    }

    #[test]
    fn power_cut_restores_the_data_that_a_lost_batch_replaced() {
        let title = TitleId::parse("ann", "film").unwrap();
        let key = title.key(Slot::FIRST);
        let origin = Origin::from_random(1);
        let first = Dot { origin, version: Version::from_u64(1) };
        let second = Dot { origin, version: Version::from_u64(2) };
        let register = Register::new(&key, crate::crdt::Stamp::default(), first, [1, 2].as_slice().into());
        let mut store = MemoryStore::default();
        let mut batch = Batch::default();
        batch.registers.insert(key.clone(), Some(register.clone()));
        batch.changes.push((first, Some(key.clone().into())));
        batch.vector.advance(origin, first.version);
        store.commit(&batch, CommitMode::Synced).unwrap();

        let mut lost = Batch::default();
        lost.registers.insert(key.clone(), None);
        lost.changes.push((first, None));
        lost.changes.push((second, Some(key.clone().into())));
        lost.vector.advance(origin, second.version);
        store.commit(&lost, CommitMode::Buffered).unwrap();
        assert_eq!(store.lose_unsynced(0), 1);

        assert_eq!(store.registers().collect::<Vec<_>>(), [(&key, &register)]);
        assert_eq!(store.entries().collect::<Vec<_>>(), [(origin, first.version, &key.into())]);
        assert_eq!(store.vector().unwrap(), batch.vector);
    }

    #[test]
    fn failed_commit_is_stored_or_not_but_never_synced() {
        for (outcome, stored) in [(FailedCommit::NotStored, None), (FailedCommit::Stored, Some("a"))] {
            let mut store = MemoryStore::default();
            store.fail_next_commit(outcome);
            store.commit(&metadata_batch("a"), CommitMode::Synced).expect_err("the failure was requested");
            assert_eq!(read_metadata(&store).as_deref(), stored);
            store.lose_unsynced(0);
            assert_eq!(read_metadata(&store), None);
            store.commit(&metadata_batch("b"), CommitMode::Buffered).expect("only one commit fails");
        }
    }

    #[test]
    fn concurrent_sync_leaves_later_batches_unsynced() {
        let mut store = MemoryStore::default();
        store.commit(&metadata_batch("a"), CommitMode::Buffered).unwrap();
        store.commit(&metadata_batch("b"), CommitMode::Buffered).unwrap();
        store.sync_oldest(1);
        assert_eq!(store.lose_unsynced(0), 1);
        assert_eq!(read_metadata(&store).as_deref(), Some("a"));
    }

    #[test]
    fn oldest_batch_counts_as_synced_beyond_the_limit() {
        let mut store = MemoryStore::default();
        for n in 0..=UNSYNCED_BATCHES_MAX {
            store.commit(&metadata_batch(&n.to_string()), CommitMode::Buffered).unwrap();
        }
        assert_eq!(store.lose_unsynced(0), UNSYNCED_BATCHES_MAX);
        assert_eq!(read_metadata(&store).as_deref(), Some("0"));
    }
}

//! What the write-back cache needs of the store behind it: a journal beside the sorted tables.

use crate::{
    crdt::{Origin, Version},
    store::{Batch, CommitMode, Read, Store, StoreError},
};

/// A store with a journal. Its reads see only the tables, and never what the journal's records contain.
pub trait Tables: Store + Read {
    /// Applies a batch to the tables and an edit to the journal, both or neither.
    ///
    /// # Errors
    /// As for [`Store::commit`].
    fn commit_with_journal(
        &mut self,
        batch: &Batch,
        journal: &JournalEdit,
        mode: CommitMode,
    ) -> Result<(), StoreError>;

    /// Writes the registers and index entries of a very large batch, which changes each entry at most once.
    ///
    /// Unlike a commit, it need not be atomic: the caller keeps its changes in the journal until the next sync.
    ///
    /// # Errors
    /// As for [`Store::commit`].
    fn load(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.commit(batch, CommitMode::Buffered)
    }

    /// The first `limit` records of the journal from a number on.
    fn records(&self, from: RecordNumber, limit: usize) -> Result<Vec<Record>, StoreError>;

    /// The number of the journal's last record, or `None` if it is empty.
    fn last_record(&self) -> Result<Option<RecordNumber>, StoreError>;

    /// The version of an origin's last entry in the change index, or `None` if it has none.
    fn last_entry(&self, origin: Origin) -> Result<Option<Version>, StoreError>;
}

/// The index of a record in the journal. Later records have greater numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RecordNumber(pub u64);

impl RecordNumber {
    /// The number of a store's first record.
    pub const FIRST: Self = Self(1);

    /// The number of the record after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A record of the journal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The record's index in the journal.
    pub number: RecordNumber,
    /// What a commit has changed, [encoded](super::encode_record).
    pub bytes: Vec<u8>,
}

/// What a commit changes in the journal. The default is nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JournalEdit {
    /// Removes all records before this one.
    pub remove_before: Option<RecordNumber>,
    /// Adds a record, whose number is greater than all others.
    pub append: Option<Record>,
}

impl JournalEdit {
    /// Returns whether the edit changes nothing.
    pub fn is_empty(&self) -> bool {
        self.remove_before.is_none() && self.append.is_none()
    }
}

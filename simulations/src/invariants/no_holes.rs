//! `vector[o] ≥ v` means that the store accounts for every write of `o` up to `v`.
//!
//! It holds the write or a greater one, or the write was pruned or deleted by rule. Only a replica
//! that still has the write can repair a hole, so there must never be one.
//!
//! The exception is a machine that is restored with its memory. A vector can then cover one of its
//! writes that the disk lacks. Feeds trust that vector, so whatever this write has replaced is missing
//! too, until a reissue or anti-entropy repairs it.

use super::{CommitContext, Violation};
use crate::{
    disk::{Change, DiskImage},
    ledger::{Ledger, WriteRecord},
    model,
};

/// Checks the versions that a commit covers, and that it lowers no register.
pub(super) fn check(context: &CommitContext<'_>) -> Result<(), Violation> {
    let CommitContext { commit, image, ledger, .. } = context;
    for change in &commit.changes {
        check_not_lowered(change, image)?;
    }
    for (&origin, &up_to) in &image.vector() {
        for record in ledger.between(origin, commit.vector_before.get(origin), up_to) {
            check_covered(image, ledger, record)?;
        }
    }
    Ok(())
}

/// Checks everything that a disk covers, after a power cut.
pub(crate) fn check_all(image: &DiskImage, ledger: &Ledger) -> Result<(), Violation> {
    ledger.covered(&image.vector()).try_for_each(|(_, record)| check_covered(image, ledger, record))
}

fn check_covered(image: &DiskImage, ledger: &Ledger, record: &WriteRecord) -> Result<(), Violation> {
    check_record(image, record)
        .or_else(|hole| if is_hidden_by_fork(image, ledger, record) { Ok(()) } else { Err(hole) })
}

/// Whether this disk covers and lacks a fork's write that may have replaced, pruned or deleted `record`.
fn is_hidden_by_fork(image: &DiskImage, ledger: &Ledger, record: &WriteRecord) -> bool {
    let Some(fork) = ledger.fork() else { return false };
    let covered = image.vector().get(fork.origin);
    let titles = [&record.key.title, &record.key.title.profile.profile_entry()];
    ledger.writes_of_fork(fork).any(|forked| {
        let may_replace = titles.contains(&&forked.key.title) && forked.stamp >= record.stamp;
        may_replace && forked.version <= covered && !model::accounts_for(image, forked)
    })
}

fn check_record(image: &DiskImage, record: &WriteRecord) -> Result<(), Violation> {
    if model::accounts_for(image, record) {
        return Ok(());
    }
    let current = image.register(&record.key).map(|register| (register.stamp, register.dot));
    let WriteRecord { version, key, stamp, .. } = record;
    let key = model::describe_key(key);
    let details = format!("{version} wrote {stamp:?} at {key}, but the store has {current:?}");
    Err(Violation::new("no_holes", details))
}

fn check_not_lowered(change: &Change, image: &DiskImage) -> Result<(), Violation> {
    let Some(before) = &change.before else {
        return Ok(());
    };
    let key = change.key.clone();
    let record =
        WriteRecord { version: before.dot.version, key, stamp: before.stamp, value: before.value.clone() };
    check_record(image, &record)
}

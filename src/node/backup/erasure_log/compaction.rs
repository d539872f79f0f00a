//! Decides which lines of an erasure log a compaction keeps.

use std::{
    fs::File,
    io::{self, BufWriter, Seek as _, Write as _},
    path::Path,
};

use playmark_core::{
    crdt::VersionVector,
    playback::{Write, slot::TOMBSTONE},
    store::{Read, StoreError},
};

use crate::backup::log_format::{LogLine, Watermark, visit_lines};

/// Copies the erasures that are not superseded, then the last watermark, and syncs the copy. Returns its size.
///
/// An invalid line is [`io::ErrorKind::InvalidData`].
pub(super) fn copy_compacted(
    log: &Path,
    copy: File,
    on_line: impl Fn(),
    is_superseded: impl Fn(&Write) -> io::Result<bool>,
) -> io::Result<u64> {
    let mut copy = BufWriter::new(copy);
    let mut last_watermark: Option<Watermark> = None;
    visit_lines(log, |line| {
        on_line();
        match line {
            LogLine::Erasure(erasure) => {
                if !is_superseded(&erasure.clone().into_write())? {
                    copy.write_all(erasure.into_line().as_bytes())?;
                }
            }
            LogLine::Watermark(mut watermark) => {
                // A retired cell forgets its predecessors.
                if let Some(last) = last_watermark.take().filter(|_| watermark.predecessors.is_empty()) {
                    watermark.predecessors = last.predecessors;
                }
                last_watermark = Some(watermark);
            }
        }
        Ok(())
    })?;
    if let Some(watermark) = last_watermark {
        copy.write_all(watermark.to_line().as_bytes())?;
    }
    let bytes = copy.stream_position()?;
    copy.into_inner()?.sync_all()?;
    Ok(bytes)
}

/// Whether a later erasure in the log covers all of this one.
pub(super) fn is_superseded(
    erasure: &Write,
    store: &impl Read,
    logged: &VersionVector,
) -> Result<bool, StoreError> {
    let Write { key, stamp, .. } = erasure;
    let profile_key = key.title.profile.profile_entry().key(TOMBSTONE);
    if *key != profile_key
        && let Some(tombstone) = store.register(&profile_key)?
        && tombstone.stamp >= *stamp
        && logged.covers(tombstone.dot)
    {
        return Ok(true);
    }
    Ok(store.register(key)?.is_some_and(|latest| latest.stamp > *stamp && logged.covers(latest.dot)))
}

//! Logs erasures next to the backups, so that restoring a backup does not bring erased data back.
//!
//! ```text
//! backup.dir/NAME.ID.erasures         erasures and watermarks, one per line, as JSON; synced
//! backup.dir/NAME.ID.erasures.upto    the version vector up to which the log is complete
//! ```
//!
//! A backup lacks the tombstones written after it, so a task follows the change index and logs each
//! one, whichever node accepted the erasure. A crash may leave duplicate lines, which are harmless.
//!
//! A stale copy of a log looks just like a log with no recent erasures, so the node also appends
//! *watermarks*, which record the time up to which the log is complete.
//!
//! `ID` is random and lasts as long as the file. Without it, a cluster rebuilt under the same names
//! after losing every disk would upload an empty log over the only copy of the old one.
//!
//! A log belongs to one cluster ID. If the store's ID changes, the node starts a new log.
//!
//! `backup.dir` may be on a volume that hangs, so the log holds the store only for individual reads
//! and never prevents a failed store from being reopened.

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
    sync::Weak,
    time::Duration,
};

use parking_lot::Mutex;
use playmark_core::{
    cells::CellDescriptor,
    crdt::{
        ContentId, Dot, IndexEntry, Key, Monotonic, Now, Origin, ProfileId, Register, Span, Stamp, TitleId,
        Version, VersionVector, WallTime, decode, encode,
    },
    membership::ClusterId,
    playback::{PartialErasure, PartialScope, Tombstone, Write, slot::TOMBSTONE},
    store::{Read, StoreError},
};
use playmark_util::{clock::Clock, durable};
use serde::{Deserialize, Serialize};

use crate::identity;

/// File extension of the erasure log.
pub(super) const ERASURES_EXTENSION: &str = "erasures";

/// Format version of the vector file.
const PROGRESS_FORMAT: u8 = 1;

/// Maximum number of index entries that are read at a time.
const ENTRIES_MAX: usize = 4_096;

/// Maximum line length, derived from the limits on ids.
const LINE_BYTES_MAX: u64 = 4_096;

/// Interval between watermarks while nothing is being erased.
pub(super) const WATERMARK_INTERVAL: Duration = Duration::from_mins(1);

/// Time without progress after which an update counts as hung. Most take milliseconds.
const HANG_TIMEOUT: Duration = Duration::from_secs(30);

/// Size below which only a purge compacts a log.
const COMPACTED_BYTES_MIN: u64 = 16 * 1024;

/// The erasure log of a node.
#[derive(Debug)]
pub(crate) struct ErasureLog {
    directory: PathBuf,
    node: String,
    cluster: String,
    /// The file that was used last, and its cluster.
    current: Mutex<Option<(PathBuf, ClusterId)>>,
    /// Held while appending to the file or compacting it.
    writer: Mutex<Writer>,
    /// Why the last attempt to write the log failed.
    error: Mutex<Option<String>>,
    clock: Clock,
    /// When the running update began or last read the store; `None` between updates.
    progressed_at: Mutex<Option<Monotonic>>,
}

/// Exclusive write access to the log file.
#[derive(Default, Debug)]
struct Writer {
    watermarked_at: Option<Monotonic>,
}

/// Whether an update of the log ends with a watermark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Watermarking {
    /// The node may be missing some of its peers' erasures.
    Never,
    /// After new erasures, or after [`WATERMARK_INTERVAL`].
    IfDue(Now),
    /// A backup is being taken at this time.
    Always(Now),
}

/// A line of the log.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum JsonLine {
    Erasure(LogRecord),
    Watermark(Watermark),
}

/// A parsed line.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum LogLine {
    Erasure {
        /// The write that replays the erasure.
        write: Write,
        /// When a node of the log's cluster accepted it.
        accepted_at: WallTime,
        /// The dot of a time range's erasure.
        dot: Option<Dot>,
    },
    Watermark(Watermark),
}

/// Certifies that the preceding lines include every erasure the node had received by its time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Watermark {
    pub(super) cluster: String,
    pub(super) cluster_id: ClusterId,
    pub(super) complete_ms: WallTime,
    /// The cells that this one replaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) predecessors: Vec<String>,
    /// The cells that replace this one, and log the later erasures of its profiles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) successors: Vec<String>,
}

/// The log line for one erasure.
#[derive(Serialize, Deserialize)]
struct LogRecord {
    profile: ProfileId,
    /// The title, if one was erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content: Option<ContentId>,
    /// The series or time range, if one was erased.
    #[serde(rename = "deletion", default, skip_serializing_if = "Option::is_none")]
    scope: Option<PartialScope>,
    /// The time of the request, if the erasure has a clock-skew margin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    requested_ms: Option<WallTime>,
    time_ms: WallTime,
    counter: u32,
    /// 32 hexadecimal digits.
    writer: String,
    /// When a node accepted the erasure. A closed profile's stamp is not a real time.
    accepted_ms: WallTime,
    /// The dot of a time range's erasure, which tells whether a backup already holds its blanks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dot: Option<String>,
}

impl LogRecord {
    /// Returns `None` if the register is not an erasure.
    fn new(key: &Key, register: &Register) -> Option<Self> {
        let TitleId { profile, content } = &key.title;
        let Stamp { time, counter, writer } = register.stamp;
        let is_profile = key.title.is_profile_entry();
        let mut scope = None;
        let mut tombstone = Tombstone::decode(register);
        if key.slot != TOMBSTONE {
            if !is_profile {
                return None;
            }
            let decoded = PartialErasure::decode(key.slot, register)?;
            scope = Some(decoded.scope);
            tombstone = decoded.tombstone;
        }
        Some(Self {
            profile: profile.clone(),
            content: if is_profile { None } else { Some(content.clone()) },
            requested_ms: Some(tombstone.requested_at).filter(|&requested_at| requested_at != time),
            dot: matches!(scope, Some(PartialScope::TimeRange(..))).then(|| register.dot.to_string()),
            scope,
            time_ms: time,
            counter,
            writer: format!("{:032x}", u128::from_be_bytes(writer)),
            accepted_ms: register.dot.version.wall(),
        })
    }

    /// The write that replays the erasure; `None` if the line is invalid.
    fn into_write(self) -> Option<Write> {
        let Self { profile, content, scope, requested_ms, time_ms: time, counter, writer, .. } = self;
        let writer = u128::from_str_radix(&writer, 16).ok()?.to_be_bytes();
        let tombstone =
            Tombstone { stamp: Stamp { time, counter, writer }, requested_at: requested_ms.unwrap_or(time) };
        if let Some(scope) = scope {
            return Some(PartialErasure { scope, tombstone }.to_write(&profile));
        }
        let title = match content {
            Some(content) => TitleId { profile, content },
            None => profile.profile_entry(),
        };
        Some(tombstone.to_write(&title))
    }
}

/// Visits each line and its text, except an incomplete last line, which will be logged again.
///
/// # Errors
/// Returns an error if the file cannot be read. An invalid line is an error too, named by its
/// number: skipping it could bring erased data back.
pub(super) fn visit_lines(
    file: &Path,
    mut visit: impl FnMut(LogLine, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut reader = BufReader::new(File::open(file)?);
    let mut text = Vec::new();
    for number in 1_u64.. {
        text.clear();
        (&mut reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut text)?;
        if !text.ends_with(b"\n") && reader.fill_buf()?.is_empty() {
            break;
        }
        let line = match serde_json::from_slice(&text) {
            Ok(JsonLine::Erasure(record)) => {
                let accepted_at = record.accepted_ms;
                let dot = record.dot.as_ref().and_then(|text| text.parse().ok());
                record.into_write().map(|write| LogLine::Erasure { write, accepted_at, dot })
            }
            Ok(JsonLine::Watermark(watermark)) => Some(LogLine::Watermark(watermark)),
            Err(_) => None,
        };
        let Some(line) = line else {
            return Err(io::Error::other(format!(
                "line {number} is not a valid erasure: correct or remove it"
            )));
        };
        visit(line, &text)?;
    }
    Ok(())
}

fn encode_line(line: &JsonLine) -> String {
    serde_json::to_string(line).expect("a line can be encoded as JSON") + "\n"
}

/// Length of the complete lines in bytes.
fn complete_len(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |last| last + 1)
}

impl ErasureLog {
    /// Creates the log of a node, without touching the directory yet.
    pub(crate) fn new(directory: &Path, node: &str, cluster: &str, clock: Clock) -> Self {
        Self {
            directory: directory.to_owned(),
            node: node.to_owned(),
            cluster: cluster.to_owned(),
            current: Mutex::default(),
            writer: Mutex::default(),
            error: Mutex::default(),
            clock,
            progressed_at: Mutex::default(),
        }
    }

    /// Why the log cannot be written. An idle node finds out with its next watermark.
    pub(crate) fn error(&self) -> Option<String> {
        let progressed_at = *self.progressed_at.lock();
        let waited = progressed_at.map_or(Duration::ZERO, |at| self.clock.now().mono.since(at));
        if waited >= HANG_TIMEOUT {
            return Some(format!("no response for {} s", waited.as_secs()));
        }
        self.error.lock().clone()
    }

    /// Updates the log, compacts it if it has doubled, and records the result for [`Self::error`].
    /// Takes and returns its size after the last compaction.
    pub(super) fn maintain(
        &self,
        store: &Weak<impl Read>,
        up_to: &VersionVector,
        watermarking: Watermarking,
        compacted_bytes: Option<u64>,
    ) -> io::Result<u64> {
        *self.progressed_at.lock() = Some(self.clock.now().mono);
        let result = self.file(store).and_then(|(file, _)| {
            // If the file is lost while the node runs, an empty one would replace the uploaded copy.
            if watermarking != Watermarking::Never || file.exists() {
                self.update(store, up_to, watermarking)?;
            }
            match compacted_bytes {
                Some(bytes) => self.compact_if_doubled(store, bytes),
                None => self.bytes(store),
            }
        });
        *self.progressed_at.lock() = None;
        // The end of an incarnation says nothing about the directory.
        if store.strong_count() > 0 {
            *self.error.lock() = result.as_ref().err().map(ToString::to_string);
        }
        result
    }

    /// Reads the store, which stays open only during the call.
    fn read<S, T>(&self, store: &Weak<S>, read: impl FnOnce(&S) -> Result<T, StoreError>) -> io::Result<T> {
        if let Some(progressed_at) = &mut *self.progressed_at.lock() {
            *progressed_at = self.clock.now().mono;
        }
        let store = store.upgrade().ok_or_else(|| io::Error::other("the store was closed"))?;
        read(&store).map_err(io::Error::other)
    }

    /// Logs the missing tombstones up to a vector, then saves the vector.
    pub(crate) fn update(
        &self,
        store: &Weak<impl Read>,
        up_to: &VersionVector,
        watermarking: Watermarking,
    ) -> io::Result<()> {
        let mut writer = self.writer.lock();
        let (ref file, cluster_id) = self.file(store)?;
        if !file.exists() {
            // An operator may have moved the log away, so the new one starts from scratch.
            match fs::remove_file(progress_path(file)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => writer.watermarked_at = None,
            }
        }
        // Without a valid progress file, start from the beginning.
        let progress = fs::read(progress_path(file)).unwrap_or_default();
        let missing = up_to.missing_in(&decode(PROGRESS_FORMAT, &progress).unwrap_or_default());
        let has_advanced = !missing.is_empty();
        fs::create_dir_all(&self.directory)?;
        // Open the log first: the scan can be slow, and is wasted if the disk is not writable.
        let mut log = open_log(file)?;
        let end = log.stream_position()?;
        // Truncate on failure, because the next attempt logs the same erasures again.
        self.append_erasures(&mut log, store, missing).inspect_err(|_| drop(log.set_len(end)))?;
        let has_erasures = log.stream_position()? > end;
        let watermark = match watermarking {
            Watermarking::Never => None,
            Watermarking::IfDue(now) => {
                let is_due =
                    writer.watermarked_at.is_none_or(|last| now.mono.since(last) >= WATERMARK_INTERVAL);
                (is_due || has_erasures).then_some(now)
            }
            Watermarking::Always(now) => Some(now),
        };
        // Skip the watermark if a later one was written while this call waited for the lock.
        if let Some(now) = watermark.filter(|now| writer.watermarked_at.is_none_or(|at| now.mono >= at)) {
            let CellDescriptor { predecessors, successors, .. } =
                self.read(store, |store| CellDescriptor::read(store))?;
            let watermark = Watermark {
                cluster: self.cluster.clone(),
                cluster_id,
                complete_ms: now.wall,
                predecessors,
                successors,
            };
            log.write_all(encode_line(&JsonLine::Watermark(watermark)).as_bytes())?;
            writer.watermarked_at = Some(now.mono);
        }
        // Erasures are rare, and this runs every second.
        if log.stream_position()? > end {
            log.sync_all()?;
        }
        if !has_advanced {
            return Ok(());
        }
        let target = progress_path(file);
        let unfinished = target.with_extension("new");
        fs::write(&unfinished, encode(PROGRESS_FORMAT, up_to))?;
        fs::rename(unfinished, target)
    }

    fn append_erasures(&self, log: &mut File, store: &Weak<impl Read>, missing: Vec<Span>) -> io::Result<()> {
        for mut span in missing {
            loop {
                let entries = self.read(store, |store| store.changes(span, ENTRIES_MAX))?;
                log.write_all(
                    self.read(store, |store| encode_erasures(store, span.origin, &entries))?.as_bytes(),
                )?;
                match entries.last() {
                    Some((last, _)) if entries.len() == ENTRIES_MAX => span.after = *last,
                    Some(_) | None => break,
                }
            }
        }
        Ok(())
    }

    /// Returns the log's path and the store's cluster ID. Reuses the node's existing log for that
    /// cluster, or picks a name for a new one.
    fn file(&self, store: &Weak<impl Read>) -> io::Result<(PathBuf, ClusterId)> {
        let mut current = self.current.lock();
        let cluster_id = self.read(store, |store| identity::read_cluster(store))?.id;
        current.take_if(|(_, id)| *id != cluster_id);
        let file = current.get_or_insert_with(|| {
            let Self { directory, node, cluster, .. } = self;
            let new_name = format!("{node}.{:016x}.{ERASURES_EXTENSION}", rand::random::<u64>());
            (find_log(directory, node, cluster, cluster_id).unwrap_or(directory.join(new_name)), cluster_id)
        });
        Ok(file.clone())
    }

    fn bytes(&self, store: &Weak<impl Read>) -> io::Result<u64> {
        let (file, _) = self.file(store)?;
        Ok(fs::metadata(file).map_or(0, |file| file.len()))
    }

    /// Keeps a viewer from filling the disk by repeating one erasure. Takes and returns the size after the
    /// last compaction.
    fn compact_if_doubled(&self, store: &Weak<impl Read>, compacted_bytes: u64) -> io::Result<u64> {
        if self.bytes(store)? < COMPACTED_BYTES_MIN.max(2 * compacted_bytes) {
            return Ok(compacted_bytes);
        }
        self.compact(store)?;
        self.bytes(store)
    }

    /// Drops lines superseded by an erasure of the whole profile, since they name its titles and
    /// series. Also drops erasures that were repeated later, and all but the last watermark.
    pub(crate) fn compact(&self, store: &Weak<impl Read>) -> io::Result<()> {
        let logged = self.read(store, Read::vector)?;
        self.update(store, &logged, Watermarking::Never)?;
        let _writer = self.writer.lock();
        let (file, _) = self.file(store)?;
        let unfinished = file.with_added_extension("compacted");
        let mut compacted = BufWriter::new(File::create(&unfinished)?);
        let mut last_watermark: Option<Watermark> = None;
        visit_lines(&file, |line, text| {
            let write = match line {
                LogLine::Erasure { write, .. } => write,
                LogLine::Watermark(mut watermark) => {
                    // A retired cell forgets its predecessors.
                    if let Some(last) = last_watermark.take().filter(|_| watermark.predecessors.is_empty()) {
                        watermark.predecessors = last.predecessors;
                    }
                    last_watermark = Some(watermark);
                    return Ok(());
                }
            };
            if self.read(store, |store| is_obsolete(&write, store, &logged))? {
                return Ok(());
            }
            compacted.write_all(text)
        })?;
        if let Some(watermark) = last_watermark {
            compacted.write_all(encode_line(&JsonLine::Watermark(watermark)).as_bytes())?;
        }
        compacted.into_inner()?.sync_all()?;
        durable::rename(&unfinished, &file)
    }
}

/// Whether a later erasure in the log covers all of this one.
fn is_obsolete(erasure: &Write, store: &impl Read, logged: &VersionVector) -> Result<bool, StoreError> {
    let Write { key, stamp, value } = erasure;
    let profile_key = key.title.profile.profile_entry().key(TOMBSTONE);
    if *key != profile_key
        && let Some(tombstone) = store.register(&profile_key)?
        && tombstone.stamp >= *stamp
        && logged.covers(tombstone.dot)
    {
        return Ok(true);
    }
    let erasure = Register::new(key, *stamp, Dot::default(), value.clone());
    if let Some(PartialErasure { scope: PartialScope::TimeRange(from_ms, to_ms), .. }) =
        PartialErasure::decode(key.slot, &erasure)
    {
        // An open-ended time range gets a new end, and so a new key, each time it is erased.
        let entry = store.title(&key.title)?;
        let later = entry.iter().filter(|(_, later)| later.stamp > *stamp && logged.covers(later.dot));
        return Ok(later.filter_map(|(slot, register)| PartialErasure::decode(*slot, register)).any(
            |later| matches!(later.scope, PartialScope::TimeRange(from, to) if from <= from_ms && to >= to_ms),
        ));
    }
    Ok(store.register(key)?.is_some_and(|latest| latest.stamp > *stamp && logged.covers(latest.dot)))
}

/// Returns the node's most recently written log.
fn find_log(directory: &Path, node: &str, cluster: &str, cluster_id: ClusterId) -> Option<PathBuf> {
    let prefix = format!("{node}.");
    let entries = fs::read_dir(directory).ok()?.flatten();
    let files = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
    let logs = files.filter(|entry| entry.path().extension().is_some_and(|it| it == ERASURES_EXTENSION));
    let own = logs.filter(|entry| is_of_cluster(&entry.path(), cluster, cluster_id));
    Some(own.max_by_key(|entry| entry.metadata().and_then(|it| it.modified()).ok())?.path())
}

/// Whether a log's watermarks name this cluster. Nodes in two cells can share a name and directory.
///
/// A log without watermarks could be anyone's. Ignoring it is safe: a new log starts from scratch.
fn is_of_cluster(log: &Path, cluster: &str, cluster_id: ClusterId) -> bool {
    let mut is_own = false;
    // If a line is invalid, go by the watermarks before it.
    let _ = visit_lines(log, |line, _| {
        if let LogLine::Watermark(watermark) = line {
            is_own = watermark.cluster == cluster && watermark.cluster_id == cluster_id;
        }
        Ok(())
    });
    is_own
}

/// Encodes the erasures among some index entries as lines.
fn encode_erasures(
    store: &impl Read,
    origin: Origin,
    entries: &[(Version, IndexEntry)],
) -> Result<String, StoreError> {
    let mut lines = String::new();
    for &(version, ref entry) in entries {
        if let Some(key) = entry.key.register()
            && key.slot.kind == TOMBSTONE.kind
            && let Some(tombstone) =
                store.register(&key)?.or_else(|| recover_forgotten(&key, Dot { origin, version }))
            && let Some(erasure) = LogRecord::new(&key, &tombstone)
        {
            lines += &encode_line(&JsonLine::Erasure(erasure));
        }
    }
    Ok(lines)
}

/// Recovers a time range that its profile forgot before it was logged, from its index entry. Other
/// erasures that are gone need no line, because logged tombstones cover their titles.
fn recover_forgotten(key: &Key, dot: Dot) -> Option<Register> {
    let Write { stamp, value, .. } = PartialErasure::from_slot(key.slot)?.to_write(&key.title.profile);
    Some(Register::new(key, stamp, dot, value))
}

/// Opens a log for appending, and removes any incomplete last line left by a power cut.
fn open_log(file: &Path) -> io::Result<File> {
    let mut log = File::options().create(true).truncate(false).read(true).write(true).open(file)?;
    let tail = log.metadata()?.len().saturating_sub(LINE_BYTES_MAX);
    log.seek(SeekFrom::Start(tail))?;
    let mut last_lines = Vec::new();
    log.read_to_end(&mut last_lines)?;
    let complete = tail + complete_len(&last_lines) as u64;
    if complete_len(&last_lines) < last_lines.len() {
        log.set_len(complete)?;
    }
    log.seek(SeekFrom::Start(complete))?;
    Ok(log)
}

fn progress_path(file: &Path) -> PathBuf {
    file.with_extension(format!("{ERASURES_EXTENSION}.upto"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use playmark_core::{
        playback::Series,
        store::{Batch, CommitMode, MemoryStore, Store},
    };

    use super::*;

    fn tombstone(profile: &str, content: Option<&str>, time: u64) -> Write {
        let profile = ProfileId::parse(profile).unwrap();
        let title = match content {
            Some(content) => TitleId { profile, content: ContentId::parse(content).unwrap() },
            None => profile.profile_entry(),
        };
        let stamp = Stamp { time: WallTime::from_ms(time), counter: 2, writer: [7; 16] };
        Tombstone::at(stamp).to_write(&title)
    }

    fn series_erasure(profile: &str) -> Write {
        let Write { key, stamp, .. } = tombstone(profile, None, 7);
        let scope = PartialScope::Series(Series::parse("a").unwrap());
        PartialErasure { scope, tombstone: Tombstone::at(stamp) }.to_write(&key.title.profile)
    }

    fn register(write: &Write, dot: Dot) -> Register {
        Register::new(&write.key, write.stamp, dot, write.value.clone())
    }

    fn new_store() -> Arc<MemoryStore> {
        let mut store = MemoryStore::default();
        identity::load_cluster(&mut store, WallTime::default()).unwrap();
        Arc::new(store)
    }

    fn read(file: &Path) -> io::Result<Vec<Write>> {
        let mut erasures = Vec::new();
        visit_lines(file, |line, _| {
            if let LogLine::Erasure { write, .. } = line {
                erasures.push(write);
            }
            Ok(())
        })?;
        Ok(erasures)
    }

    #[test]
    fn records_keep_their_encoding_and_unknown_fields_are_ignored() {
        let writer = "07".repeat(16);
        let table = [
            (
                tombstone("ada", Some("film"), 5),
                r#"{"profile":"ada","content":"film","time_ms":5,"counter":2,"writer":"W","accepted_ms":0}"#,
            ),
            (
                Tombstone { stamp: tombstone("cy", None, 9_007).stamp, requested_at: WallTime::from_ms(7) }
                    .to_write(&tombstone("cy", None, 9_007).key.title),
                r#"{"profile":"cy","requested_ms":7,"time_ms":9007,"counter":2,"writer":"W","accepted_ms":0}"#,
            ),
            (
                tombstone("bob", None, 6),
                r#"{"profile":"bob","time_ms":6,"counter":2,"writer":"W","accepted_ms":0}"#,
            ),
            (
                series_erasure("bob"),
                r#"{"profile":"bob","deletion":{"s":"a"},"time_ms":7,"counter":2,"writer":"W","accepted_ms":0}"#,
            ),
        ];
        for (write, golden) in table {
            let golden = golden.replace('W', &writer);
            let erasure = LogRecord::new(&write.key, &register(&write, Dot::default())).unwrap();
            assert_eq!(serde_json::to_string(&erasure).unwrap(), golden);
            let later = golden.replace("{\"profile", "{\"reason\":[\"asked\"],\"profile");
            let read: LogRecord = serde_json::from_str(&later).unwrap();
            assert_eq!(read.into_write(), Some(write));
        }
        let up_to = [(Origin::from_random(1), Version::from_u64(258))].into_iter().collect();
        let golden = b"\x01\x81\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\xcd\x01\x02";
        assert_eq!(encode(PROGRESS_FORMAT, &up_to), golden);
        assert_eq!(decode::<VersionVector>(PROGRESS_FORMAT, golden), Ok(up_to));
    }

    #[test]
    fn log_does_not_grow_with_the_repetitions_of_an_erasure() {
        let directory = tempfile::TempDir::new().unwrap();
        let log = ErasureLog::new(directory.path(), "eu-1", "demo", Clock::start());
        let mut store = new_store();
        let (file, _) = log.file(&Arc::downgrade(&store)).unwrap();
        let mut compacted_bytes = 0;
        let content = "x".repeat(256);
        let profile = ProfileId::parse(&"y".repeat(100)).unwrap();
        for time in 1..400 {
            let now = WallTime::from_ms(time);
            let range = PartialErasure {
                scope: PartialScope::TimeRange(1, time),
                tombstone: Tombstone::at(Stamp { time: now, ..Stamp::default() }),
            };
            let write =
                if time < 200 { tombstone("ada", Some(&content), time) } else { range.to_write(&profile) };
            let up_to = commit(&mut store, &write, time);
            log.update(&Arc::downgrade(&store), &up_to, Watermarking::Never).unwrap();
            compacted_bytes = log.compact_if_doubled(&Arc::downgrade(&store), compacted_bytes).unwrap();
            assert!(log.bytes(&Arc::downgrade(&store)).unwrap() < COMPACTED_BYTES_MIN);
            assert_eq!(read(&file).unwrap().last(), Some(&write));
        }
    }

    #[test]
    fn compaction_drops_an_erasure_only_for_a_later_one_that_covers_all_of_it() {
        let range = |from_ms, to_ms, time| {
            let Write { key, stamp, .. } = tombstone("ada", None, time);
            let scope = PartialScope::TimeRange(from_ms, to_ms);
            PartialErasure { scope, tombstone: Tombstone::at(stamp) }.to_write(&key.title.profile)
        };
        let film = tombstone("ada", Some("film"), 500);
        for (first, second, is_dropped) in [
            (range(10, 20, 500), range(10, 21, 600), true),
            (range(10, 20, 500), range(9, 20, 600), true),
            (range(10, 20, 500), range(11, 30, 600), false),
            (range(10, 20, 500), range(5, 19, 600), false),
            (range(10, 20, 500), tombstone("ada", None, 600), true),
            (film.clone(), tombstone("ada", None, 500), true),
            // An erasure up to an earlier date.
            (film.clone(), tombstone("ada", None, 499), false),
            (film.clone(), tombstone("bob", None, 600), false),
            (film, tombstone("ada", Some("other"), 600), false),
        ] {
            let directory = tempfile::TempDir::new().unwrap();
            let log = ErasureLog::new(directory.path(), "eu-1", "demo", Clock::start());
            let mut store = new_store();
            commit(&mut store, &first, 1);
            commit(&mut store, &second, 2);
            let store = Arc::downgrade(&store);
            log.compact(&store).unwrap();
            let kept = read(&log.file(&store).unwrap().0).unwrap();
            assert_eq!(kept, if is_dropped { vec![second] } else { vec![first, second] });
        }
    }

    #[test]
    fn update_logs_more_erasures_than_it_reads_at_a_time() {
        let directory = tempfile::TempDir::new().unwrap();
        let log = ErasureLog::new(directory.path(), "eu-1", "demo", Clock::start());
        let mut store = new_store();
        for version in (1..).take(ENTRIES_MAX + 1) {
            commit(&mut store, &tombstone(&format!("viewer {version}"), None, 5), version);
        }
        let reader = Arc::downgrade(&store);
        log.update(&reader, &store.vector().unwrap(), Watermarking::Never).unwrap();
        assert_eq!(read(&log.file(&reader).unwrap().0).unwrap().len(), ENTRIES_MAX + 1);
    }

    /// Commits a write with its index entry, and returns the new vector.
    fn commit(store: &mut Arc<MemoryStore>, write: &Write, version: u64) -> VersionVector {
        let dot = Dot { origin: Origin::from_random(1), version: Version::from_u64(version) };
        let mut batch = Batch::default();
        batch.registers.insert(write.key.clone(), Some(register(write, dot)));
        batch.changes.push((dot, Some(write.key.clone().into())));
        batch.vector.advance(dot.origin, dot.version);
        Arc::get_mut(store).unwrap().commit(&batch, CommitMode::Synced).unwrap();
        batch.vector
    }

    #[test]
    fn log_has_each_tombstone_once_and_ignores_a_torn_line() {
        let directory = tempfile::TempDir::new().unwrap();
        let log = ErasureLog::new(&directory.path().join("backups"), "eu-1", "demo", Clock::start());
        let mut store = new_store();
        let (file, _) = log.file(&Arc::downgrade(&store)).unwrap();
        let tombstones =
            [tombstone("ada", Some("film"), 5), tombstone("bob", None, 6), series_erasure("bob")];
        for (version, write) in (1..).zip(&tombstones) {
            let dot = Dot { origin: Origin::from_random(1), version: Version::from_u64(version) };
            let other =
                Write { key: write.key.title.key(playmark_core::playback::slot::SETTINGS), ..write.clone() };
            let mut batch = Batch::default();
            for write in [write, &other] {
                batch.registers.insert(write.key.clone(), Some(register(write, dot)));
            }
            batch.changes.push((dot, Some(write.key.clone().into())));
            batch.vector.advance(dot.origin, dot.version);
            Arc::get_mut(&mut store).unwrap().commit(&batch, CommitMode::Synced).unwrap();
            let up_to = store.vector().unwrap();
            log.update(&Arc::downgrade(&store), &up_to, Watermarking::Never).unwrap();
        }
        assert_eq!(read(&file).unwrap(), tombstones, "each of them once");
        fs::remove_file(&file).unwrap();
        let up_to = store.vector().unwrap();
        log.update(&Arc::downgrade(&store), &up_to, Watermarking::Never).unwrap();
        assert_eq!(read(&file).unwrap(), tombstones, "a log that was moved away starts again");

        let torn = fs::read_to_string(&file).unwrap() + "{\"profile\":\"ada\",\"time";
        fs::write(&file, &torn).unwrap();
        assert_eq!(read(&file).unwrap(), tombstones, "an incomplete line is ignored");
        let record = LogRecord::new(&tombstones[0].key, &register(&tombstones[0], Dot::default()));
        let duplicate = serde_json::to_string(&record).unwrap();
        let log = open_log(&file).and_then(|mut log| log.write_all((duplicate + "\n").as_bytes()));
        log.unwrap();
        assert_eq!(read(&file).unwrap().len(), 4, "it does not affect later lines");
        fs::write(&file, torn + "\n").unwrap();
        let error = read(&file).expect_err("a complete line that is invalid").to_string();
        assert!(error.contains("line 4"), "{error}");
    }
}

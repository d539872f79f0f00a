//! Logs erasures next to the backups, so that restoring a backup does not bring erased data back.
//!
//! ```text
//! backup.dir/NAME.erasures         one erasure per line, as JSON; append-only and synced
//! backup.dir/NAME.erasures.upto    the version vector up to which the log is complete
//! ```
//!
//! A backup contains earlier tombstones, but not later ones. So a task follows the change index and
//! logs each tombstone, whichever node accepted the erasure. After a crash, the next incarnation
//! may log some of them again. Duplicate lines are harmless.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

use crate::{
    crdt::{
        ContentId, Key, ProfileId, Register, Span, Stamp, TitleId, VersionVector, WallTime, decode, encode,
    },
    playback::{Deletion, DeletionScope, Write, slot::TOMBSTONE},
    store::Read,
};

/// File extension of the erasure log.
pub const ERASURES_EXTENSION: &str = "erasures";

/// Format version of the vector file.
const POSITION_VERSION: u8 = 1;

/// Maximum number of index entries that are read at a time.
const ENTRIES_MAX: usize = 4_096;

/// Maximum length of a line, from the limits of its ids.
const LINE_BYTES_MAX: u64 = 4_096;

/// How long changes are collected before a scan. Erasures are rare, and a backup takes longer.
const LINGER: Duration = Duration::from_secs(1);

/// Pause after a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// A line of the erasure log: a title or a profile was erased, or a part of a profile was deleted.
#[derive(Serialize, Deserialize)]
struct LogRecord {
    profile: ProfileId,
    /// The title, if one was erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content: Option<ContentId>,
    /// The part of the profile, if one was deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deletion: Option<DeletionScope>,
    time_ms: WallTime,
    counter: u32,
    /// 32 hexadecimal digits.
    writer: String,
}

impl LogRecord {
    /// Returns `None` if the register is no erasure.
    fn new(key: &Key, register: &Register) -> Option<Self> {
        let TitleId { profile, content } = &key.title;
        let Stamp { time, counter, writer } = register.stamp;
        let is_profile = key.title.is_profile_entry();
        let mut deletion = None;
        if key.slot != TOMBSTONE {
            if !is_profile {
                return None;
            }
            deletion = Some(Deletion::decode(key.slot, register)?.scope);
        }
        Some(Self {
            profile: profile.clone(),
            content: if is_profile { None } else { Some(content.clone()) },
            deletion,
            time_ms: time,
            counter,
            writer: format!("{:032x}", u128::from_be_bytes(writer)),
        })
    }

    /// The write that repeats the erasure; `None` if the line is invalid.
    fn into_write(self) -> Option<Write> {
        let Self { profile, content, deletion, time_ms: time, counter, writer } = self;
        let writer = u128::from_str_radix(&writer, 16).ok()?.to_be_bytes();
        let stamp = Stamp { time, counter, writer };
        if let Some(scope) = deletion {
            return Some(Deletion { scope, stamp }.to_write(&profile));
        }
        let title = match content {
            Some(content) => TitleId { profile, content },
            None => profile.profile_entry(),
        };
        Some(Write { key: title.key(TOMBSTONE), stamp, value: Arc::default() })
    }
}

/// Reads the tombstones of a log. Ignores an incomplete last line, which will be logged again.
///
/// # Errors
/// Returns an error if the file cannot be read. An invalid line is an error too, named by its
/// number: skipping it could bring erased data back.
pub(super) fn read(file: &Path) -> io::Result<Vec<Write>> {
    let text = fs::read_to_string(file)?;
    let mut erasures = Vec::new();
    for line in text[..complete_len(text.as_bytes())].lines() {
        let record: Option<LogRecord> = serde_json::from_str(line).ok();
        let Some(erasure) = record.and_then(LogRecord::into_write) else {
            let number = erasures.len() + 1;
            let error = format!("line {number} is not a valid erasure: correct or remove it");
            return Err(io::Error::other(error));
        };
        erasures.push(erasure);
    }
    Ok(erasures)
}

/// Length of the complete lines in bytes.
fn complete_len(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |last| last + 1)
}

/// Maintains the log until the driver has ended.
pub(crate) async fn log_erasures<S: Read + Clone + Send + 'static>(
    file: PathBuf,
    store: S,
    mut vector: watch::Receiver<VersionVector>,
) {
    loop {
        let up_to = vector.borrow_and_update().clone();
        let (path, reader) = (file.clone(), store.clone());
        match spawn_blocking(move || append_tombstones(&path, &reader, &up_to)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::error!(file = %file.display(), %error, "cannot write erasure log");
                sleep(RETRY_DELAY).await;
                continue;
            }
            Err(_) => return,
        }
        sleep(LINGER).await;
        if vector.changed().await.is_err() {
            return;
        }
    }
}

/// Logs the missing tombstones up to a vector, then saves the vector.
fn append_tombstones<S: Read>(file: &Path, store: &S, up_to: &VersionVector) -> io::Result<()> {
    if !file.exists() {
        // An operator may have moved it away, so the next one starts at the beginning.
        match fs::remove_file(position_path(file)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    // Without a valid file, the log starts at the beginning.
    let position = fs::read(position_path(file)).unwrap_or_default();
    let missing = up_to.missing_in(&decode(POSITION_VERSION, &position).unwrap_or_default());
    if missing.is_empty() {
        return Ok(());
    }
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    // Before the scan, which can take long and is lost if the disk cannot be written.
    let mut log = open_log(file)?;
    let end = log.stream_position()?;
    // The next attempt logs the same again.
    append_spans(&mut log, store, missing).inspect_err(|_| drop(log.set_len(end)))?;
    // Erasures are rare, and this runs every second.
    if log.stream_position()? > end {
        log.sync_all()?;
    }
    let target = position_path(file);
    let unfinished = target.with_extension("new");
    fs::write(&unfinished, encode(POSITION_VERSION, up_to))?;
    fs::rename(unfinished, target)
}

fn append_spans<S: Read>(log: &mut File, store: &S, spans: Vec<Span>) -> io::Result<()> {
    for mut span in spans {
        loop {
            let entries = store.changes(span, ENTRIES_MAX).map_err(io::Error::other)?;
            let mut lines = String::new();
            for (_, key) in &entries {
                if key.slot.kind == TOMBSTONE.kind
                    && let Some(tombstone) = store.register(key).map_err(io::Error::other)?
                    && let Some(erasure) = LogRecord::new(key, &tombstone)
                {
                    lines += &serde_json::to_string(&erasure).expect("a record can be encoded as JSON");
                    lines.push('\n');
                }
            }
            log.write_all(lines.as_bytes())?;
            match entries.last() {
                Some((last, _)) if entries.len() == ENTRIES_MAX => span.after = *last,
                Some(_) | None => break,
            }
        }
    }
    Ok(())
}

/// Opens a log at its end. Removes an incomplete last line that a power cut has left.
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

fn position_path(file: &Path) -> PathBuf {
    file.with_extension(format!("{ERASURES_EXTENSION}.upto"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crdt::{Dot, Origin, Timestamp},
        playback::Series,
        store::{Batch, CommitMode, MemoryStore, Store},
    };

    fn tombstone(profile: &str, content: Option<&str>, time: u64) -> Write {
        let profile: ProfileId = profile.to_owned().try_into().expect("an id");
        let title = match content {
            Some(content) => TitleId { profile, content: content.to_owned().try_into().expect("an id") },
            None => profile.profile_entry(),
        };
        let stamp = Stamp { time: WallTime::from_ms(time), counter: 2, writer: [7; 16] };
        Write { key: title.key(TOMBSTONE), stamp, value: Arc::default() }
    }

    fn series_deletion(profile: &str) -> Write {
        let Write { key, stamp, .. } = tombstone(profile, None, 7);
        let scope = DeletionScope::Series(Series::parse("a").expect("a key"));
        Deletion { scope, stamp }.to_write(&key.title.profile)
    }

    fn register(write: &Write, dot: Dot) -> Register {
        Register::new(&write.key, write.stamp, dot, Arc::clone(&write.value))
    }

    #[test]
    fn records_keep_their_encoding_and_unknown_fields_are_ignored() {
        let writer = "07".repeat(16);
        let table = [
            (
                tombstone("ada", Some("film"), 5),
                r#"{"profile":"ada","content":"film","time_ms":5,"counter":2,"writer":"W"}"#,
            ),
            (tombstone("bob", None, 6), r#"{"profile":"bob","time_ms":6,"counter":2,"writer":"W"}"#),
            (
                series_deletion("bob"),
                r#"{"profile":"bob","deletion":{"s":"a"},"time_ms":7,"counter":2,"writer":"W"}"#,
            ),
        ];
        for (write, golden) in table {
            let golden = golden.replace('W', &writer);
            let erasure = LogRecord::new(&write.key, &register(&write, Dot::default())).expect("an erasure");
            assert_eq!(serde_json::to_string(&erasure).expect("it can be encoded as JSON"), golden);
            let later = golden.replace("{\"profile", "{\"reason\":[\"asked\"],\"profile");
            let read: LogRecord = serde_json::from_str(&later).expect("a line with another field");
            assert_eq!(read.into_write(), Some(write));
        }
        let up_to = [(Origin::from_random(1), Timestamp::from_u64(258))].into_iter().collect();
        let golden = b"\x01\x81\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\xcd\x01\x02";
        assert_eq!(encode(POSITION_VERSION, &up_to), golden);
        assert_eq!(decode::<VersionVector>(POSITION_VERSION, golden), Ok(up_to));
    }

    #[test]
    fn log_has_each_tombstone_once_and_ignores_a_torn_line() {
        let directory = tempfile::TempDir::new().expect("a directory can be made");
        let file = directory.path().join("backups/eu-1.erasures");
        let mut store = MemoryStore::default();
        let tombstones =
            [tombstone("ada", Some("film"), 5), tombstone("bob", None, 6), series_deletion("bob")];
        for (version, write) in (1..).zip(&tombstones) {
            let dot = Dot { origin: Origin::from_random(1), version: Timestamp::from_u64(version) };
            let other = Write { key: write.key.title.key(crate::playback::slot::SETTINGS), ..write.clone() };
            let mut batch = Batch::default();
            for write in [write, &other] {
                batch.registers.insert(write.key.clone(), Some(register(write, dot)));
            }
            batch.changes.push((dot, Some(write.key.clone())));
            batch.vector.advance(dot.origin, dot.version);
            store.commit(&batch, CommitMode::Synced).expect("memory can be written");
            let up_to = store.vector().expect("memory can be read");
            append_tombstones(&file, &store, &up_to).expect("the disk can be written");
        }
        assert_eq!(read(&file).expect("it is there"), tombstones, "each of them once");
        fs::remove_file(&file).expect("it is ours");
        let up_to = store.vector().expect("memory can be read");
        append_tombstones(&file, &store, &up_to).expect("the disk can be written");
        assert_eq!(read(&file).expect("it is there"), tombstones, "a log that was moved away starts again");

        let torn = fs::read_to_string(&file).expect("it is there") + "{\"profile\":\"ada\",\"time";
        fs::write(&file, &torn).expect("the file can be written");
        assert_eq!(read(&file).expect("it is there"), tombstones, "an incomplete line is ignored");
        let record = LogRecord::new(&tombstones[0].key, &register(&tombstones[0], Dot::default()));
        let duplicate = serde_json::to_string(&record).expect("it can be encoded as JSON");
        let log = open_log(&file).and_then(|mut log| log.write_all((duplicate + "\n").as_bytes()));
        log.expect("the file can be written");
        assert_eq!(read(&file).expect("it is there").len(), 4, "it does not affect later lines");
        fs::write(&file, torn + "\n").expect("the file can be written");
        let error = read(&file).expect_err("a complete line that is invalid").to_string();
        assert!(error.contains("line 4"), "{error}");
    }
}

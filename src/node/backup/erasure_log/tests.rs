use std::sync::Arc;

use playmark_core::{
    crdt::{ContentId, Dot, Origin, ProfileId, Register, Series, Stamp, TitleId, WallTime},
    playback::{SeriesErasure, Tombstone, Write, slot::SETTINGS},
    store::{Batch, CommitMode, MemoryStore, Store},
};
use tempfile::TempDir;

use super::*;
use crate::backup::log_format::{LogLine, visit_lines};

/// A log, and the store that it follows.
struct Logged {
    log: ErasureLog,
    store: Arc<MemoryStore>,
    version: u64,
    _directory: TempDir,
}

impl Logged {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let log = ErasureLog::new(
            &directory.path().join("backups"),
            "eu-1",
            "demo",
            Clock::start(),
            Pacer::new(Clock::start()).into(),
        );
        let mut store = MemoryStore::default();
        identity::load_cluster(&mut store, WallTime::default()).unwrap();
        Self { log, store: Arc::new(store), version: 0, _directory: directory }
    }

    /// Commits a write with its index entry.
    fn commit(&mut self, Write { key, stamp, value }: &Write) {
        self.version += 1;
        let dot = Dot { origin: Origin::from_random(1), version: Version::from_u64(self.version) };
        let mut batch = Batch::default();
        batch.registers.insert(key.clone(), Some(Register::new(key, *stamp, dot, value.clone())));
        batch.changes.push((dot, Some(key.clone().into())));
        batch.vector.advance(dot.origin, dot.version);
        Arc::get_mut(&mut self.store).unwrap().commit(&batch, CommitMode::Synced).unwrap();
    }

    fn maintain(&self) {
        let watermarking = Watermarking::IfDue(self.log.clock.now());
        self.log.maintain(&Arc::downgrade(&self.store), &self.store.vector().unwrap(), watermarking).unwrap();
    }

    fn path(&self) -> PathBuf {
        self.log.lock_file(&Arc::downgrade(&self.store)).unwrap().path.clone()
    }

    fn erasures(&self) -> Vec<Write> {
        let mut erasures = Vec::new();
        visit_lines(&self.path(), |line| {
            if let LogLine::Erasure(erasure) = line {
                erasures.push(erasure.into_write());
            }
            Ok(())
        })
        .unwrap();
        erasures
    }
}

fn at(time_ms: u64) -> Tombstone {
    Tombstone::at(Stamp { time: WallTime::from_ms(time_ms), counter: 2, writer: [7; 16] })
}

fn of_profile(profile: &str, time_ms: u64) -> Write {
    at(time_ms).to_write(&ProfileId::parse(profile).unwrap().profile_entry())
}

fn of_title(content: &str, time_ms: u64) -> Write {
    let profile = ProfileId::parse("ada").unwrap();
    at(time_ms).to_write(&TitleId { profile, content: ContentId::parse(content).unwrap() })
}

fn of_series(series: &str, time_ms: u64) -> Write {
    let erasure = SeriesErasure { series: Series::parse(series).unwrap(), tombstone: at(time_ms) };
    erasure.to_write(&ProfileId::parse("ada").unwrap())
}

#[test]
fn log_has_each_erasure_once_and_nothing_else() {
    let mut logged = Logged::new();
    let erasures = [of_title("film", 5), of_profile("bob", 6), of_series("dark", 7)];
    for erasure in &erasures {
        logged.commit(erasure);
        logged.commit(&Write { key: erasure.key.title.key(SETTINGS), ..erasure.clone() });
        logged.maintain();
    }
    assert_eq!(logged.erasures(), erasures);
}

#[test]
fn time_range_that_its_profile_has_dropped_is_logged() {
    let mut logged = Logged::new();
    let tombstone = Tombstone::at(Stamp { time: WallTime::from_ms(9), ..Stamp::default() });
    let range = format7::RangeErasure { range: serde_json::from_str("[5,9]").unwrap(), tombstone };
    let erasure = range.to_write(&ProfileId::parse("ada").unwrap());
    logged.commit(&erasure);
    let mut batch = Batch::default();
    batch.registers.insert(erasure.key.clone(), None);
    Arc::get_mut(&mut logged.store).unwrap().commit(&batch, CommitMode::Synced).unwrap();
    logged.maintain();
    assert_eq!(logged.erasures(), [erasure]);
}

#[test]
fn log_that_has_lost_lines_is_complete_again_before_its_next_watermark() {
    // The lines alternate between erasures and watermarks. `None` deletes the file.
    for kept_lines in [None, Some(0..0), Some(0..2), Some(1..6), Some(5..6)] {
        for is_restarted in [false, true] {
            let mut logged = Logged::new();
            let erasures = ["ada", "bob", "cy", "di"].map(|profile| of_profile(profile, 5));
            for erasure in &erasures[..3] {
                logged.commit(erasure);
                logged.maintain();
            }
            let text = fs::read_to_string(logged.path()).unwrap();
            let lines: Vec<_> = text.split_inclusive('\n').collect();
            match kept_lines.clone() {
                Some(kept) => fs::write(logged.path(), lines[kept].concat()).unwrap(),
                None => fs::remove_file(logged.path()).unwrap(),
            }
            if is_restarted {
                logged.log.file.lock().take();
            }
            logged.commit(&erasures[3]);
            logged.maintain();
            assert!(logged.erasures().ends_with(&erasures), "{kept_lines:?}, {is_restarted}");
        }
    }
}

#[test]
fn damaged_log_fails_no_purge_and_is_not_uploaded_until_it_is_complete_again() {
    let mut logged = Logged::new();
    let erasures = ["ada", "bob"].map(|profile| of_profile(profile, 5));
    for erasure in &erasures {
        logged.commit(erasure);
    }
    logged.maintain();
    let before = logged.log.snapshot().unwrap().version();
    fs::write(logged.path(), fs::read_to_string(logged.path()).unwrap().replacen('{', "?", 1)).unwrap();
    logged.log.compact(&Arc::downgrade(&logged.store)).unwrap();
    assert_eq!(logged.erasures(), erasures);
    assert!(logged.log.snapshot().is_none());
    logged.maintain();
    assert_ne!(logged.log.snapshot().unwrap().version(), before);
}

#[test]
fn compacted_log_has_not_lost_lines() {
    let mut logged = Logged::new();
    for time_ms in [5, 6] {
        logged.commit(&of_profile("ada", time_ms));
        logged.maintain();
    }
    logged.log.compact(&Arc::downgrade(&logged.store)).unwrap();
    logged.maintain();
    assert_eq!(logged.erasures(), [of_profile("ada", 6)]);
}

#[test]
fn update_logs_more_erasures_than_it_reads_at_a_time() {
    let mut logged = Logged::new();
    for viewer in 0..=ENTRIES_MAX {
        logged.commit(&of_profile(&format!("viewer {viewer}"), 5));
    }
    logged.maintain();
    assert_eq!(logged.erasures().len(), ENTRIES_MAX + 1);
}

#[test]
fn log_does_not_grow_with_the_repetitions_of_an_erasure() {
    let mut logged = Logged::new();
    let id = "x".repeat(100);
    for time_ms in 1..400 {
        let erasure = if time_ms < 200 { of_title(&id, time_ms) } else { of_series(&id, time_ms) };
        logged.commit(&erasure);
        logged.maintain();
        assert!(file_bytes(&logged.path()) < COMPACTED_BYTES_MIN);
        assert_eq!(logged.erasures().last(), Some(&erasure));
    }
}

#[test]
fn compaction_drops_an_erasure_only_for_a_later_one_that_covers_all_of_it() {
    for (first, second, is_dropped) in [
        (of_series("dark", 500), of_series("dark", 600), true),
        (of_series("dark", 500), of_series("lost", 600), false),
        (of_series("dark", 500), of_profile("ada", 600), true),
        (of_title("film", 500), of_profile("ada", 500), true),
        // An erasure up to an earlier date.
        (of_title("film", 500), of_profile("ada", 499), false),
        (of_title("film", 500), of_profile("bob", 600), false),
        (of_title("film", 500), of_title("other", 600), false),
    ] {
        let mut logged = Logged::new();
        logged.commit(&first);
        logged.maintain();
        logged.commit(&second);
        logged.log.compact(&Arc::downgrade(&logged.store)).unwrap();
        assert_eq!(logged.erasures(), if is_dropped { vec![second] } else { vec![first, second] });
    }
}

//! Fills a store with weeks of watching.

use std::{
    fs,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use playmark_core::{
    crdt::{Dot, Origin, Register, RegisterValue, Stamp, TitleId, Version, WallTime},
    playback::{Heartbeat, Policy, Sender, SessionId, TitleState, accept, slot},
    store::{Batch, CommitMode, Store},
};
use playmark_rocks::{RocksOptions, RocksStore};

/// Number of titles in a profile.
pub const TITLES: u64 = 50;
/// Number of sessions in a title.
pub const SESSIONS: u64 = 4;

/// Profiles per commit.
const PROFILES_PER_COMMIT: usize = 40;

/// The store is at rest if its files have not changed for this time.
const IDLE_DURATION: Duration = Duration::from_secs(5);

const ORIGIN: Origin = Origin::from_random(1);

/// Time of the first heartbeat.
const START_MS: u64 = 1_700_000_000_000;

/// Spreads consecutive profiles over the whole store.
pub fn spread(number: u64, profiles: u64) -> u64 {
    number * 7_919 % profiles
}

/// Creates a store with this many profiles, closes it at rest, and returns the number of registers.
///
/// The sessions of a title lie among those of other profiles, as in real use.
pub fn fill(store: &Path, profiles: u64) -> u64 {
    fs::create_dir_all(store).expect("it is new");
    let mut database = RocksStore::open(store, RocksOptions::default()).expect("it is new");
    let values: Vec<_> = (0..SESSIONS).map(value).collect();
    let mut written = 0;
    for session in 0..SESSIONS {
        for first in (0..profiles).step_by(PROFILES_PER_COMMIT) {
            let mut batch = Batch::default();
            for profile in (first..profiles).take(PROFILES_PER_COMMIT).map(|number| spread(number, profiles))
            {
                for number in 0..TITLES {
                    written += 1;
                    put(&mut batch, profile, number, session, written, &values);
                }
            }
            database.commit(&batch, CommitMode::Buffered).expect("the device is sound");
        }
    }
    database.sync().expect("the device is sound");
    wait_until_idle(store);
    written
}

fn put(batch: &mut Batch, profile: u64, number: u64, session: u64, written: u64, values: &[RegisterValue]) {
    let title = title(profile, number);
    let id = u128::from(xxhash_rust::xxh3::xxh3_64(&written.to_be_bytes())) << 64 | u128::from(written);
    let key = title.key(slot::session(SessionId::from_random(id)));
    let stamp = Stamp { time: WallTime::from_ms(START_MS + written), counter: 9, writer: key.slot.id };
    let version = Version::from_u64(written);
    let dot = Dot { origin: ORIGIN, version };
    let value = values[usize::try_from(session).expect("it is small")].clone();
    batch.changes.push((Dot { origin: ORIGIN, version }, Some(key.clone())));
    batch.vector.advance(ORIGIN, version);
    batch.registers.insert(key.clone(), Some(Register::new(&key, stamp, dot, value)));
}

fn title(profile: u64, number: u64) -> TitleId {
    let content = format!("shows/{}/episode-{number}", profile % 1_000 + number % 7);
    TitleId::parse(&format!("household-{profile}"), &content).expect("both are ids")
}

/// The stored value of a session.
fn value(session: u64) -> RegisterValue {
    let heartbeat = format!(
        r#"{{"profile":"p","content":"c","seq":9,"position_ms":{},"duration_ms":7200000,"event":"stopped",
        "played_ms":60000,"device":"TV","series":"shows/7"}}"#,
        1_200_000 + session
    );
    let heartbeat = Heartbeat::from_json(heartbeat.as_bytes()).expect("a heartbeat");
    let (title, session) = heartbeat.title_and_session().expect("it names both");
    let sender = Sender::Unsigned { title: &title, session };
    let now = WallTime::from_ms(START_MS);
    let accepted = accept(&heartbeat, sender, &TitleState::default(), now, &Policy::default());
    accepted.expect("it is valid").writes.pop().expect("it has a position").value
}

/// Waits until the compactions have finished.
pub fn wait_until_idle(store: &Path) {
    let mut previous = files(store);
    let mut unchanged_since = Instant::now();
    while unchanged_since.elapsed() < IDLE_DURATION {
        sleep(Duration::from_millis(200));
        let current = files(store);
        if current != previous {
            previous = current;
            unchanged_since = Instant::now();
        }
    }
}

/// The files of a store.
pub fn files(store: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(store).expect("it is there");
    let mut files: Vec<_> = entries.map(|entry| entry.expect("it can be listed").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "sst"));
    files.sort_unstable();
    files
}

/// Total size of the store's files.
pub fn bytes(store: &Path) -> u64 {
    files(store).iter().map(|file| fs::metadata(file).map_or(0, |metadata| metadata.len())).sum()
}

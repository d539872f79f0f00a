use std::{num::NonZeroUsize, time::Duration};

use super::*;
use crate::{
    crdt::{Dot, Monotonic, Now, Register, Slot, Stamp, TitleId, WallTime},
    playback::{
        Event, ProfileState, Sample, SeriesErasure, SessionId, TitleState, Write,
        slot::{self, NEXT, WATCHED},
    },
};

const SESSION: SessionId = SessionId::from_bytes([7; 16]);

#[test]
fn only_a_film_that_plays_on_continues() {
    let state = stored(&episode(0));
    let ahead = |writes: &[Write]| continues(writes, &state).map(|lead| lead.ahead.as_secs());
    assert_eq!(ahead(&episode(3)), Some(3));
    assert_eq!(ahead(&[report(1, 606, Event::Playing)]), Some(6), "by its position");
    assert_eq!(ahead(&[report(4, 600, Event::Playing)]), Some(4), "by its event time");
    assert_eq!(ahead(&episode(0)), None, "a retry");
    assert_eq!(ahead(&[report(1, 599, Event::Playing)]), None, "backwards");
    assert_eq!(ahead(&[report(1, 601, Event::Paused)]), None);
    assert_eq!(ahead(&[write(NEXT, 1, b"other"), playing(1)]), None);
    assert_eq!(ahead(&[write(slot::completed(SESSION), 1, b"end"), playing(1)]), None);

    assert_eq!(continues(&[playing(1)], &TitleState::default()), None);
    let paused = stored(&[report(0, 600, Event::Paused)]);
    assert_eq!(continues(&[playing(1)], &paused), None);
    assert_eq!(continues(&[report(1, 600, Event::Paused)], &paused), None);
    assert_eq!(continues(&[playing(2)], &stored(&[playing(0), write(WATCHED, 1, b"")])), None);
}

#[test]
fn window_grows_with_the_load() {
    let seconds =
        [0, 999, 1_000, 2_700, 5_000, u64::MAX].map(|load| Window::for_load(load).length().as_secs());
    assert_eq!(seconds, [0, 0, 2, 5, 10, 10]);
}

#[test]
#[ignore = "slow"]
fn no_requested_interval_causes_more_writes_than_one_second() {
    let at_one_second = count_writes(Duration::from_secs(1));
    assert!(count_writes(Duration::from_secs(7)) > at_one_second, "the test can fail");
    for configured in [700, 1_000, 2_000].map(Duration::from_millis) {
        for queue_percent in [25, 50, 75] {
            for player in ["ada", "bob", "cy", "di"] {
                let interval =
                    Backpressure::NONE.with_queue(queue_percent).interval(configured, Window::FULL, player);
                assert!(interval <= configured * 10);
                assert!(count_writes(interval) <= at_one_second, "{interval:?}");
            }
        }
    }
}

/// Plays for ten minutes with a full window.
fn count_writes(interval: Duration) -> usize {
    let table = table();
    let mut state = stored(&[playing(0)]);
    let mut writes = 0;
    let mut reports_at = interval;
    for elapsed in (1..=60_000).map(|number| Duration::from_millis(10) * number) {
        let now = Monotonic::since_start(elapsed);
        let mut committed = Vec::new();
        if elapsed >= reports_at {
            let ms = crate::playback::to_ms(reports_at);
            let mut heartbeat =
                write(slot::session(SESSION), 0, &Sample::new(600_000 + ms, Event::Playing).encode());
            heartbeat.stamp.time = WallTime::from_ms(ms);
            committed.push(heartbeat);
            if table.defer(&committed, &state, Window::FULL, now, &mut Vec::new()).is_some() {
                committed.clear();
            }
            reports_at += interval;
        }
        for entry in table.due(0, now) {
            committed.extend(entry.to_writes(&state));
            table.remove(&entry);
        }
        writes += committed.len();
        state.apply(&committed);
    }
    writes
}

#[test]
fn entry_is_due_when_it_fills_the_window_or_two_seconds_after_it_would_have() {
    let table = table();
    let state = stored(&[playing(0)]);
    assert_eq!(defer(&table, &[playing(3)], &state), Some(Deferred::Latest));
    assert_eq!(table.due(0, at(11)), []);
    assert_eq!(table.due(0, at(12)).len(), 1);
    assert_eq!(defer(&table, &[playing(10)], &state), Some(Deferred::Latest));
    assert_eq!(table.due(0, at(10))[0].to_writes(&state), [playing(10)]);
}

#[test]
fn rare_reports_and_jumps_do_not_wait() {
    let table = table();
    let state = stored(&[playing(0)]);
    assert_eq!(defer(&table, &[playing(10)], &state), None);
    defer(&table, &[playing(1)], &state);
    assert_eq!(defer(&table, &[report(2, 613, Event::Playing)], &state), None);
    assert_eq!(table.defer(&[playing(2)], &state, Window::OFF, at(2), &mut Vec::new()), None);
}

#[test]
fn later_heartbeat_postpones_an_entry_only_if_a_commit_covers_it() {
    for (stored_s, due_s) in [(4, 12), (5, 17)] {
        let table = table();
        defer(&table, &[playing(5)], &stored(&[playing(0)]));
        defer(&table, &[playing(6)], &stored(&[playing(stored_s)]));
        assert_eq!(table.due(0, at(due_s - 1)), []);
        assert_eq!(table.due(0, at(due_s)).len(), 1);
    }
}

#[test]
fn entry_that_has_changed_during_its_commit_stays() {
    let table = table();
    let state = stored(&[playing(0)]);
    defer(&table, &[playing(2)], &state);
    assert_eq!(defer(&table, &[playing(1)], &state), Some(Deferred::Obsolete));
    let promoted = only_entry(&table);
    assert_eq!(promoted.stamp(), playing(2).stamp);
    defer(&table, &[playing(3)], &state);
    table.remove(&promoted);
    table.remove(&only_entry(&table));
    assert!(table.is_empty());
}

#[test]
fn promotion_replaces_registers_and_creates_none() {
    let table = table();
    defer(&table, &episode(5), &stored(&episode(0)));
    let entry = only_entry(&table);
    assert_eq!(entry.to_writes(&stored(&episode(0))), episode(5));
    assert_eq!(entry.to_writes(&stored(&episode(6))), []);
    assert_eq!(entry.to_writes(&stored(&[playing(0)])), [playing(5)]);
    assert_eq!(entry.to_writes(&stored(&[write(slot::TOMBSTONE, 1, b"")])), []);

    let series = crate::crdt::Series::parse("dark").unwrap();
    let naming = Sample { series: Some(series.clone()), ..Sample::new(0, Event::Playing) };
    let with_series = [episode(0), vec![write(slot::start(SESSION), 0, &naming.encode())]].concat();
    assert_eq!(entry.to_writes(&stored(&with_series)), episode(5));
    let erasure = SeriesErasure { series, tombstone: crate::playback::Tombstone::at(playing(7).stamp) };
    let Write { key, stamp, value } = erasure.to_write(&title().profile);
    let profile = ProfileState::new(&[(key.slot, Register::new(&key, stamp, Dot::default(), value))]);
    assert_eq!(entry.to_writes(&TitleState { profile, ..stored(&with_series) }), []);
}

#[test]
fn full_table_takes_no_further_session_until_one_leaves() {
    let table = Table::new(NonZeroUsize::MIN, 1_000);
    let of_other = |seconds| Write { key: title().key(slot::clip(SESSION)), ..playing(seconds) };
    let state = stored(&[playing(0), of_other(0)]);
    defer(&table, &[playing(1)], &state);
    assert_eq!(defer(&table, &[of_other(1)], &state), None);
    assert_eq!(defer(&table, &[playing(2)], &state), Some(Deferred::Latest));
    table.remove(&only_entry(&table));
    assert_eq!(defer(&table, &[of_other(1)], &state), Some(Deferred::Latest));
}

#[test]
fn closed_table_is_drained_when_it_is_empty() {
    let table = table();
    let state = stored(&[playing(0)]);
    assert!(!table.is_drained());
    defer(&table, &[playing(1)], &state);
    table.close();
    assert_eq!(defer(&table, &[playing(2)], &state), None);
    assert!(!table.is_drained());
    table.remove(&only_entry(&table));
    assert!(table.is_drained());
}

#[test]
fn replay_finds_the_latest_intact_record() {
    let state = stored(&episode(0));
    let mut log = Vec::new();
    let mut ends = Vec::new();
    for seconds in [2, 1, 3] {
        table().defer(&episode(seconds), &state, Window::FULL, at(3), &mut log);
        ends.push(log.len());
    }
    let replay = |file: &[u8]| {
        let table = table();
        let ignored = Replay::new(&table).read(file);
        let entries = table.due(0, Monotonic::default());
        (entries.iter().flat_map(|entry| entry.to_writes(&state)).collect::<Vec<_>>(), ignored)
    };
    assert_eq!(replay(&log), (episode(3), 0));
    for place in ends[1]..ends[2] {
        assert_eq!(replay(&log[..place]), (episode(2), place - ends[1]));
        let mut damaged = log.clone();
        damaged[place] ^= 1;
        assert_eq!(replay(&damaged).0, episode(2));
    }
    assert_eq!(replay(&[0; 64]), (Vec::new(), 64));
}

/// A node may be upgraded after a crash, with heartbeats that only its log holds.
#[test]
fn record_keeps_its_encoding() {
    const RECORD: &[u8] = b"\
        \x1a\x02(\xd1\x8epH\xc6~\x00\xe8\x03\x00\x00\x00\x00\x00\x00\x1d\x00\x92\x92\xa3ada\xa2e1\x92\x02\
        \xc4\x10\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x93\x93\xcd\x03\xe8\x00\xc4\
        \x10\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\xc4\x0c\x01\x82\xa1p\xce\x00\t+\
        \xa8\xa1e\x00\x91\x93\x92\t\xc4\x10\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\
        \x93\xcd\x03\xe8\x00\xc4\x10\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\xc4\x02\
        e2";
    let table = table();
    assert_eq!(Replay::new(&table).read(RECORD), 0);
    assert_eq!(only_entry(&table).to_writes(&stored(&episode(0))), episode(1));
}

#[test]
fn files_outlive_the_wait_of_their_entries() {
    let mut generations = Generations::after(Some(4), at(0));
    generations.advance(at(20));
    assert_eq!(generations.current(), 6);
    assert!(!generations.may_delete(at(31)));
    assert!(generations.may_delete(at(32)));
}

#[test]
fn replay_orders_records_of_one_millisecond_by_their_counters() {
    let state = stored(&[playing(0)]);
    let mut later = playing(1);
    later.stamp.counter = 1;
    let mut log = Vec::new();
    for write in [later.clone(), playing(1)] {
        table().defer(&[write], &state, Window::FULL, at(1), &mut log);
    }
    let table = table();
    Replay::new(&table).read(&log);
    assert_eq!(only_entry(&table).stamp(), later.stamp);
}

#[test]
fn sweep_of_all_shards_finds_every_entry() {
    for shards in 1..=8 {
        let table = Table::new(NonZeroUsize::new(shards).unwrap(), 1 << 20);
        defer(&table, &[playing(1)], &stored(&[playing(0)]));
        assert_eq!((0..table.shards()).flat_map(|shard| table.due(shard, at(60))).count(), 1);
    }
}

#[test]
fn repeated_values_count_towards_the_memory() {
    let heartbeat = |seconds| [write(NEXT, seconds, &[b'e'; 1_000]), playing(seconds)];
    for (bytes_max, expected) in [(1_200, None), (2_400, Some(Deferred::Latest))] {
        let table = Table::new(NonZeroUsize::MIN, bytes_max);
        assert_eq!(defer(&table, &heartbeat(1), &stored(&heartbeat(0))), expected);
    }
}

/// Offers writes at their event time, and checks that they are logged if they wait.
fn defer(table: &Table, writes: &[Write], state: &TitleState) -> Option<Deferred> {
    let now = Now::at_ms(writes[0].stamp.time.as_ms()).mono;
    let mut log = Vec::new();
    let deferred = table.defer(writes, state, Window::FULL, now, &mut log);
    assert_eq!(deferred.is_none(), log.is_empty());
    deferred
}

fn only_entry(table: &Table) -> Entry {
    let [entry] = table.of_profile(&title().profile).try_into().unwrap();
    entry
}

fn table() -> Table {
    Table::new(NonZeroUsize::MIN, 1 << 20)
}

fn stored(writes: &[Write]) -> TitleState {
    let mut state = TitleState::default();
    state.apply(writes);
    state
}

fn episode(seconds: u64) -> Vec<Write> {
    vec![write(NEXT, seconds, b"e2"), playing(seconds)]
}

fn playing(seconds: u64) -> Write {
    report(seconds, 600 + seconds, Event::Playing)
}

fn report(seconds: u64, position_s: u64, event: Event) -> Write {
    write(slot::session(SESSION), seconds, &Sample::new(position_s * 1_000, event).encode())
}

fn write(slot: Slot, seconds: u64, value: &[u8]) -> Write {
    let stamp = Stamp { time: WallTime::from_ms(seconds * 1_000), counter: 0, writer: *SESSION.as_bytes() };
    Write { key: title().key(slot), stamp, value: value.into() }
}

fn title() -> TitleId {
    TitleId::parse("ada", "e1").unwrap()
}

fn at(seconds: u64) -> Monotonic {
    Monotonic::since_start(Duration::from_secs(seconds))
}

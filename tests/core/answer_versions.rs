//! Which of two nodes' answers a player takes, while the nodes cannot reach each other.

use playmark_core::{
    crdt::{ProfileId, Register, RegisterValue, Slot, WallTime},
    playback::{
        AnswerVersion, PartialErasures, Sample, Series, SeriesErasure, TitleState, Tombstone, Watched,
        slot::{DISMISSED, TOMBSTONE, WATCHED},
    },
};

use crate::fixtures::{at, ended, played, register, stamp_ms, started, title_state};

#[test]
fn what_decides_the_resume_point_decides_between_answers() {
    let old = played(1, 100, &at(600_000));
    let new = played(2, 200, &at(2_400_000));
    let watched = command(WATCHED, 300, Watched::new(true).encode());
    let unwatched = command(WATCHED, 400, Watched::new(false).encode());
    for (loser, winner) in [
        (vec![], vec![started(1, 50, 20_000)]),
        (vec![old.clone()], vec![new.clone()]),
        (vec![new.clone()], vec![old.clone(), watched.clone()]),
        (vec![old.clone(), watched.clone()], vec![old.clone(), unwatched]),
        (vec![watched], vec![played(2, 60_000, &at(300_000))]),
        (vec![new.clone()], vec![played(1, 300, &at(990_000)), ended(1, 300, true, 990_000)]),
        // A start that fails, and a dismissal, say nothing about the viewer's place.
        (vec![old.clone(), started(3, 900, 2_000)], vec![new.clone()]),
        (vec![started(3, 900, 2_000)], vec![old.clone()]),
        (vec![old, command(DISMISSED, 900, RegisterValue::default())], vec![new]),
    ] {
        check_order(version(&title_state(&loser)), version(&title_state(&winner)));
    }
}

#[test]
fn each_erasure_beats_what_it_covers_and_nothing_later() {
    let mut of_profile = title_state(&[]);
    of_profile.profile.tombstone = Some(Tombstone::at(stamp_ms(200, 9)));
    for erased in [
        title_state(&[command(TOMBSTONE, 200, RegisterValue::default())]),
        of_profile,
        with_erased_series(&[], "dark", 200),
    ] {
        check_order(version(&title_state(&[played(2, 200, &episode())])), version(&erased));
        check_order(version(&erased), version(&title_state(&[played(2, 201, &episode())])));
        assert!(erased.next_time(WallTime::default()).as_ms() > 200, "its token wins over the loser");
    }
}

#[test]
fn erasure_that_does_not_cover_a_title_leaves_the_latest_position_winning() {
    let old = [played(1, 100, &episode())];
    let new = [played(2, 200, &episode())];
    let other_series = with_erased_series(&old, "other", 900);
    check_order(version(&other_series), version(&title_state(&new)));
    let known_to_both = |registers| with_erased_series(registers, "dark", 50);
    check_order(version(&known_to_both(&old)), version(&known_to_both(&new)));
}

#[track_caller]
fn check_order(loser: AnswerVersion, winner: AnswerVersion) {
    assert!(loser < winner, "{loser:?}, {winner:?}");
    assert!(loser.to_string() < winner.to_string(), "{loser}, {winner}");
    assert_eq!(loser.to_string().len(), winner.to_string().len());
}

/// The version for a player that opens an episode of `dark`.
fn version(title: &TitleState) -> AnswerVersion {
    AnswerVersion::new(title, &title.resume(), Some(&series("dark")))
}

fn with_erased_series(registers: &[(Slot, Register)], key: &str, ms: u64) -> TitleState {
    let write =
        SeriesErasure { series: series(key), tombstone: Tombstone::at(stamp_ms(ms, 9)) }.to_write(&ada());
    let mut title = title_state(registers);
    title.profile.partial_erasures =
        PartialErasures::new(&[register(write.key.slot, write.stamp, write.value)]);
    title
}

fn command(slot: Slot, ms: u64, value: RegisterValue) -> (Slot, Register) {
    register(slot, stamp_ms(ms, 9), value)
}

fn episode() -> Sample {
    Sample { series: Some(series("dark")), ..at(600_000) }
}

fn series(key: &str) -> Series {
    Series::parse(key).unwrap()
}

fn ada() -> ProfileId {
    ProfileId::parse("ada").unwrap()
}

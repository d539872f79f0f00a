//! Short viewings that the viewer did not choose count only if they carry on from her place.

use playmark_core::{
    crdt::{Register, Slot},
    playback::{AnswerVersion, CommandKind, PlayerState, RowStatus, Sample, Verdict, Watched, explain, slot},
};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::{
    fixtures::{HOUR_MS, at, id, played, register, stamp_ms, title_state},
    players::{Cluster, Player, Request, seconds},
    scenarios::{Scenario, check, check_both_directions},
};

const LENGTH_S: u64 = 10_000;

/// A sitting in a session of its own. Positions are in seconds.
#[derive(Clone, Copy, Debug)]
enum Sitting {
    /// Plays from one position to another, without a seek.
    Plays(u64, u64),
    /// Like `Plays`, with further fields in place of `deliberate`.
    Reports(u64, u64, &'static str),
    Seeks(u64),
    Marks,
}
use Sitting::{Marks, Plays, Reports, Seeks};

impl Sitting {
    fn last_request(self, player: &Player) -> Request {
        let stop = |from_s: u64, to_s: u64, fields: &str| {
            let (played_ms, length_ms) = (seconds(to_s - from_s), seconds(LENGTH_S));
            let fields =
                format!(r#""event":"stopped","duration_ms":{length_ms},"played_ms":{played_ms},{fields}"#);
            player.report(played_ms, seconds(to_s), &fields)
        };
        match self {
            Plays(from_s, to_s) => stop(from_s, to_s, r#""deliberate":false"#),
            Reports(from_s, to_s, fields) => stop(from_s, to_s, fields),
            Seeks(to_s) => stop(to_s, to_s, r#""deliberate":true"#),
            Marks => player.command(0, CommandKind::Watched(Watched::new(true), None)),
        }
    }
}

/// The requests of sittings with an hour between them. None has seen another.
fn requests(cluster: &Cluster, sittings: &[Sitting]) -> Vec<Request> {
    let mut requests = Vec::new();
    let mut start_ms = 0;
    for sitting in sittings {
        requests.push(sitting.last_request(&cluster.open_session(&start_ms.to_string(), start_ms, &[])));
        start_ms += HOUR_MS + if let Plays(from_s, to_s) = sitting { seconds(to_s - from_s) } else { 0 };
    }
    requests
}

/// Checks where the title starts, and that it is in continue watching unless that is at 0.
#[track_caller]
fn check_start(sittings: &[Sitting], expected_s: u64) {
    let cluster = Cluster::default();
    check_both_directions(&cluster, &requests(&cluster, sittings), |point| {
        assert_eq!(point.resume_position_ms(point.latest.unwrap().time), seconds(expected_s), "{point:?}");
        assert_eq!(RowStatus::from_resume_point(point) == RowStatus::Shown, expected_s > 0, "{point:?}");
    });
}

#[test]
fn five_seconds_on_the_television_keep_the_forty_minutes_on_the_train_in_any_order() {
    let sittings = [Plays(0, 1_200), Plays(1_200, 3_600), Plays(1_200, 1_205)];
    check(
        |cluster| Scenario { before: Vec::new(), reports: requests(cluster, &sittings) },
        |_| {},
        |point| assert_eq!(point.position.as_ref().unwrap().sample.position_ms, seconds(3_600)),
    );
}

#[test]
fn glance_at_an_old_position_replaces_no_place() {
    check_start(&[Plays(0, 9_000), Plays(600, 720)], 9_000);
    // The device has never heard of the title.
    check_start(&[Plays(0, 2_400), Plays(0, 599)], 2_400);
    // The place is close, or earlier, or a glance itself.
    check_start(&[Plays(0, 1_200), Plays(1_200, 1_260), Plays(1_200, 1_205)], 1_260);
    check_start(&[Plays(0, 3_600), Seeks(3_400), Plays(3_600, 3_605)], 3_400);
    check_start(&[Seeks(300), Plays(3_600, 3_605)], 300);
    check_start(&[Plays(0, 1_200), Plays(1_200, 1_700), Plays(1_200, 1_205), Plays(1_205, 1_230)], 1_700);
}

#[test]
fn any_number_of_glances_evicts_no_place() {
    check_start(&[&[Plays(0, 3_600)], &[Plays(1_200, 1_320); 20][..]].concat(), 3_600);
    check_start(&[&[Plays(0, LENGTH_S)], &[Plays(600, 605); 20][..]].concat(), 0);
}

#[test]
fn glance_far_ahead_loses_once_the_viewer_has_gone_back() {
    check_start(&[Seeks(1_000), Plays(1_000, 2_000), Plays(3_600, 3_605)], 2_000);
    check_start(&[Plays(0, LENGTH_S), Plays(0, 1_500), Plays(5_000, 5_005)], 1_500);
    check_start(&[Plays(0, 1_200), Plays(3_600, 3_605)], 3_605);
}

#[test]
fn short_sittings_count_after_the_title_has_dropped_the_first() {
    let sittings = |from_s: u64, length_s: u64| {
        (0..12).map(|number| Plays(from_s + number * length_s, from_s + (number + 1) * length_s)).collect()
    };
    let after = |first: &[Sitting], rest: Vec<Sitting>| [first, &rest].concat();
    check_start(&after(&[Seeks(300), Plays(300, 700), Plays(700, 1_100)], sittings(1_100, 20)), 1_340);
    check_start(&after(&[Plays(0, LENGTH_S), Plays(0, 400)], sittings(400, 60)), 1_120);
    // These began at an old position.
    check_start(&after(&[Plays(0, 3_600)], sittings(1_200, 20)), 3_600);
    check_start(&after(&[Plays(0, LENGTH_S)], sittings(600, 5)), 0);
}

proptest! {
    #![proptest_config(crate::generators::keep_failed_seeds())]

    /// Her app may rewind a little at each start.
    #[test]
    fn viewer_who_always_resumes_keeps_her_place(
        first in select(vec![None, Some(Seeks(300)), Some(Plays(0, LENGTH_S)), Some(Marks)]),
        lengths_s in vec(prop_oneof![4 => 20..100_u64, 1 => 100..700_u64], 1..13),
        rewind_s in select(vec![0, 10]),
    ) {
        let mut sittings = Vec::from_iter(first);
        let mut place_s = 400;
        sittings.push(Plays(0, place_s));
        for length_s in lengths_s {
            sittings.push(Plays(place_s - rewind_s, place_s - rewind_s + length_s));
            place_s += length_s - rewind_s;
        }
        check_start(&sittings, place_s);
    }
}

#[test]
fn glance_replaces_no_other_report_of_its_session() {
    let cluster = Cluster::default();
    let [earlier, player] = [0, HOUR_MS].map(|ms| cluster.open_session(&ms.to_string(), ms, &[]));
    let report = |player: &Player, at_s, position_s, played_s, fields: &str| {
        let fields = format!(r#""played_ms":{},{fields}"#, seconds(played_s));
        player.report(seconds(at_s), seconds(position_s), &fields)
    };
    let short = |is_chosen: bool| format!(r#""duration_ms":540000,"deliberate":{is_chosen}"#);
    let rewind_in_a_short_title = [
        report(&earlier, 450, 450, 450, &short(false)),
        report(&player, 20, 120, 20, &short(true)),
        report(&player, 100, 180, 60, &short(false)),
    ];
    let long = format!(r#""duration_ms":{},"deliberate":false"#, seconds(LENGTH_S));
    // The app skips the intro of a second viewing.
    let skip_after_the_end = [
        Plays(LENGTH_S - 900, LENGTH_S).last_request(&earlier),
        report(&player, 5, 5, 5, &long),
        report(&player, 60, 180, 60, &long),
    ];
    for requests in [rewind_in_a_short_title, skip_after_the_end] {
        check_both_directions(&cluster, &requests, |point| {
            assert_eq!(point.resume_position_ms(point.latest.unwrap().time), seconds(180), "{point:?}");
        });
    }
}

#[test]
fn glance_that_carries_on_counts() {
    check_start(&[Plays(0, 3_600), Plays(3_600, 3_605)], 3_605);
    // The app rewinds a little, or skips an intro.
    check_start(&[Plays(0, 3_600), Plays(3_570, 3_575)], 3_575);
    check_start(&[Seeks(20), Plays(110, 115)], 115);
    // The last session starts too early, but plays past the place.
    check_start(&[Plays(0, 1_200), Plays(1_200, 1_260), Plays(1_200, 1_300)], 1_300);
    let commute = (0..20).map(|number| Plays(number * 300, (number + 1) * 300));
    check_start(&commute.clone().collect::<Vec<_>>(), 6_000);
    check_start(&[Plays(0, LENGTH_S)].into_iter().chain(commute).collect::<Vec<_>>(), 6_000);
}

#[test]
fn choice_and_long_viewing_win_at_once() {
    check_start(&[Plays(0, 3_600), Seeks(1_200)], 1_200);
    check_start(&[Plays(0, 3_600), Plays(1_200, 1_800)], 1_800);
    check_start(&[Plays(0, 3_600), Plays(1_200, 1_500), Plays(1_500, 1_800)], 1_800);
    // A player that does not say what the viewer chose may have been rewound.
    check_start(&[Plays(0, 3_600), Reports(1_200, 1_205, r#""rate":1"#)], 1_205);
}

#[test]
fn only_a_viewing_from_the_start_brings_back_a_finished_title() {
    for finish in [Plays(0, LENGTH_S), Marks] {
        check_start(&[finish, Plays(600, 720)], 0);
        check_start(&[Plays(0, 600), finish, Plays(600, 720)], 0);
        check_start(&[finish, Plays(0, 120)], 120);
        check_start(&[finish, Reports(0, 120, r#""deliberate":false,"rate":0"#)], 120);
        check_start(&[Seeks(19), finish, Plays(19, 44)], 0);
    }
}

#[test]
fn live_position_is_never_further() {
    let since_1970 = Reports(1_700_000_000, 1_700_000_060, r#""live":true,"deliberate":false"#);
    check_start(&[since_1970, Plays(0, 120)], 120);
}

#[test]
fn viewing_that_carries_on_counts_below_ninety_seconds() {
    check_start(&[Seeks(19), Plays(19, 44)], 44);
    check_start(&[Seeks(19), Reports(19, 44, r#""rate":1"#)], 44);
    check_start(&[Seeks(60), Plays(0, 44)], 60);
    check_start(&[Seeks(19), Plays(19, 80), Plays(0, 25)], 80);
    check_start(&[Plays(0, 1_200), Plays(19, 44)], 1_200);
}

#[test]
fn glance_is_explained_and_its_player_learns_the_place() {
    let title = title_state(&[played(1, 100, &at(3_600_000)), glance(2, 200_000, 1_205_000)]);
    let verdicts: Vec<_> = explain(&title).iter().map(|explained| explained.verdict).collect();
    assert_eq!(verdicts, [Verdict::Won, Verdict::Glance]);
    let winner = title.superseded_by(id(2), stamp_ms(200_000, 2), true).and_then(|point| point.position);
    assert_eq!(winner.unwrap().session, id(1));
}

/// A player moves only to an answer with a greater version.
#[test]
fn version_grows_when_the_real_place_arrives() {
    let registers =
        [played(1, 100, &at(1_200_000)), glance(2, 300_000, 1_205_000), played(3, 200, &at(3_600_000))];
    let version = |count: usize| {
        let title = title_state(&registers[..count]);
        AnswerVersion::new(&title, &title.resume(), None)
    };
    assert!(version(1) < version(2) && version(2) < version(3));
}

#[test]
fn state_is_kept_without_playing_unless_the_player_was_elsewhere() {
    let state = |n, ms, text: &str, position_ms| {
        register(slot::state(id(n)), stamp_ms(ms, n), PlayerState { text: text.into(), position_ms }.encode())
    };
    for (position_ms, expected) in [(3_600_000, "de"), (0, "en"), (1_200_000, "en")] {
        let mut registers =
            vec![played(1, 100, &at(3_600_000)), state(1, 50, "en", 0), state(2, 200, "de", position_ms)];
        for _ in 0..2 {
            let position = title_state(&registers).resume().position.unwrap();
            assert_eq!(&*position.state.unwrap().text, expected);
            registers.push(played(3, 300, &at(5_000_000)));
        }
    }
}

#[test]
fn state_is_kept_in_a_title_without_a_position() {
    let state = PlayerState { text: "de".into(), position_ms: 0 };
    let point = title_state(&[register(slot::state(id(1)), stamp_ms(50, 1), state.encode())]).resume();
    assert_eq!((point.position, point.unplayed_state), (None, Some(state)));
}

/// The register of session `n`, which has played for five seconds.
fn glance(n: u8, ms: u64, position_ms: u64) -> (Slot, Register) {
    let sample = Sample { glance_ms: Some(5_000), ..at(position_ms) };
    register(slot::glance(id(n)), stamp_ms(ms, n), sample.encode())
}

//! Slips to the end of the bar, and ends of titles whose length has changed.

use playmark_core::playback::{ImportRow, ResumePoint, slot::SESSIONS_MAX};
use serde_json::json;

use crate::{
    generators::title,
    nodes::{Node, Nodes},
    players::{Cluster, Request, scenario_time, seconds},
    scenarios::{Scenario, check},
};

/// A report: seconds since the start of the session, position in seconds, and event.
type Report = (u64, u64, &'static str);

/// Where the title starts in seconds, and its number of plays. It is watched if there is a play.
type Answer = (u64, usize);

/// An episode of 45 minutes, with its credits at 43:00.
const EPISODE: &str = r#""duration_ms":2700000,"credits_ms":2580000"#;
/// The same without a marker. It ends from 42:45.
const UNMARKED: &str = r#""duration_ms":2700000"#;

const BEFORE: Report = (5, 600, "playing");
const BACK: [Report; 2] = [(30, 600, "seeked"), (150, 720, "paused")];

#[test]
#[ignore = "slow"]
fn slip_to_the_end_and_back_is_no_play() {
    for slip in [
        &[(10, 2_650, "seeked")][..],
        &[(10, 2_650, "seeked"), (10, 2_650, "paused")],
        &[(10, 2_650, "seeked"), (15, 2_655, "playing")],
        // The drag back begins in the credits.
        &[(10, 2_650, "seeked"), (15, 2_655, "playing"), (16, 2_600, "seeked")],
        &[(10, 2_700, "seeked"), (11, 2_700, "ended")],
        &[(10, 2_650, "seeked"), (12, 2_652, "playing"), (14, 600, "seeked"), (20, 2_690, "seeked")],
    ] {
        check_session(&[&[BEFORE], slip, &BACK].concat(), (720, 0));
    }
}

#[test]
fn look_at_the_end_before_watching_is_no_play() {
    let look = [(1, 2_600, "seeked"), (50, 2_649, "playing"), (51, 0, "restarted"), (351, 300, "stopped")];
    check_session(&look, (300, 0));
}

#[test]
#[ignore = "slow"]
fn viewer_who_jumps_into_the_credits_and_leaves_has_seen_the_title_once() {
    for rest in [
        &[][..],
        &[(10, 2_650, "stopped")],
        &[(12, 2_690, "seeked")],
        &[(12, 2_585, "seeked")],
        &[(15, 2_655, "playing"), (16, 2_585, "seeked")],
        // The player rewinds.
        &[(12, 2_700, "seeked"), (13, 2_700, "ended"), (14, 0, "seeked")],
    ] {
        check_session(&[&[BEFORE, (10, 2_650, "seeked")], rest].concat(), (0, 1));
    }
}

#[test]
fn real_end_after_a_slip_is_one_play() {
    let slip = [(10, 2_650, "seeked"), (12, 2_652, "playing"), (14, 600, "seeked")];
    check_session(&[&slip[..], &[(2_114, 2_700, "ended")]].concat(), (0, 1));
}

#[test]
#[ignore = "slow"]
fn real_end_outlasts_a_rewind_and_a_second_viewing() {
    for end in [
        &[(10, 2_650, "playing")][..],
        &[(10, 2_700, "ended"), (20, 2_660, "seeked")],
        // The viewer skips most of the credits.
        &[(10, 2_690, "seeked"), (20, 2_700, "ended")],
        &[(10, 2_650, "seeked"), (10, 2_650, "stopped")],
        &[(10, 2_650, "seeked"), (15, 2_655, "playing"), (15, 2_655, "stopped")],
    ] {
        check_session(&[end, &BACK].concat(), (720, 1));
    }
    let whole_minute = [(10, 2_600, "seeked"), (70, 2_660, "playing"), (71, 600, "seeked")];
    check_session(&whole_minute, (600, 1));
    let last_scene =
        [(10, 2_595, "playing"), (11, 2_586, "seeked"), (12, 2_587, "playing"), (13, 2_540, "seeked")];
    check_session(&last_scene, (2_540, 1));
}

#[test]
fn next_viewing_of_a_device_without_tokens_is_no_way_back() {
    let day = 86_400;
    for first in [&[(10, 2_650, "seeked")][..], &[(10, 2_650, "seeked"), (15, 2_655, "playing")]] {
        let second = [(day, 5, "playing"), (day + 300, 305, "playing")];
        check_without_token(&[first, &second].concat(), EPISODE, (305, 1));
        let to_the_end = [(day + 2_700, 2_700, "ended")];
        check_without_token(&[first, &second, &to_the_end].concat(), EPISODE, (0, 2));
    }
}

#[test]
fn title_that_drops_a_session_keeps_its_play_and_not_its_slip() {
    for (last, plays) in [((30, 600, "seeked"), 0), ((15, 2_655, "stopped"), 1)] {
        let cluster = Cluster::default();
        let mut reports =
            with_token(&cluster, &[(10, 2_650, "seeked"), (15, 2_655, "playing"), last], EPISODE);
        for number in 1..=SESSIONS_MAX as u64 {
            let later = cluster.open_session(&format!("phone {number}"), seconds(100 * number), &[]);
            reports.push(later.report_playing(seconds(5), seconds(700)));
        }
        assert_eq!(answer(&Node::with_reports(&reports).resume()), (700, plays));
    }
}

/// Checks the reports of one session: with a token in any order, and without one in their order.
fn check_session(reports: &[Report], expected: Answer) {
    check(
        |cluster| Scenario { before: Vec::new(), reports: with_token(cluster, reports, EPISODE) },
        |_| {},
        |point| assert_eq!(answer(point), expected, "{reports:?}"),
    );
    let unmarked = Node::with_reports(&with_token(&Cluster::default(), reports, UNMARKED));
    assert_eq!(answer(&unmarked.resume()), expected, "without a marker: {reports:?}");
    for fields in [EPISODE, UNMARKED] {
        check_without_token(reports, fields, expected);
    }
}

fn with_token(cluster: &Cluster, reports: &[Report], fields: &str) -> Vec<Request> {
    let tv = cluster.open_session("tv", 0, &[]);
    let mut requests = Vec::new();
    for &(elapsed_s, position_s, event) in reports {
        let fields = format!(r#""event":"{event}","deliberate":true,{fields}"#);
        requests.push(tv.report(seconds(elapsed_s), seconds(position_s), &fields));
    }
    requests
}

/// Sends each report to another node.
fn check_without_token(reports: &[Report], fields: &str, expected: Answer) {
    let mut nodes = Nodes::new([0, 300, -300]);
    nodes.heal();
    let mut now_s = 0;
    for (number, &(elapsed_s, position_s, event)) in reports.iter().enumerate() {
        // A second more, so that the offsets of the clocks shorten no interval.
        nodes.all.iter_mut().for_each(|node| node.wait(seconds(elapsed_s - now_s + 1)));
        now_s = elapsed_s;
        let position_ms = seconds(position_s);
        let json = format!(
            r#"{{"profile":"ann","content":"film","position_ms":{position_ms},"event":"{event}",{fields}}}"#
        );
        nodes.all[number % 3].deliver(&Request::Heartbeat(json.into()));
        nodes.run_until_converged(&|_| {});
    }
    for node in &nodes.all {
        assert_eq!(answer(&node.resume()), expected, "without a token: {reports:?} {fields}");
    }
}

/// The answer a week later.
fn answer(point: &ResumePoint) -> Answer {
    assert_eq!(point.watched, !point.ends.is_empty(), "{point:?}");
    (point.resume_position_ms(scenario_time(seconds(7 * 86_400))) / 1_000, point.ends.len())
}

#[test]
fn imported_check_mark_outlasts_an_earlier_report_of_a_longer_version() {
    let earlier = with_token(&Cluster::default(), &[BEFORE], UNMARKED);
    let title = title();
    let row = json!({
        "profile": title.profile.as_str(), "content": title.content.as_str(), "watched": true,
        "time_ms": scenario_time(seconds(3_600)).as_ms(), "position_ms": 1_790_000, "duration_ms": 1_800_000,
    });
    let row = ImportRow::from_json(row.to_string().as_bytes()).unwrap();
    let reports = [earlier, vec![Request::Command(row.to_writes(95))]].concat();
    assert_eq!(answer(&Node::with_reports(&reports).resume()), (0, 1));
}

#[test]
fn end_of_a_video_that_replaced_a_longer_one_outlasts_its_second_viewing() {
    let reports = |cluster: &Cluster| {
        let mut reports = with_token(cluster, &[BEFORE], UNMARKED);
        let phone = cluster.open_session("phone", seconds(3_600), &[]);
        let shorter = r#""duration_ms":360000,"credits_ms":355000"#;
        reports.push(phone.report(seconds(360), seconds(360), &format!(r#""event":"ended",{shorter}"#)));
        reports.push(phone.report(seconds(480), seconds(120), shorter));
        Scenario { before: Vec::new(), reports }
    };
    check(reports, |_| {}, |point| assert_eq!(answer(point), (120, 1)));
}

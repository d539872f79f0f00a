//! The worked examples of `docs/design/rules.md`: every order, repeated delivery, and partitions.

use playmark_core::{
    crdt::ContentId,
    playback::{
        Bookmark, CommandKind, OfflineSession, Policy, ResumePoint, RowStatus, SessionId, TitleState, Watched,
    },
};

use crate::{
    players::{Cluster, Player, Request, scenario_time, seconds},
    scenarios::{Scenario, check},
};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

/// What a node answers: position and start position in seconds, watched, and in continue watching.
type Answer = (u64, u64, bool, bool);

fn answer(point: &ResumePoint) -> Answer {
    let position = point.position.as_ref().expect("every example leaves a position");
    // A day later.
    let start_ms = point.resume_position_ms(position.stamp.time.plus_ms(24 * HOUR));
    let in_row = RowStatus::from_resume_point(point) == RowStatus::Shown;
    (position.sample.position_ms / 1_000, start_ms / 1_000, point.watched, in_row)
}

/// Checks the answer after the reports of an example, in any order.
fn example(expected: Answer, reports: impl Fn(&Cluster) -> Vec<Request>) {
    check(
        |cluster| Scenario { before: Vec::new(), reports: reports(cluster) },
        |_| {},
        |point| assert_eq!(answer(point), expected, "{point:?}"),
    );
}

/// A title that is resumed at this position, in seconds.
fn resumes(position: u64) -> Answer {
    (position, position, false, true)
}

fn fields(event: &str, length_s: u64) -> String {
    format!(r#""event":"{event}","duration_ms":{}"#, seconds(length_s))
}

impl Player {
    /// Plays on from the start, at normal speed.
    fn plays(&self, position_s: u64) -> Request {
        self.report_playing(seconds(position_s), seconds(position_s))
    }

    /// Reports an event with the position at which the player has arrived.
    fn at(&self, position_s: u64, event: &str) -> Request {
        self.report(seconds(position_s), seconds(position_s), &format!(r#""event":"{event}""#))
    }

    fn ends(&self, length_s: u64) -> Request {
        self.report(seconds(length_s), seconds(length_s), &fields("ended", length_s))
    }
}

fn tv(cluster: &Cluster) -> Player {
    cluster.open_session("tv", 0, &[])
}

#[test]
fn late_and_repeated_reports_change_nothing() {
    example(resumes(600), |cluster| {
        let tv = tv(cluster);
        (1..=60).map(|n| tv.plays(10 * n)).collect()
    });
    example(resumes(110), |cluster| {
        let tv = tv(cluster);
        vec![tv.plays(100), tv.plays(110)]
    });
    example(resumes(300), |cluster| {
        let late = tv(cluster).plays(110);
        let phone = cluster.open_session("phone", seconds(115), std::slice::from_ref(&late));
        let on_phone = [180, 240, 300].map(|s| phone.report_playing(seconds(s - 120), seconds(s)));
        [vec![late], on_phone.to_vec()].concat()
    });
    // The last beacon of a page overtakes an earlier request.
    example(resumes(501), |cluster| {
        let page = tv(cluster);
        vec![
            page.report_with_seq(51, seconds(500), seconds(501), r#""event":"paused""#),
            page.report_with_seq(50, seconds(500), seconds(500), r#""event":"playing""#),
        ]
    });
}

#[test]
fn latest_activity_wins_and_not_the_furthest_position() {
    example(resumes(301), |cluster| {
        let tv = tv(cluster);
        let seek = tv.report(seconds(1_201), seconds(300), r#""event":"seeked","deliberate":true"#);
        vec![tv.plays(1_200), seek, tv.report_playing(seconds(1_202), seconds(301))]
    });
    // A phone has read where the television stopped, at a node whose clock is two seconds behind.
    for (played_s, expected) in [(None, 500), (Some(10), 510)] {
        example(resumes(expected), |cluster| {
            let tv = tv(cluster);
            let stop = tv.at(1_000, "stopped");
            let slow = tv.claims.anchor.plus_ms(seconds(998));
            let phone = Player::open_session("phone", slow, std::slice::from_ref(&stop));
            let seek = phone.report(0, seconds(500), r#""event":"seeked","deliberate":true"#);
            let played = played_s.map(|s| phone.report_playing(seconds(s), seconds(500 + s)));
            [vec![stop, seek], Vec::from_iter(played)].concat()
        });
    }
}

/// A television is paused at 1200 s, and closed the next morning. It repeats the time of its last
/// movement.
fn television_left_paused(cluster: &Cluster) -> Vec<Request> {
    let tv = tv(cluster);
    vec![tv.plays(1_199), tv.at(1_200, "paused"), tv.at(1_200, "paused"), tv.at(1_200, "stopped")]
}

#[test]
fn paused_television_does_not_win_over_the_phone() {
    example(resumes(2_400), |cluster| {
        let mut reports = television_left_paused(cluster);
        let phone = cluster.open_session("phone", HOUR, &reports[..2]);
        reports.push(phone.report_playing(seconds(1_200), seconds(2_400)));
        reports
    });
    example((6_000, 0, true, false), |cluster| {
        let mut reports = television_left_paused(cluster);
        let phone = cluster.open_session("phone", HOUR, &reports[..2]);
        reports.push(phone.report(seconds(4_800), seconds(6_000), &fields("ended", 6_000)));
        reports
    });
}

/// A session plays to 3180 s. An hour later, another one sends these reports.
fn later_session(cluster: &Cluster, reports: impl Fn(&Player) -> Vec<Request>) -> Vec<Request> {
    let before = tv(cluster).plays(3_180);
    let again = cluster.open_session("again", HOUR, std::slice::from_ref(&before));
    [vec![before], reports(&again)].concat()
}

#[test]
fn start_of_a_title_replaces_no_position_that_counts() {
    for event in ["playing", "failed", "stopped", "seeked"] {
        example(resumes(3_180), |cluster| later_session(cluster, |again| vec![again.at(0, event)]));
    }
    // Players report a few positions before they resume.
    example(resumes(3_182), |cluster| {
        later_session(cluster, |again| {
            vec![again.plays(0), again.plays(1), again.report_playing(seconds(4), seconds(3_182))]
        })
    });
    example(resumes(3_180), |cluster| later_session(cluster, |again| vec![again.plays(40)]));
    example(resumes(95), |cluster| later_session(cluster, |again| vec![again.plays(95)]));
    example(resumes(0), |cluster| later_session(cluster, |again| vec![again.at(0, "restarted")]));
    example(resumes(20), |cluster| {
        later_session(cluster, |again| vec![again.at(0, "restarted"), again.plays(20)])
    });
    example(resumes(3_200), |cluster| {
        let tv = tv(cluster);
        vec![tv.plays(3_200), tv.report(seconds(3_201), 0, r#""event":"stopped""#)]
    });
    // Without any other position, the start is the answer.
    example((40, 40, false, false), |cluster| vec![tv(cluster).plays(40)]);
}

#[test]
fn advertisement_under_the_id_of_the_title_changes_nothing() {
    for length_s in [15, 150] {
        example(resumes(1_200), |cluster| {
            let tv = tv(cluster);
            let film = tv.report(seconds(1_200), seconds(1_200), &fields("playing", 5_400));
            let end = tv.report(seconds(1_200 + length_s), seconds(length_s), &fields("ended", length_s));
            vec![film, end]
        });
    }
    // A trailer before a film that is new to the viewer.
    example((60, 60, false, false), |cluster| {
        let tv = tv(cluster);
        let trailer = tv.report(seconds(150), seconds(150), &fields("ended", 150));
        vec![trailer, tv.report(seconds(210), seconds(60), &fields("playing", 5_400))]
    });
}

/// A phone without a connection plays for an hour from 8:00, and sends it at noon. Story time 0 is 7:00.
fn offline_phone(cluster: &Cluster, started_ago_ms: Option<u64>) -> Player {
    let offline = OfflineSession {
        content: ContentId::parse("film").unwrap(),
        session: SessionId::parse("phone").unwrap(),
        device: None,
        series: None,
        elapsed_ms: HOUR,
        started_ago_ms,
        last_server_time: Some(scenario_time(0)),
    };
    cluster.open_offline_session(&offline, 5 * HOUR)
}

#[test]
fn offline_activity_has_the_time_at_which_it_happened() {
    example(resumes(3_600), |cluster| {
        [uploaded(&offline_phone(cluster, Some(4 * HOUR))), vec![on_tv(cluster, 0)]].concat()
    });
    example(resumes(400), |cluster| {
        [uploaded(&offline_phone(cluster, Some(4 * HOUR))), vec![on_tv(cluster, 3 * HOUR)]].concat()
    });
    // Without a clock, it counts as if it had begun when the device was last online.
    example(resumes(400), |cluster| {
        [uploaded(&offline_phone(cluster, None)), vec![on_tv(cluster, HOUR + MINUTE)]].concat()
    });
}

#[test]
fn latest_end_or_mark_decides_whether_a_title_is_watched() {
    let watched = (6_000, 0, true, false);
    example(watched, |cluster| {
        let end = tv(cluster).ends(6_000);
        vec![end.clone(), end.clone(), end]
    });
    // The player is closed after the end. Advertisements later make the title longer.
    example((200, 200, true, true), |cluster| {
        let tv = tv(cluster);
        let end = [tv.ends(6_000), tv.report(seconds(6_000), seconds(6_000), &fields("stopped", 6_000))];
        let again = cluster.open_session("again", 24 * HOUR, &end);
        [&end[..], &[again.report(seconds(200), seconds(200), &fields("playing", 6_900))]].concat()
    });
    example((1_700, 0, true, false), |cluster| {
        vec![tv(cluster).plays(1_700), mark_watched(cluster, HOUR, &[])]
    });
    // Played again, at first for 30 s.
    for (position_s, expected) in [(30, (1_700, 0, true, false)), (120, (120, 120, true, true))] {
        example(expected, |cluster| {
            let before = [tv(cluster).plays(1_700), mark_watched(cluster, HOUR, &[])];
            let again = cluster.open_session("again", 2 * HOUR, &before);
            [&before[..], &[again.plays(position_s)]].concat()
        });
    }
    // Marked without being played, then opened by mistake.
    example((20, 0, true, false), |cluster| {
        let mark = mark_watched(cluster, HOUR, &[]);
        let again = cluster.open_session("again", 2 * HOUR, std::slice::from_ref(&mark));
        vec![mark, again.plays(20)]
    });
    // Unmarked while the credits run.
    example(watched, |cluster| {
        let tv = tv(cluster);
        let credits = tv.report(seconds(5_900), seconds(5_900), &fields("playing", 6_000));
        let unmark = cluster.command(seconds(5_950), std::slice::from_ref(&credits), |context| {
            vec![context.mark_watched(Watched::new(false))]
        });
        vec![credits, unmark, tv.ends(6_000)]
    });
}

#[test]
fn mark_outlasts_a_player_that_only_runs_on() {
    // The last sample is a pause, or that of a player that plays on for a minute.
    for (last_s, expected) in [(910, (910, 0, true, false)), (965, (965, 965, true, true))] {
        example(expected, |cluster| {
            let tv = tv(cluster);
            let playing = tv.plays(900);
            let mark = mark_watched(cluster, seconds(905), std::slice::from_ref(&playing));
            vec![playing, mark, tv.at(last_s, "paused")]
        });
    }
    // The same with a mark that a device has timestamped, and that names no position.
    example((910, 0, true, false), |cluster| {
        let tv = tv(cluster);
        let mark = CommandKind::Watched(Watched::new(true), None);
        vec![tv.plays(900), tv.command(seconds(905), mark), tv.at(910, "paused")]
    });
    // The next day, the viewer plays a few seconds at the same place.
    example((905, 905, true, true), |cluster| {
        let tv = tv(cluster);
        let playing = tv.plays(900);
        let mark = mark_watched(cluster, seconds(905), std::slice::from_ref(&playing));
        vec![playing, mark, tv.report_playing(20 * HOUR, seconds(905))]
    });
}

#[test]
fn finished_title_starts_over() {
    example((0, 0, true, false), |cluster| {
        let tv = tv(cluster);
        vec![tv.ends(2_700), tv.report(seconds(2_701), 0, r#""event":"seeked","deliberate":true"#)]
    });
    example((6_000, 0, false, false), |cluster| {
        let end = tv(cluster).ends(6_000);
        let unmark = cluster.command(2 * HOUR, std::slice::from_ref(&end), |context| {
            vec![context.mark_watched(Watched::new(false))]
        });
        vec![end, unmark]
    });
    example((45, 0, true, false), |cluster| {
        let tv = tv(cluster);
        let end = format!(r#"{},"credits_ms":44000"#, fields("ended", 45));
        vec![tv.plays(20), tv.report(seconds(45), seconds(45), &end)]
    });
}

#[test]
fn end_is_uncertain_while_the_title_may_go_on() {
    example((1_740, 1_740, true, false), |cluster| vec![recording(cluster)]);
    example(resumes(1_745), |cluster| {
        let monday = recording(cluster);
        let tuesday = cluster.open_session("tuesday", 24 * HOUR, std::slice::from_ref(&monday));
        vec![monday, tuesday.report(seconds(5), seconds(1_745), &fields("playing", 3_600))]
    });
    // A share of a long title is long.
    example(resumes(103_200), |cluster| {
        let book = cluster.open_session("book", 0, &[]);
        vec![book.report(seconds(9_000), seconds(103_200), &fields("stopped", 108_000))]
    });
}

#[test]
fn commands_win_over_what_their_viewer_has_seen() {
    example((1_000, 1_000, false, false), dismissed);
    example(resumes(1_010), |cluster| {
        let mut reports = dismissed(cluster);
        let phone = cluster.open_session("phone", 2 * HOUR, &reports);
        reports.push(phone.report_playing(seconds(10), seconds(1_010)));
        reports
    });
    example(resumes(300), |cluster| {
        let [stop, late] = stopped(cluster);
        // The node's clock is one second before the stop that the viewer has read.
        let set = cluster.command(seconds(999), std::slice::from_ref(&stop), |context| {
            let bookmark = Bookmark {
                position_ms: 300_000,
                duration_ms: None,
                credits_ms: None,
                device: None,
                series: None,
            };
            context.set_position(SessionId::from_bytes([7; 16]), &bookmark, &Policy::default())
        });
        vec![stop, late, set]
    });
    example((30, 30, false, false), |cluster| {
        let tv = tv(cluster);
        let played = [tv.ends(3_600), tv.plays(1_000)];
        let erase = cluster.command(2 * HOUR, &played, |context| vec![crate::fixtures::erase_title(context)]);
        let reports = [&played[..], &[erase]].concat();
        let phone = cluster.open_session("phone", 3 * HOUR, &reports);
        [&reports[..], &[phone.plays(30)]].concat()
    });
}

#[test]
fn offline_commands_lose_to_later_activity() {
    example(resumes(400), |cluster| {
        let phone = cluster.open_session("phone", 0, &[]);
        vec![
            phone.plays(600),
            phone.command(seconds(610), CommandKind::Dismissed),
            cluster.open_session("tv", HOUR, &[]).plays(400),
        ]
    });
    example(resumes(600), |cluster| {
        let phone = cluster.open_session("phone", 0, &[]);
        let unmark = cluster.command(HOUR, &[], |context| vec![context.mark_watched(Watched::new(false))]);
        vec![
            phone.plays(600),
            phone.command(seconds(610), CommandKind::Watched(Watched::new(true), None)),
            unmark,
        ]
    });
}

#[test]
fn queue_that_is_sent_late_keeps_its_tokens() {
    // A phone plays offline at 8:00 with the token of 7:50, and sends its queue at noon. The television
    // has played at 10:00.
    example(resumes(400), |cluster| late_queue(cluster, false));
    // This is why samples keep their token.
    example(resumes(3_600), |cluster| late_queue(cluster, true));
}

#[test]
fn answers_never_go_back_while_late_reports_arrive() {
    check(phone_plays_to_the_end, |node| assert_eq!(answer(&node.resume()), resumes(2_400)), |_| {});
}

#[test]
fn different_positions_with_one_stamp_converge() {
    example(resumes(200), |cluster| {
        let tv = tv(cluster);
        [100, 200, 150].map(|s| tv.report_with_seq(1, seconds(10), seconds(s), r#""event":"playing""#)).into()
    });
}

fn on_tv(cluster: &Cluster, ms: u64) -> Request {
    cluster.open_session("tv", ms, &[]).plays(400)
}

fn uploaded(phone: &Player) -> Vec<Request> {
    (1..=5).map(|n| phone.plays(720 * n)).collect::<Vec<_>>()
}

fn mark_watched(cluster: &Cluster, ms: u64, observed: &[Request]) -> Request {
    cluster.command(ms, observed, |context| vec![context.mark_watched(Watched::new(true))])
}

/// Reports 29 minutes of a recording that has 30 so far.
fn recording(cluster: &Cluster) -> Request {
    tv(cluster).report(seconds(1_740), seconds(1_740), &fields("playing", 1_800))
}

/// Returns a stop, and an earlier report that arrives late.
fn stopped(cluster: &Cluster) -> [Request; 2] {
    let tv = tv(cluster);
    [tv.at(1_000, "stopped"), tv.plays(990)]
}

fn dismissed(cluster: &Cluster) -> Vec<Request> {
    let [stop, late] = stopped(cluster);
    let dismiss = cluster.command(HOUR, std::slice::from_ref(&stop), |context| vec![context.dismiss()]);
    vec![stop, late, dismiss]
}

fn late_queue(cluster: &Cluster, uses_newest_token: bool) -> Vec<Request> {
    let ten = 130 * MINUTE;
    let noon = 250 * MINUTE;
    let mut phone = cluster.open_session("phone", 0, &[]);
    if uses_newest_token {
        let renewed = phone.claims.renew(noon, &TitleState::default(), scenario_time(noon));
        phone = Player::from_claims(renewed.unwrap(), scenario_time(noon));
    }
    let mut reports: Vec<_> =
        (1..=5).map(|n| phone.report_playing(10 * MINUTE + seconds(720 * n), seconds(720 * n))).collect();
    reports.push(cluster.open_session("tv", ten, &[]).plays(400));
    reports
}

fn phone_plays_to_the_end(cluster: &Cluster) -> Scenario {
    let reports = television_left_paused(cluster);
    let phone = cluster.open_session("phone", HOUR, &reports[..2]);
    let end = phone.report_playing(seconds(1_200), seconds(2_400));
    Scenario { before: vec![reports[1].clone(), end], reports }
}

//! What a node writes for a heartbeat, why it rejects one, and what it responds.

use playmark_core::{
    admission::{Handling, HeartbeatAdmission},
    crdt::{Stamp, WallTime},
    deferral::Window,
    driver::DurabilityLevel,
    playback::{
        Accepted, CLOCK_TOLERANCE_MS, Claims, Completion, EndReport, Heartbeat, HeartbeatReply,
        HeartbeatSummary, Policy, ProfileState, RejectReason, Rights, Sender, Settings, SlotKind, TitleState,
        Tombstone, accept, reply,
    },
};

use crate::{
    fixtures::{HOUR_MS, NOW, at, id, played, stamp, started, title_state},
    generators::title,
};

const DAY_MS: u64 = 24 * HOUR_MS;

/// The claims of session 1, opened by a player that was shown this state.
fn claims_opened_at(now: WallTime, state: &TitleState) -> Claims {
    Claims::open(title(), id(1), None, Rights::ALL, state, now, &Policy::default())
}

fn claims() -> Claims {
    claims_opened_at(NOW, &TitleState::default())
}

/// A heartbeat with these fields and, unless they differ, a time and a position.
fn heartbeat(fields: &str) -> Heartbeat {
    let mut all = vec![fields.to_owned()];
    for (name, value) in [(r#""position_ms":"#, 100_000), (r#""elapsed_ms":"#, 0)] {
        if !fields.contains(name) {
            all.push(format!("{name}{value}"));
        }
    }
    all.retain(|field| !field.is_empty());
    Heartbeat::from_json(format!("{{{}}}", all.join(",")).as_bytes()).unwrap()
}

fn accept_signed(
    fields: &str,
    claims: &Claims,
    state: &TitleState,
    now: WallTime,
) -> Result<Accepted, RejectReason> {
    accept(&heartbeat(fields), Sender::Signed(claims), state, now, &Policy::default())
}

/// Accepts a heartbeat of session 1 without a token.
fn accept_unsigned(fields: &str, state: &TitleState, now: WallTime) -> Accepted {
    let heartbeat = Heartbeat { elapsed_ms: None, ..heartbeat(fields) };
    let sender = Sender::Unsigned { title: &title(), session: id(1) };
    accept(&heartbeat, sender, state, now, &Policy::default()).unwrap()
}

fn kinds(accepted: &Accepted) -> Vec<SlotKind> {
    let kinds = accepted.writes.iter().map(|write| SlotKind::from_slot(write.key.slot));
    kinds.map(|kind| kind.unwrap()).collect()
}

#[test]
fn position_playing_time_and_event_select_the_registers() {
    use SlotKind::{Clip, Completed, Next, Session, Start, State};
    let end = r#""position_ms":960000,"duration_ms":1000000"#;
    for (fields, expected) in [
        (r#""position_ms":89999"#, &[Start][..]),
        (r#""position_ms":90000"#, &[Session]),
        (r#""position_ms":500000,"played_ms":2999"#, &[]),
        (r#""position_ms":500000,"played_ms":3000"#, &[Session]),
        (r#""position_ms":999,"event":"stopped""#, &[]),
        (r#""position_ms":0,"event":"failed""#, &[]),
        (r#""position_ms":0,"event":"paused""#, &[Start]),
        (r#""position_ms":0,"event":"stopped","deliberate":true"#, &[]),
        (r#""position_ms":0,"event":"restarted","played_ms":0"#, &[Session]),
        (r#""position_ms":5000,"event":"seeked","deliberate":true"#, &[Session]),
        (r#""position_ms":5000,"event":"seeked""#, &[Start]),
        (r#""position_ms":5000,"event":"playing","deliberate":true"#, &[Session]),
        (r#""position_ms":200000,"duration_ms":599999"#, &[Clip]),
        (r#""position_ms":200000,"duration_ms":600000"#, &[Session]),
        // A catalogue may round a clip's length up by a second.
        (r#""position_ms":45000,"duration_ms":45000,"credits_ms":46000,"event":"ended""#, &[Completed, Clip]),
        (r#""position_ms":45000,"duration_ms":45000,"credits_ms":46001,"event":"ended""#, &[Start]),
        (end, &[Completed, Session]),
        (&format!(r#"{end},"live":true"#), &[Session]),
        (r#""position_ms":0,"event":"stopped","state":"de","next":"film 2""#, &[State, Next]),
    ] {
        let accepted = accept_signed(fields, &claims(), &TitleState::default(), NOW).unwrap();
        assert_eq!(kinds(&accepted), expected, "{fields}");
        assert!(accepted.writes.iter().all(|write| write.stamp.time == NOW && accepted.summary.is_recorded));
    }
}

#[test]
fn end_is_near_the_end_of_the_title() {
    for (position_ms, fields, expected) in [
        (949_999, r#""duration_ms":1000000"#, None),
        (950_000, r#""duration_ms":1000000"#, Some(uncertain(1_000_000))),
        (900_000, r#""duration_ms":1000000,"credits_ms":900000"#, Some(certain(1_000_000))),
        (969_999, r#""duration_ms":1000000,"credits_ms":970000"#, None),
        (969_999, r#""duration_ms":1000000,"credits_ms":970000,"event":"ended""#, Some(ended(1_000_000))),
        (949_999, r#""duration_ms":1000000,"event":"ended""#, None),
        (950_000, r#""duration_ms":1000000,"event":"ended""#, Some(ended(1_000_000))),
        (90_000, r#""duration_ms":95000,"event":"ended""#, Some(ended(95_000))),
        (700_000, r#""event":"ended""#, Some(ended(700_000))),
        // 28:40:00 of 30 hours, and the last ten minutes.
        (103_200_000, r#""duration_ms":108000000"#, None),
        (103_200_000, r#""duration_ms":108000000,"event":"ended""#, None),
        (107_400_000, r#""duration_ms":108000000"#, Some(uncertain(108_000_000))),
    ] {
        let fields = format!(r#""position_ms":{position_ms},{fields}"#);
        let accepted = accept_signed(&fields, &claims(), &TitleState::default(), NOW).unwrap();
        let end_write =
            accepted.writes.iter().find(|write| write.key.slot.kind == SlotKind::Completed.number());
        let end = end_write.map(|write| Completion::decode(&write.value).unwrap());
        assert_eq!(end, expected, "{fields}");
    }
    // The viewer's own threshold.
    let settings = Settings { completed_percent: Some(50), paused: false };
    let profile = ProfileState { settings, ..ProfileState::default() };
    let state = TitleState { profile, ..TitleState::default() };
    let half = r#""position_ms":600000,"duration_ms":1200000"#;
    assert_eq!(accept_signed(half, &claims(), &state, NOW).unwrap().writes.len(), 2);
}

#[test]
fn session_that_is_not_recorded_is_validated_and_stores_nothing() {
    let incognito = Claims { incognito: true, ..claims() };
    let settings = Settings { paused: true, completed_percent: None };
    let profile = ProfileState { settings, ..ProfileState::default() };
    let paused = TitleState { profile, ..TitleState::default() };
    for (claims, state) in [(&incognito, &TitleState::default()), (&claims(), &paused)] {
        let accepted = accept_signed(r#""event":"ended""#, claims, state, NOW).unwrap();
        assert!(accepted.writes.is_empty() && !accepted.summary.is_recorded);
        let rejected = accept_signed(r#""elapsed_ms":5001"#, claims, state, NOW);
        assert_eq!(rejected, Err(RejectReason::ClientClockAhead { excess_ms: 5_001 }));
    }
}

#[test]
fn heartbeat_that_its_token_does_not_cover_is_rejected() {
    check_rejection(&claims(), 10_000, r#""elapsed_ms":15000"#, None);
    check_rejection(&claims(), 10_000, r#""elapsed_ms":15001"#, Some(ahead(CLOCK_TOLERANCE_MS + 1)));
    check_rejection(
        &claims(),
        10_000,
        r#""elapsed_ms":1,"sent_elapsed_ms":15001"#,
        Some(ahead(CLOCK_TOLERANCE_MS + 1)),
    );
    // The anchor of an offline session is its own base, so a whole day may have passed since.
    let anchor = NOW.minus_ms(DAY_MS);
    let offline = Claims::open_offline(title(), id(1), None, Rights::ALL, anchor, NOW, &Policy::default());
    assert_eq!(offline.authorised_until(), NOW.plus_ms(DAY_MS), "counted from the upload");
    check_rejection(&offline, 0, r#""elapsed_ms":86400000"#, None);
    // Expiry applies to the time of the sample, not of its arrival.
    check_rejection(&claims(), 50 * DAY_MS, r#""elapsed_ms":86400000"#, None);
    check_rejection(&claims(), 50 * DAY_MS, r#""elapsed_ms":86400001"#, Some(RejectReason::Expired));
    let last = claims_opened_at(WallTime::YEAR_2200.minus_ms(1), &TitleState::default());
    check_rejection(&last, last.anchor.ms_since(NOW), r#""elapsed_ms":0"#, None);
    check_rejection(
        &last,
        last.anchor.ms_since(NOW),
        r#""elapsed_ms":1"#,
        Some(RejectReason::TimeOutOfRange),
    );
    let reader = Claims { rights: Rights { read: true, write: false }, ..claims() };
    check_rejection(&reader, 0, "", Some(RejectReason::TokenReadOnly));
    check_rejection(&claims(), 0, r#""profile":"ann","content":"film""#, None);
    check_rejection(&claims(), 0, r#""profile":"bob""#, Some(mismatch("profile")));
    check_rejection(&claims(), 0, r#""content":"other""#, Some(mismatch("content")));
    check_rejection(&claims(), 0, r#""session":"other""#, Some(mismatch("session")));
    for (time, expected) in [(NOW, Some(RejectReason::Erased)), (NOW.minus_ms(1), None)] {
        let profile =
            ProfileState { tombstone: Some(Tombstone::at(stamp(time, 1))), ..ProfileState::default() };
        let state = TitleState { profile, ..TitleState::default() };
        assert_eq!(accept_signed("", &claims(), &state, NOW).err(), expected);
    }
}

#[test]
fn heartbeat_without_a_time_has_that_of_its_arrival_above_what_is_stored() {
    let ahead = NOW.plus_ms(400 * DAY_MS);
    let profile = ProfileState { tombstone: Some(Tombstone::at(stamp(ahead, 9))), ..ProfileState::default() };
    for (state, expected) in [
        (TitleState::default(), NOW),
        (title_state(&[played(2, NOW.as_ms() - 5, &at(5_000))]), NOW),
        (title_state(&[played(2, ahead.as_ms(), &at(5_000))]), ahead.plus_ms(1)),
        (TitleState { profile, ..TitleState::default() }, ahead.plus_ms(1)),
    ] {
        assert_eq!(accept_unsigned("", &state, NOW).summary.stamp.time, expected);
        assert_eq!(claims_opened_at(NOW, &state).anchor, expected, "so have new sessions");
    }
    // A token without a time gives the session, and what its player has seen.
    let claims = Claims { anchor: NOW.plus_ms(2_000), ..claims() };
    let heartbeat = Heartbeat { elapsed_ms: None, ..heartbeat("") };
    let end = claims.authorised_until();
    let [early, last, late] = [NOW.plus_ms(5), end, end.plus_ms(1)].map(|now| {
        accept(&heartbeat, Sender::Signed(&claims), &TitleState::default(), now, &Policy::default())
    });
    assert_eq!(early.unwrap().summary.stamp.time, NOW.plus_ms(2_000));
    assert!(last.is_ok());
    assert_eq!(late, Err(RejectReason::Expired));
}

#[test]
fn paused_player_without_a_clock_gets_no_new_event_time() {
    for (stored, position_ms) in
        [(played(1, NOW.as_ms(), &at(150_000)), 150_000), (started(1, NOW.as_ms(), 50_000), 50_000)]
    {
        for (event, moved_ms, is_stored) in [
            ("paused", 1_000, false),
            ("stopped", 0, false),
            ("failed", 0, false),
            ("paused", 1_001, true),
            ("playing", 0, false),
            ("playing", 1, true),
            ("ended", 0, true),
        ] {
            let fields = format!(r#""event":"{event}","position_ms":{}"#, position_ms + moved_ms);
            let accepted =
                accept_unsigned(&fields, &title_state(std::slice::from_ref(&stored)), NOW.plus_ms(HOUR_MS));
            assert_eq!(!accepted.writes.is_empty(), is_stored, "{fields}");
        }
    }
}

#[test]
fn each_end_of_a_client_without_tokens_is_kept() {
    let mut state = TitleState::default();
    // The credits of one viewing, and a repeated end.
    assert_eq!(
        [
            ends_after(&mut state, 7, 390_000, "playing"),
            ends_after(&mut state, 8, 400_000, "ended"),
            ends_after(&mut state, 9, 400_000, "ended")
        ],
        [1; 3]
    );
    assert_eq!(ends_after(&mut state, 10, 5_000, "playing"), 1);
    assert_eq!(ends_after(&mut state, 17, 400_000, "ended"), 2);
}

#[test]
fn events_that_end_playback_require_an_fsync() {
    for (event, expected) in
        [("paused", true), ("seeked", true), ("stopped", true), ("ended", true), ("playing", false)]
    {
        let heartbeat = heartbeat(&format!(r#""event":"{event}""#));
        let policy = Policy::default();
        let admission = HeartbeatAdmission::new(&policy, DurabilityLevel::Process, Window::FULL, NOW);
        let decision = admission.decide(&heartbeat, Sender::Signed(&claims()), &TitleState::default());
        assert_eq!(decision.unwrap().handling == Handling::Sync, expected, "{event}");
    }
}

#[test]
fn reply_has_the_winning_position_and_a_token_if_times_are_far_apart() {
    // Ten seconds after its session was opened, a player reports. Another session is `other_ms` after that.
    let earlier = reply_to(&claims(), true, 9_000);
    assert!(!earlier.is_superseded && earlier.resume_point.is_none() && earlier.renewed.is_none());
    assert!(!reply_to(&claims(), false, 20_000).is_superseded, "it stores nothing");
    let later = reply_to(&claims(), true, 20_000);
    assert!(later.is_superseded && later.renewed.is_none());
    let winner = later.resume_point.unwrap().position.unwrap();
    assert_eq!(winner.session, id(9));
    let ahead = reply_to(&claims(), true, HOUR_MS);
    assert_eq!(ahead.renewed.unwrap().anchor, NOW.plus_ms(HOUR_MS + 1));
    let write_only = Claims { rights: Rights { read: false, write: true }, ..claims() };
    let reply = reply_to(&write_only, true, HOUR_MS);
    assert!(reply.is_superseded && reply.resume_point.is_none() && reply.renewed.is_some());
}

#[test]
fn token_is_renewed_only_if_a_threshold_is_exceeded() {
    for (sent_ms, now_ms, is_renewed) in
        [(10_000, 70_000, false), (10_000, 70_001, true), (12_000, 10_000, false), (12_001, 10_000, true)]
    {
        let renewed = claims().renew_if_needed(sent_ms, &TitleState::default(), NOW.plus_ms(now_ms));
        assert_eq!(renewed.is_some(), is_renewed, "{sent_ms} {now_ms}");
    }
    // Ahead of the node, but not of what is stored: a new timeline would not start earlier.
    let stored = title_state(&[played(1, NOW.as_ms() + 10_001, &at(5_000))]);
    assert_eq!(claims().renew_if_needed(12_001, &stored, NOW.plus_ms(10_000)), None);
}

#[test]
fn renewed_token_continues_the_timeline_but_never_extends_the_authorisation() {
    // The anchor is an hour ahead, because a register was.
    let ahead = title_state(&[played(9, NOW.as_ms() + HOUR_MS, &at(5_000))]);
    let first = claims_opened_at(NOW, &ahead);
    let later = NOW.plus_ms(10_000);
    let renewed = renew(&first, 9_000, later).unwrap();
    assert_eq!((renewed.anchor, renewed.base), (first.anchor.plus_ms(9_001), later));
    // The token arrived late, so the player counts more than the node. This node may lack the last report.
    let slow_start = renew(&first, 12_000, later).unwrap();
    assert_eq!(slow_start.anchor, first.anchor.plus_ms(12_001));
    // A fast clock moves the timeline no further than nodes accept its reports.
    let too_fast = renew(&first, 9_000_000, later).unwrap();
    assert_eq!(too_fast.anchor, first.anchor.plus_ms(10_001 + CLOCK_TOLERANCE_MS));
    let end = NOW.plus_ms(DAY_MS);
    let mut claims = first;
    for hour in 1..=24 {
        claims =
            renew(&claims, HOUR_MS - 1, NOW.plus_ms(hour * HOUR_MS)).expect("authorised to the last moment");
        assert_eq!(claims.authorised_until(), end);
    }
    assert_eq!(renew(&claims, 1, end.plus_ms(1)), None);
}

#[test]
fn renewals_do_not_let_a_token_timestamp_samples_after_its_expiry() {
    let first = claims();
    let mut claims = first.clone();
    let mut state = TitleState::default();
    // The player claims to be as far ahead as nodes accept, again and again.
    for _ in 0..100 {
        let fields = format!(r#""elapsed_ms":{CLOCK_TOLERANCE_MS},"position_ms":100000"#);
        state.apply(&accept_signed(&fields, &claims, &state, NOW).unwrap().writes);
        claims = claims.renew(CLOCK_TOLERANCE_MS, &state, NOW).unwrap();
    }
    assert!(claims.anchor > first.anchor.plus_ms(100 * CLOCK_TOLERANCE_MS));
    assert_eq!(claims.expires, first.expires);

    // If another session is far ahead, the player needs a timeline after it.
    let ahead = title_state(&[played(9, NOW.as_ms() + 30 * DAY_MS, &at(5_000))]);
    let renewed = first.renew(0, &ahead, NOW).unwrap();
    assert_eq!(renewed.authorised_until(), first.authorised_until());
}

#[test]
fn end_has_no_counter_because_a_stop_may_follow_at_the_same_time() {
    let fields = r#""seq":7,"position_ms":960000,"duration_ms":1000000"#;
    let accepted = accept_signed(fields, &claims(), &TitleState::default(), NOW).unwrap();
    let stamps: Vec<_> = accepted.writes.iter().map(|write| write.stamp).collect();
    assert_eq!(stamps, [Stamp { counter: 0, ..accepted.summary.stamp }, accepted.summary.stamp]);
    assert_eq!(accepted.summary.stamp.counter, 7);
}

#[test]
fn heartbeats_without_a_token_are_ordered_as_in_their_request() {
    let policy = Policy::default();
    let state = TitleState::default();
    let sender = Sender::Unsigned { title: &title(), session: id(1) };
    let mut admission = HeartbeatAdmission::new(&policy, DurabilityLevel::Process, Window::OFF, NOW);
    let [first, rewound] = [r#""position_ms":900000"#, r#""position_ms":300000"#].map(|fields| {
        let accepted = admission.decide(&heartbeat(fields), sender, &state).unwrap().accepted;
        admission.record(&heartbeat(fields), sender, &state, &accepted.writes);
        accepted.summary.stamp
    });
    assert!(first < rewound);
}

#[test]
fn player_is_told_of_deliberate_only_if_its_absence_costs_a_position() {
    let midway = title_state(&[played(2, 1, &at(600_000))]);
    for (fields, state, expected) in [
        (r#""position_ms":30000"#, &midway, true),
        (r#""position_ms":30000,"deliberate":false"#, &midway, false),
        (r#""position_ms":90000"#, &midway, false),
        (r#""position_ms":30000"#, &TitleState::default(), false),
    ] {
        assert_eq!(accept_unsigned(fields, state, NOW).summary.lacks_deliberate, expected, "{fields}");
    }
}

fn certain(length_ms: u64) -> Completion {
    Completion { is_certain: true, length_ms, report: EndReport::Other }
}

fn ended(length_ms: u64) -> Completion {
    Completion { report: EndReport::Ended, ..certain(length_ms) }
}

fn uncertain(length_ms: u64) -> Completion {
    Completion { is_certain: false, length_ms, report: EndReport::Other }
}

fn check_rejection(claims: &Claims, now_ms: u64, fields: &str, expected: Option<RejectReason>) {
    let accepted = accept_signed(fields, claims, &TitleState::default(), NOW.plus_ms(now_ms));
    assert_eq!(accepted.err(), expected, "{fields}");
}

fn ahead(excess_ms: u64) -> RejectReason {
    RejectReason::ClientClockAhead { excess_ms }
}

fn mismatch(field: &'static str) -> RejectReason {
    RejectReason::TokenMismatch { field }
}

/// Applies a report without a token, and returns how many ends the title has then.
fn ends_after(state: &mut TitleState, minute: u64, position_ms: u64, event: &str) -> usize {
    let fields = format!(r#""position_ms":{position_ms},"duration_ms":400000,"event":"{event}""#);
    state.apply(&accept_unsigned(&fields, state, NOW.plus_ms(60_000 * minute)).writes);
    state.resume().ends.len()
}

/// Returns the reply to a report at 10 s, if another session has played at `other_ms`.
fn reply_to(claims: &Claims, is_recorded: bool, other_ms: u64) -> HeartbeatReply {
    let now = NOW.plus_ms(10_000);
    let own = played(1, now.as_ms(), &at(100_000));
    let title = claims.title.clone();
    let session = claims.session;
    let stamp = own.1.stamp;
    let summary =
        HeartbeatSummary { title, session, stamp, is_recorded, lacks_deliberate: false, ends_glance: false };
    let state = title_state(&[own, played(9, NOW.as_ms() + other_ms, &at(100_000))]);
    reply(&summary, Some(claims), 10_000, &state, now)
}

fn renew(claims: &Claims, sent_ms: u64, now: WallTime) -> Option<Claims> {
    claims.renew(sent_ms, &TitleState::default(), now)
}

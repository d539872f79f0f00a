//! How sessions and commands without a connection are timestamped.

use playmark_core::{
    admission::open_offline_session,
    crdt::{ContentId, Origin, Stamp, WallTime},
    playback::{
        Claims, CommandKind, ErasurePlanner, Margin, OfflineCommand, OfflineSession, Policy, ProfileState,
        RejectReason, Rights, Series, SessionId, TitleState, Tombstone, Watched, Write,
        slot::{DISMISSED, NEXT, WATCHED},
    },
};
use proptest::{option, prelude::*};

use crate::{
    fixtures::{HOUR_MS, NOW, id, stamp, written},
    generators::title,
};

const DAY_MS: u64 = 24 * HOUR_MS;

fn offline(
    elapsed_ms: u64,
    started_ago_ms: Option<u64>,
    last_server_time: Option<WallTime>,
) -> OfflineSession {
    OfflineSession {
        content: ContentId::parse("film").unwrap(),
        session: SessionId::from_bytes([1; 16]),
        device: None,
        series: None,
        elapsed_ms,
        started_ago_ms,
        last_server_time,
    }
}

proptest! {
    #![proptest_config(crate::generators::keep_failed_seeds())]

    #[test]
    fn anchor_leaves_time_for_what_was_played_and_is_not_before_the_last_contact(
        elapsed_ms in 0..100 * DAY_MS,
        started_ago_ms in option::of(0..u64::MAX),
        last_contact_ms in option::of(0..200 * DAY_MS),
    ) {
        let last_server_time = last_contact_ms.map(|ms| NOW.minus_ms(100 * DAY_MS).plus_ms(ms));
        let anchor = offline(elapsed_ms, started_ago_ms, last_server_time).anchor(NOW);
        prop_assert!(anchor.plus_ms(elapsed_ms) <= NOW);
        prop_assert!(last_server_time.is_none_or(|time| anchor >= time.min(NOW.minus_ms(elapsed_ms))));
    }
}

#[test]
fn anchor_is_the_earliest_time_that_the_device_can_prove() {
    let eight = NOW.minus_ms(4 * HOUR_MS);
    let last_contact = NOW.minus_ms(5 * HOUR_MS);
    let latest = NOW.minus_ms(HOUR_MS);
    for (started_ago_ms, last_server_time, expected) in [
        (Some(4 * HOUR_MS), Some(last_contact), eight),
        // The wall clock was set back, or two years forward.
        (Some(0), Some(last_contact), latest),
        (Some(730 * DAY_MS), Some(last_contact), last_contact),
        (None, Some(last_contact), last_contact),
        (Some(4 * HOUR_MS), None, eight),
        (None, None, latest),
        // The device was last online at a node whose clock was ahead.
        (Some(4 * HOUR_MS), Some(NOW.plus_ms(DAY_MS)), latest),
    ] {
        let session = offline(HOUR_MS, started_ago_ms, last_server_time);
        assert_eq!(session.anchor(NOW), expected, "{session:?}");
    }
}

/// The claims of a session that began offline four hours ago.
fn claims() -> Claims {
    let eight = NOW.minus_ms(4 * HOUR_MS);
    Claims::open_offline(title(), id(1), None, Rights::ALL, eight, NOW, &Policy::default())
}

fn command(kind: CommandKind) -> OfflineCommand {
    let token = "t".to_owned();
    let elapsed_ms = HOUR_MS;
    OfflineCommand { token, content: None, elapsed_ms, sent_elapsed_ms: None, seq: 7, kind }
}

#[test]
fn offline_command_is_timestamped_like_a_sample() {
    let next = ContentId::parse("film 2").ok();
    let later = NOW.plus_ms(1_000 * DAY_MS);
    for (kind, slots) in [
        (CommandKind::Watched(Watched::new(true), next), &[NEXT, WATCHED][..]),
        (CommandKind::Watched(Watched::new(false), None), &[WATCHED]),
        (CommandKind::Dismissed, &[DISMISSED]),
        (CommandKind::DismissalUndone, &[DISMISSED]),
    ] {
        let writes = command(kind).to_writes(0, &claims(), &TitleState::default(), later).unwrap();
        assert_eq!(writes.iter().map(|write| write.key.slot).collect::<Vec<_>>(), slots);
        let expected = Stamp { counter: 7, ..stamp(claims().anchor.plus_ms(HOUR_MS), 1) };
        assert!(writes.iter().all(|write| write.stamp == expected), "however late it arrives");
    }
}

#[test]
fn commands_given_at_the_same_time_keep_the_order_of_their_request() {
    let sessions = [9, 3, 7, 1];
    let mut stamps = Vec::new();
    for (index, session) in (0..).zip(sessions) {
        let claims = Claims { session: id(session), ..claims() };
        let writes = command(CommandKind::Watched(Watched::new(true), None)).to_writes(
            index,
            &claims,
            &TitleState::default(),
            NOW,
        );
        stamps.push(writes.unwrap()[0].stamp);
    }
    assert!(stamps.is_sorted(), "{stamps:?}");
}

#[test]
fn offline_command_is_checked_like_a_sample() {
    let dismissed = command(CommandKind::Dismissed);
    let other = OfflineCommand { content: ContentId::parse("other").ok(), ..dismissed.clone() };
    check_command(&other, &claims(), None, &Err(RejectReason::TokenMismatch { field: "content" }));
    let reader = Claims { rights: Rights { read: true, write: false }, ..claims() };
    check_command(&dismissed, &reader, None, &Err(RejectReason::TokenReadOnly));
    check_command(&dismissed, &claims(), Some(stamp(claims().anchor, 0)), &Err(RejectReason::Erased));
    let too_fast = OfflineCommand { sent_elapsed_ms: Some(5 * HOUR_MS), ..dismissed.clone() };
    check_command(&too_fast, &claims(), None, &Err(RejectReason::ClientClockAhead { excess_ms: HOUR_MS }));
    check_command(
        &dismissed,
        &Claims { expires: claims().anchor, ..claims() },
        None,
        &Err(RejectReason::Expired),
    );
    check_command(&dismissed, &Claims { incognito: true, ..claims() }, None, &Ok(Vec::new()));
}

#[test]
fn session_escapes_the_margin_of_an_erasure_only_if_it_began_later() {
    let erased_at = NOW.minus_ms(60_000);
    let planner =
        ErasurePlanner { origin: Origin::from_random(1), now: erased_at, margin: Margin::ClockSkew };
    let tombstone = planner.title_tombstone(&title(), &TitleState::default());
    assert_eq!(tombstone.stamp.time, erased_at.plus_ms(9_000));
    let series = Series::parse("dark").ok();
    for (started_ago_ms, escapes) in [(59_999, true), (60_000, false), (60_001, false)] {
        let session = OfflineSession { series: series.clone(), ..offline(0, Some(started_ago_ms), None) };
        let claims = open_offline_session(
            title(),
            session,
            &[written(&tombstone)],
            |_, _| false,
            NOW,
            &Policy::default(),
        );
        assert_eq!(claims.anchor > tombstone.stamp.time, escapes, "{started_ago_ms}");
        assert_eq!(claims.series, series);
    }
}

fn check_command(
    command: &OfflineCommand,
    claims: &Claims,
    tombstone: Option<Stamp>,
    expected: &Result<Vec<Write>, RejectReason>,
) {
    let profile = ProfileState { tombstone: tombstone.map(Tombstone::at), ..ProfileState::default() };
    assert_eq!(
        &command.to_writes(0, claims, &TitleState { profile, ..TitleState::default() }, NOW),
        expected
    );
}

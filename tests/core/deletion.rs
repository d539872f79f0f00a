//! Erasures of a series or a time range cover late reports at every node.

use std::collections::BTreeSet;

use playmark_core::{
    crdt::{Origin, ProfileId, Register, RegisterValue, Slot, Stamp, TitleId, WallTime},
    playback::{
        CLOCK_TOLERANCE_MS, CommandContext, ErasurePlan, ErasurePlanner, ErasureTarget, Margin,
        PartialErasure, PartialErasures, PartialScope, ProfileState, Sample, Series, SessionId, Settings,
        TIME_MS_MAX, TitleState, Tombstone, Write, close_profile,
        slot::{TOMBSTONE, WATCHED, session},
    },
};
use proptest::{collection::vec, prelude::*};

use crate::{
    fixtures::{at, id, played, register, stamp_ms, title_state, written},
    generators::title,
    nodes::{Node, Nodes},
    players::Request,
};

/// Maximum number of views, so that no title prunes one.
const VIEWS_MAX: usize = 8;

/// A view of an episode, at a time in minutes.
#[derive(Clone, Copy, Debug)]
struct View {
    episode: u8,
    minute: u64,
}

fn minute(n: u64) -> WallTime {
    WallTime::from_ms(n * 60_000)
}

/// Even episodes belong to one series, odd ones to the other.
fn series(episode: u8) -> Series {
    Series::parse(if episode.is_multiple_of(2) { "even" } else { "odd" }).unwrap()
}

impl View {
    fn title(self) -> TitleId {
        TitleId::parse("ann", &format!("episode {}", self.episode)).unwrap()
    }

    fn session(self) -> SessionId {
        SessionId::from_random(u128::from(self.minute))
    }

    fn report(self) -> Request {
        let id = self.session();
        let sample = Sample { series: Some(series(self.episode)), ..at(100_000) };
        let stamp = Stamp { time: minute(self.minute), counter: 1, writer: *id.as_bytes() };
        Request::Command(vec![Write { key: self.title().key(session(id)), stamp, value: sample.encode() }])
    }
}

fn context<'a>(title: &'a TitleId, state: &'a TitleState, now: WallTime) -> CommandContext<'a> {
    CommandContext { title, state, origin: Origin::from_random(9), now }
}

/// The erasure that a single node makes of a request.
fn erasure(profile: &ProfileId, scope: PartialScope, now: WallTime) -> ErasurePlan {
    let planner = ErasurePlanner { origin: Origin::from_random(9), now, margin: Margin::None };
    let target = match scope {
        PartialScope::Series(series) => ErasureTarget::Series(series),
        PartialScope::TimeRange(from_ms, to_ms) => ErasureTarget::TimeRange(from_ms..=to_ms),
    };
    planner.plan(profile, &[], target, BTreeSet::new())
}

/// Executes a deletion at a node, as the API does.
fn delete(node: &mut Node, scope: PartialScope, now: WallTime) {
    let profile = View { episode: 0, minute: 0 }.title().profile;
    let erasure = erasure(&profile, scope, now);
    let mut writes = vec![erasure.final_write()];
    for (content, state) in node.titles(&profile) {
        let title = TitleId { profile: profile.clone(), content };
        writes.extend(erasure.title_writes(&title, &state));
    }
    node.deliver(&Request::Command(writes));
    node.commit();
}

/// The minutes of the views that a node shows.
fn shown(node: &Node, views: &[View]) -> BTreeSet<u64> {
    let titles = node.titles(&View { episode: 0, minute: 0 }.title().profile);
    let mut minutes = BTreeSet::new();
    for view in views {
        for (content, state) in &titles {
            if *content == view.title().content
                && state.registers.iter().any(|(slot, _)| *slot == session(view.session()))
            {
                minutes.insert(view.minute);
            }
        }
    }
    minutes
}

/// Times below and above 50, when the viewer deletes something.
fn any_views() -> impl Strategy<Value = Vec<View>> {
    let minutes = prop::sample::subsequence((1..100).collect::<Vec<u64>>(), 1..=VIEWS_MAX);
    (minutes, vec(0..4_u8, VIEWS_MAX)).prop_map(|(minutes, episodes)| {
        minutes.into_iter().zip(episodes).map(|(minute, episode)| View { episode, minute }).collect()
    })
}

fn any_scope() -> impl Strategy<Value = PartialScope> {
    // A time range from 0 is erased with the profile's tombstone.
    let range = (prop_oneof![Just(0), 0..100_u64], 0..100_u64).prop_map(|(one, other)| {
        PartialScope::TimeRange(minute(one.min(other)).as_ms(), minute(one.max(other)).as_ms())
    });
    prop_oneof![Just(PartialScope::Series(series(0))), range]
}

/// A number of a view, a node, and links to partition before.
type Delivery = (usize, usize, Option<[bool; 3]>);

fn any_deliveries() -> impl Strategy<Value = Vec<Delivery>> {
    vec((0..VIEWS_MAX, 0..3_usize, prop::option::weighted(0.3, any::<[bool; 3]>())), 0..12)
}

fn deliver(nodes: &mut Nodes, views: &[View], deliveries: Vec<Delivery>) {
    for (view, node, partitioned) in deliveries {
        if let Some(partitioned) = partitioned {
            nodes.partition_links(partitioned);
        }
        if let Some(view) = views.get(view) {
            nodes.all[node].deliver(&view.report());
            nodes.run_turn(node, &|_| {});
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn deletion_covers_late_reports_and_nothing_else(
        views in any_views(), scope in any_scope(), before in any_deliveries(), after in any_deliveries(),
        executed_by in 0..3_usize,
    ) {
        let mut nodes = Nodes::new([0; 3]);
        nodes.heal();
        let earlier: Vec<_> = views.iter().copied().filter(|view| view.minute < 50).collect();
        deliver(&mut nodes, &earlier, before);
        delete(&mut nodes.all[executed_by], scope.clone(), minute(50).minus_ms(1));
        deliver(&mut nodes, &views, after);
        // Every device reports in the end, to any node.
        deliver(&mut nodes, &views, (0..views.len()).map(|view| (view, view % 3, None)).collect());
        nodes.heal();
        nodes.run_until_converged(&|_| {});

        let mut expected = BTreeSet::new();
        for view in &views {
            let is_in_scope = match &scope {
                PartialScope::Series(deleted) => *deleted == series(view.episode),
                PartialScope::TimeRange(from, to) => (*from..=*to).contains(&minute(view.minute).as_ms()),
            };
            if view.minute >= 50 || !is_in_scope {
                expected.insert(view.minute);
            }
        }
        for node in &nodes.all {
            prop_assert_eq!(&shown(node, &views), &expected);
        }
    }
}

/// The deletions of a profile after this command.
fn deletions(scope: PartialScope) -> PartialErasures {
    PartialErasures::new(&[written(
        &PartialErasure { scope, tombstone: Tombstone::at(stamp_ms(100, 9)) }.to_write(&title().profile),
    )])
}

fn remaining(deletions: &PartialErasures, registers: &[(Slot, Register)]) -> Vec<Slot> {
    deletions.apply(registers.into()).iter().map(|(slot, _)| *slot).collect()
}

#[test]
fn deletion_covers_marks_but_nothing_later() {
    let marked = register(WATCHED, stamp_ms(90, 7), RegisterValue::default());
    let later = played(2, 101, &at(900_000));
    let deleted = deletions(PartialScope::Series(series(0)));
    assert_eq!(remaining(&deleted, &[of_series(0), marked.clone(), later.clone()]), [session(id(2))]);
    assert_eq!(remaining(&deleted, &[of_series(1), marked, later]).len(), 3);

    let deleted = deletions(PartialScope::TimeRange(10, 20));
    let (slot, late) = played(2, 15, &at(100_000));
    let late = Write { key: title().key(slot), stamp: late.stamp, value: late.value };
    assert!(deleted.covers(&[], &late) && !PartialErasures::default().covers(&[], &late));
}

#[test]
fn erased_registers_win_over_their_old_values_and_stay_hidden() {
    let title = title();
    let registers = [played(1, 15, &at(100_000)), played(2, 25, &at(100_000))];
    let now = minute(1);
    let writes = erasure(&title.profile, PartialScope::TimeRange(10, 20), now)
        .title_writes(&title, &title_state(&registers));
    let [write] = &writes[..] else { panic!("{writes:?}") };
    let named = title_state(&[played(1, 15, &Sample { series: Some(series(0)), ..at(100_000) })]);
    let of_series = erasure(&title.profile, PartialScope::Series(series(0)), now);
    assert_eq!(
        of_series.title_writes(&title, &named),
        [crate::fixtures::erase_title(&context(&title, &named, now))]
    );
    let erased = written(write);
    for (mut one, other) in [(erased.1.clone(), &registers[0].1), (registers[0].1.clone(), &erased.1)] {
        one.merge(other);
        assert_eq!(one.value, erased.1.value);
    }
    assert_eq!(remaining(&deletions(PartialScope::TimeRange(1, 2)), &[erased]), []);
}

#[test]
fn span_from_the_beginning_is_the_tombstone_of_its_profile() {
    let profile = title().profile;
    let now = minute(10);
    let tombstone = |to: WallTime| {
        let write = erasure(&profile, PartialScope::TimeRange(0, to.as_ms()), now).final_write();
        assert_eq!(write.key, profile.profile_entry().key(TOMBSTONE));
        Tombstone::decode(&written(&write).1)
    };
    let past = now.minus_ms(CLOCK_TOLERANCE_MS + 1);
    assert_eq!(
        tombstone(past),
        Tombstone::at(Stamp { time: past, counter: u32::MAX, writer: [u8::MAX; 16] })
    );
    // The greatest time must not close the profile.
    for to in [past.plus_ms(1), now, WallTime::from_ms(TIME_MS_MAX), WallTime::from_ms(u64::MAX)] {
        assert_eq!(tombstone(to).stamp.time, now, "{to:?}");
    }
}

#[test]
fn profile_erasure_leaves_no_id_of_a_title_played_in_the_same_millisecond() {
    let title = title();
    let now = minute(1);
    let planner = ErasurePlanner { origin: Origin::from_random(9), now, margin: Margin::None };
    let plan = planner.plan(&title.profile, &[], ErasureTarget::Profile, BTreeSet::new());
    let stored = title_state(&[played(1, now.as_ms(), &at(100_000))]);
    assert_eq!(plan.title_writes(&title, &stored), []);
    assert!(stored.registers[0].1.stamp <= plan.final_write().stamp);
}

#[test]
fn closed_account_deletes_what_an_isolated_region_still_stores() {
    let views = [1, 2, 3].map(|minute| View { episode: 0, minute });
    let profile = views[0].title().profile;
    let settings =
        Settings::default().to_write(&profile, &TitleState::default(), Origin::default(), minute(1));
    let mut nodes = Nodes::new([0; 3]);
    nodes.all[0].deliver(&views[0].report());
    nodes.all[0].deliver(&Request::Command(vec![settings]));
    nodes.heal();
    nodes.run_until_converged(&|_| {});
    nodes.partition_links([true; 3]);
    nodes.all[0].deliver(&Request::Command(vec![close_profile(&profile)]));
    nodes.all[1].deliver(&views[1].report());
    nodes.heal();
    nodes.run_until_converged(&|_| {});
    nodes.all[2].deliver(&views[2].report());
    nodes.run_until_converged(&|_| {});
    for node in &nodes.all {
        assert_eq!(node.titles(&profile), []);
        assert_eq!(node.slots(&profile.profile_entry()), [TOMBSTONE]);
    }
}

fn of_series(n: u8) -> (Slot, Register) {
    played(1, 100, &Sample { series: Some(series(n)), ..at(100_000) })
}

/// With one write per range, a title's writes would never fit into the driver's queue, and the purge would hang.
#[test]
fn overlapping_spans_remove_a_register_with_one_write() {
    let title = View { episode: 1, minute: 1 }.title();
    let stamp = |time| Stamp { time, ..Stamp::default() };
    let mut entry = TitleState::default();
    for from_ms in 0..128 {
        let scope = PartialScope::TimeRange(from_ms, minute(2).as_ms());
        entry.apply(&[
            PartialErasure { scope, tombstone: Tombstone::at(stamp(minute(3))) }.to_write(&title.profile)
        ]);
    }
    let mut stored = TitleState::default();
    let key = title.key(session(SessionId::from_random(1)));
    stored.apply(&[Write { key, stamp: stamp(minute(1)), value: at(100_000).encode() }]);
    assert_eq!(PartialErasures::new(&entry.registers).remove_covered(&title, &stored.registers).len(), 1);
}

#[test]
fn time_range_is_recovered_from_its_slot() {
    let slot = |erasure: &PartialErasure| erasure.to_write(&title().profile).key.slot;
    for (time_ms, golden) in
        [(258, b"open\0\0\0\0\0\x01\0\0\0\0\x01\x02"), (259, b"past\0\0\0\0\0\x01\0\0\0\0\x01\x02")]
    {
        let tombstone = Tombstone::at(Stamp { time: WallTime::from_ms(time_ms), ..Stamp::default() });
        let range = PartialErasure { scope: PartialScope::TimeRange(1, 258), tombstone };
        assert_eq!(&slot(&range).id, golden);
        assert_eq!(PartialErasure::from_slot(slot(&range)), Some(range));
    }
    let of_series = PartialErasure { scope: PartialScope::Series(series(0)), tombstone: Tombstone::CLOSED };
    assert_eq!(PartialErasure::from_slot(slot(&of_series)), None);
    assert_eq!(PartialErasure::from_slot(TOMBSTONE), None);
}

#[test]
fn open_range_reaches_beyond_its_end_only_in_an_earlier_backup() {
    let tombstone = Tombstone::at(stamp_ms(100, 9));
    let untouched = ProfileState::default();
    let erased = ProfileState { tombstone: Some(tombstone), ..ProfileState::default() };
    let partly_erased = ProfileState {
        partial_erasures: deletions(PartialScope::Series(series(0))),
        ..ProfileState::default()
    };
    for (to_ms, backup, made_at_ms, end_ms) in [
        (100, &untouched, 99, u64::MAX),
        (20, &untouched, 99, 20),
        // The backup of an isolated region.
        (100, &untouched, 101, 100),
        // The erasing node's clock was ahead.
        (100, &erased, 99, 100),
        (100, &partly_erased, 99, 100),
    ] {
        let erasure = PartialErasure { scope: PartialScope::TimeRange(10, to_ms), tombstone };
        assert_eq!(
            erasure.range_in_backup(backup.latest_erasure(), WallTime::from_ms(made_at_ms)),
            Some(10..=end_ms)
        );
    }
}

#[test]
fn restore_removes_a_late_report_that_the_backup_only_hides() {
    let held = deletions(PartialScope::TimeRange(10, 20));
    assert_eq!(held.remove_restored(&[], &title(), &[played(1, 15, &at(100_000))]).len(), 1);
}

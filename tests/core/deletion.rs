//! Erasures of a series or of old history cover late reports at every node.

use std::collections::BTreeSet;

use playmark_core::{
    crdt::{Origin, ProfileId, Register, RegisterValue, Slot, Stamp, TitleId, WallTime},
    playback::{
        CLOCK_TOLERANCE_MS, CommandContext, ErasurePlan, ErasurePlanner, ErasureTarget, Margin,
        PartialErasures, Sample, Series, SeriesErasure, SessionId, Settings, TIME_MS_MAX, TitleState,
        Tombstone, Write, close_profile,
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
fn erasure(profile: &ProfileId, target: ErasureTarget, now: WallTime) -> ErasurePlan {
    let planner = ErasurePlanner { origin: Origin::from_random(9), now, margin: Margin::None };
    planner.plan(profile, &[], target, BTreeSet::new())
}

/// Executes a deletion at a node, as the API does.
fn delete(node: &mut Node, target: ErasureTarget, now: WallTime) {
    let profile = View { episode: 0, minute: 0 }.title().profile;
    let erasure = erasure(&profile, target, now);
    let mut writes = vec![erasure.final_write()];
    for (content, state) in node.titles(&profile) {
        let title = TitleId { profile: profile.clone(), content };
        writes.extend(erasure.title_tombstone(&title, &state));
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

fn any_target() -> impl Strategy<Value = ErasureTarget> {
    let up_to = (0..100_u64).prop_map(|last| ErasureTarget::UpTo(minute(last)));
    prop_oneof![Just(ErasureTarget::Series(series(0))), up_to]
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
        views in any_views(), target in any_target(), before in any_deliveries(), after in any_deliveries(),
        executed_by in 0..3_usize,
    ) {
        let mut nodes = Nodes::new([0; 3]);
        nodes.heal();
        let earlier: Vec<_> = views.iter().copied().filter(|view| view.minute < 50).collect();
        deliver(&mut nodes, &earlier, before);
        delete(&mut nodes.all[executed_by], target.clone(), minute(50).minus_ms(1));
        deliver(&mut nodes, &views, after);
        // Every device reports in the end, to any node.
        deliver(&mut nodes, &views, (0..views.len()).map(|view| (view, view % 3, None)).collect());
        nodes.heal();
        nodes.run_until_converged(&|_| {});

        let mut expected = BTreeSet::new();
        for view in &views {
            let is_in_scope = match &target {
                ErasureTarget::Series(deleted) => *deleted == series(view.episode),
                ErasureTarget::UpTo(last) => minute(view.minute) <= *last,
                ErasureTarget::Profile => true,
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

/// The erasures of a profile that has erased the even episodes at 100 ms.
fn erased_series() -> PartialErasures {
    let erasure = SeriesErasure { series: series(0), tombstone: Tombstone::at(stamp_ms(100, 9)) };
    PartialErasures::new(&[written(&erasure.to_write(&title().profile))])
}

fn remaining(deletions: &PartialErasures, registers: &[(Slot, Register)]) -> Vec<Slot> {
    deletions.apply(registers.into()).iter().map(|(slot, _)| *slot).collect()
}

#[test]
fn deletion_covers_marks_but_nothing_later() {
    let marked = register(WATCHED, stamp_ms(90, 7), RegisterValue::default());
    let later = played(2, 101, &at(900_000));
    let deleted = erased_series();
    assert_eq!(remaining(&deleted, &[of_series(0), marked.clone(), later.clone()]), [session(id(2))]);
    assert_eq!(remaining(&deleted, &[of_series(1), marked, later]).len(), 3);

    let (slot, late) = of_series(0);
    let late = Write { key: title().key(slot), stamp: late.stamp, value: late.value };
    assert!(deleted.covers(&[], &late) && !PartialErasures::default().covers(&[], &late));
}

#[test]
fn series_erasure_writes_a_tombstone_for_each_title_that_names_it() {
    let title = title();
    let now = minute(1);
    let plan = erasure(&title.profile, ErasureTarget::Series(series(0)), now);
    let named = title_state(&[of_series(0)]);
    let tombstone = crate::fixtures::erase_title(&context(&title, &named, now));
    assert_eq!(plan.title_tombstone(&title, &named), Some(tombstone));
    assert_eq!(plan.title_tombstone(&title, &title_state(&[of_series(1)])), None);
}

#[test]
fn erasure_up_to_a_time_is_the_tombstone_of_its_profile() {
    let profile = title().profile;
    let now = minute(10);
    let tombstone = |to: WallTime| {
        let write = erasure(&profile, ErasureTarget::UpTo(to), now).final_write();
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
    let plan = erasure(&title.profile, ErasureTarget::Profile, now);
    let stored = title_state(&[played(1, now.as_ms(), &at(100_000))]);
    assert_eq!(plan.title_tombstone(&title, &stored), None);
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

#[test]
fn only_a_title_with_hidden_registers_is_missing_a_tombstone() {
    let title = title();
    let tombstone = Tombstone::at(stamp_ms(100, 9)).to_write(&title);
    assert_eq!(erased_series().remove_hidden(&title, &[of_series(0)]), std::slice::from_ref(&tombstone));
    let later = played(2, 101, &Sample { series: Some(series(0)), ..at(100_000) });
    for registers in [vec![of_series(1)], vec![later, written(&tombstone)]] {
        assert_eq!(erased_series().remove_hidden(&title, &registers), []);
    }
}

#[test]
fn series_erasure_keeps_its_encoding() {
    let tombstone = Tombstone { stamp: stamp_ms(100, 9), requested_at: WallTime::from_ms(7) };
    let write = SeriesErasure { series: series(0), tombstone }.to_write(&title().profile);
    assert_eq!(*write.value, *b"\x02\x92\xa4even\x07");
    // The first half of the series' SHA-256.
    assert_eq!(u128::from_be_bytes(write.key.slot.id), 0xec38_063c_881f_0a5e_dfef_6a52_3392_5fe7);
}

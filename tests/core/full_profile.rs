//! A full profile keeps its latest titles, whatever each node has received.

use std::{cmp::Reverse, collections::BTreeMap};

use playmark_core::{
    admission::Quota,
    crdt::{ContentId, Stamp, TitleId, WallTime},
    playback::{SessionId, Write, slot::session},
};
use proptest::{collection::vec, prelude::*};

use crate::{
    fixtures::stamp_ms,
    generators::title,
    nodes::{Node, Nodes},
    players::{Request, scenario_time},
};

/// Number of films that a viewer chooses from.
const FILMS: u8 = 24;

/// A viewing of a film. Its number is also its time, in minutes.
#[derive(Clone, Copy, Debug)]
struct View {
    film: u8,
    number: usize,
}

/// A report of a view to a node. It may partition and heal links before.
#[derive(Clone, Debug)]
struct Delivery {
    view: usize,
    node: usize,
    partitioned: Option<[bool; 3]>,
}

fn film(number: u8) -> TitleId {
    TitleId::parse("ann", &format!("film {number}")).unwrap()
}

/// The titles of a node with their latest stamps, the latest first.
fn latest(node: &Node) -> Vec<(Stamp, ContentId)> {
    let mut titles = Vec::new();
    for (content, state) in node.titles(&title().profile) {
        let stamps = state.registers.iter().map(|(_, register)| register.stamp);
        titles.push((stamps.max().unwrap(), content));
    }
    titles.sort_unstable_by_key(|(stamp, _)| Reverse(*stamp));
    titles
}

impl View {
    fn stamp(self) -> Stamp {
        let time = WallTime::from_ms(scenario_time(0).as_ms() + self.number as u64 * 60_000);
        Stamp { time, counter: 0, writer: *SessionId::from_random(self.number as u128).as_bytes() }
    }

    /// Reports the view to a node, which makes room for a new title, as the API does.
    fn report(self, node: &mut Node, quota: usize) {
        let title = film(self.film);
        let stamp = self.stamp();
        let titles = latest(node);
        if titles.iter().all(|(_, content)| *content != title.content) {
            let stamps = titles.into_iter().map(|(latest, _)| latest).chain([stamp]).collect();
            node.deliver(&Request::Command(Vec::from_iter(
                keeping(quota).erase_oldest(&title.profile, stamps),
            )));
        }
        let slot = session(SessionId::from_bytes(stamp.writer));
        node.deliver(&Request::Command(vec![Write { key: title.key(slot), stamp, value: [].into() }]));
        node.commit();
    }
}

fn any_deliveries() -> impl Strategy<Value = (Vec<View>, Vec<Delivery>)> {
    vec(0..FILMS, 1..40).prop_flat_map(|films| {
        let views: Vec<_> =
            films.into_iter().enumerate().map(|(number, film)| View { film, number }).collect();
        let order: Vec<_> = (0..views.len()).flat_map(|view| [view; 2]).collect();
        let partitioned = prop::option::weighted(0.2, any::<[bool; 3]>());
        let targets = vec((0..3_usize, partitioned), order.len());
        // Half of the schedules are nearly in order, as most reports are.
        let orders = prop_oneof![Just(order.clone()), Just(order).prop_shuffle()];
        (Just(views), orders, targets).prop_map(|(views, order, targets)| {
            (
                views,
                order
                    .into_iter()
                    .zip(targets)
                    .map(|(view, (node, partitioned))| Delivery { view, node, partitioned })
                    .collect(),
            )
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn full_profile_keeps_its_latest_titles((views, deliveries) in any_deliveries(), quota in 1..6_usize) {
        let mut nodes = Nodes::new([0; 3]);
        nodes.heal();
        for Delivery { view, node, partitioned } in deliveries {
            if let Some(partitioned) = partitioned {
                nodes.partition_links(partitioned);
            }
            views[view].report(&mut nodes.all[node], quota);
            nodes.run_turn(node, &|_| {});
        }
        nodes.heal();
        nodes.run_until_converged(&|_| {});

        let by_film: BTreeMap<_, _> = views.iter().map(|view| (view.film, view.stamp())).collect();
        let mut expected: Vec<_> =
            by_film.into_iter().map(|(number, stamp)| (stamp, film(number).content)).collect();
        expected.sort_unstable_by_key(|(stamp, _)| Reverse(*stamp));
        expected.truncate(quota);
        for node in &nodes.all {
            prop_assert_eq!(&latest(node)[..expected.len()], &expected[..]);
        }

        // The next new title erases what a partition has left above the quota.
        View { film: FILMS, number: views.len() }.report(&mut nodes.all[0], quota);
        nodes.run_until_converged(&|_| {});
        for node in &nodes.all {
            prop_assert!(latest(node).len() <= quota);
        }
    }
}

#[test]
fn tombstone_covers_the_latest_title_beyond_the_quota() {
    assert_eq!(
        [erased_up_to(&[]), erased_up_to(&[5, 7]), erased_up_to(&[5, 9, 7]), erased_up_to(&[1, 9, 3, 7])],
        [None, None, Some(5), Some(3)]
    );
}

/// Returns the time of the tombstone that leaves two of some titles.
fn erased_up_to(times: &[u64]) -> Option<u64> {
    let stamps = times.iter().map(|&ms| stamp_ms(ms, 1)).collect();
    keeping(2).erase_oldest(&title().profile, stamps).map(|write| write.stamp.time.as_ms())
}

fn keeping(titles: usize) -> Quota {
    Quota(titles.try_into().unwrap())
}

//! Every short order of closings, erasures and playback on both sides of a partition.

use std::collections::BTreeSet;

use playmark_core::{
    crdt::{Series, TitleId},
    playback::{
        Claims, ErasureTarget, Heartbeat, MARGIN_MS, Policy, Rights, Sender, SessionId, TitleState, Write,
        accept, close_profile,
    },
};

use crate::{
    nodes::{Node, Nodes},
    players::Request,
};

/// Length of the longest orders. With 12 kinds of steps, there are 22,620 orders.
const STEPS_MAX: u32 = 4;

/// The clocks of both sides, as far apart as nodes accept.
const SKEW_MS: [i64; 3] = [2_000, -2_000, 0];

/// Time between two steps. Within the margin, an erasure may also cover what follows it at the other side.
const STEP_MS: u64 = MARGIN_MS + 4_001;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Play,
    Close,
    EraseTitle,
    EraseSeries,
    EraseUpToNow,
    EraseProfile,
}

const ACTIONS: [Action; 6] = [
    Action::Play,
    Action::Close,
    Action::EraseTitle,
    Action::EraseSeries,
    Action::EraseUpToNow,
    Action::EraseProfile,
];

#[derive(Clone, Copy, Debug)]
struct Step {
    side: usize,
    action: Action,
}

#[derive(PartialEq, Eq, Debug)]
enum Outcome {
    Closed,
    Position(Option<u64>),
}

/// The oracle: a closing is final, and otherwise the last step decides.
fn expect(order: &[Step]) -> Outcome {
    if order.iter().any(|step| step.action == Action::Close) {
        return Outcome::Closed;
    }
    let last = order.len() - 1;
    Outcome::Position((order[last].action == Action::Play).then(|| position_ms(last)))
}

#[test]
#[ignore = "slow"]
fn all_short_orders_end_as_the_oracle_expects() {
    // Each order has its own profile, so all share one partition.
    let orders = all_orders();
    let mut nodes = Nodes::new(SKEW_MS);
    for index in 0..STEPS_MAX as usize {
        for (title, order) in orders.iter().filter(|(_, order)| index < order.len()) {
            let node = &mut nodes.all[order[index].side];
            let writes = act(node, title, order[index].action, index);
            node.deliver(&Request::Command(writes));
            node.commit();
        }
        nodes.all.iter_mut().for_each(|node| node.wait(STEP_MS));
    }
    nodes.heal();
    nodes.run_until_converged(&|_| {});
    for (title, order) in &orders {
        for node in &nodes.all {
            assert_eq!(observe(&node.state_of(title)), expect(order), "{order:?}");
        }
    }
}

fn all_orders() -> Vec<(TitleId, Vec<Step>)> {
    let kinds = 2 * ACTIONS.len();
    let mut orders = Vec::new();
    for length in 1..=STEPS_MAX {
        for number in 0..kinds.pow(length) {
            let digits = (0..length).map(|place| number / kinds.pow(place) % kinds);
            let order = digits.map(|kind| Step { side: kind % 2, action: ACTIONS[kind / 2] }).collect();
            orders.push((TitleId::parse(&format!("{length} {number}"), "film").unwrap(), order));
        }
    }
    orders
}

/// The writes that a node makes of a request.
fn act(node: &Node, title: &TitleId, action: Action, index: usize) -> Vec<Write> {
    let profile = &title.profile;
    let state = node.state_of(title);
    let planner = node.planner();
    let target = match action {
        Action::Close => return vec![close_profile(profile)],
        _ if state.profile.is_closed() => return Vec::new(),
        Action::Play => return play(node, title, &state, index),
        Action::EraseTitle => return vec![planner.title_tombstone(title, &state)],
        Action::EraseSeries => ErasureTarget::Series(Series::parse("films").unwrap()),
        Action::EraseUpToNow => ErasureTarget::UpTo(planner.now),
        Action::EraseProfile => ErasureTarget::Profile,
    };
    let erasure = planner.plan(profile, &node.stored(&profile.profile_entry()), target, BTreeSet::new());
    let mut writes = Vec::from_iter(erasure.title_tombstone(title, &state));
    writes.push(erasure.final_write());
    writes
}

/// Opens a session, and reports from a player whose clock is as far ahead as nodes accept.
fn play(node: &Node, title: &TitleId, state: &TitleState, index: usize) -> Vec<Write> {
    let now = node.planner().now;
    let policy = Policy::default();
    let session = SessionId::from_random(index as u128);
    let claims = Claims::open(title.clone(), session, None, Rights::ALL, state, now, &policy);
    let json = format!(r#"{{"position_ms":{},"elapsed_ms":4999,"series":"films"}}"#, position_ms(index));
    let heartbeat = Heartbeat::from_json(json.as_bytes()).unwrap();
    accept(&heartbeat, Sender::Signed(&claims), state, now, &policy).unwrap().writes
}

fn observe(state: &TitleState) -> Outcome {
    if state.profile.is_closed() {
        assert_eq!(*state.registers, []);
        return Outcome::Closed;
    }
    Outcome::Position(state.resume().position.map(|position| position.sample.position_ms))
}

fn position_ms(index: usize) -> u64 {
    100_000 * (index as u64 + 1)
}

//! Anti-entropy finds and repairs differences.

use std::cell::Cell;

use super::*;
use playmark_core::{
    crdt::Dot,
    replica::{ANTI_ENTROPY_INTERVAL_MAX, AntiEntropyStats, Comparison, Leaf, Step},
    store::{Batch, Store},
};

/// Enough for the slowest comparison and a scrub of all registers.
const FULL_CYCLE: Duration = Duration::from_secs(2 * ANTI_ENTROPY_INTERVAL_MAX.as_secs());

thread_local! {
    static BYTES: Cell<usize> = const { Cell::new(0) };
    static EQUAL: Cell<usize> = const { Cell::new(0) };
}

/// Drops nothing, and sums up the size of comparisons.
fn measure_comparisons(_: usize, _: usize, message: &Message) -> bool {
    if let Message::Comparison(Comparison { step, .. }) = message {
        BYTES.set(BYTES.get() + wire::encode(message).len());
        EQUAL.set(EQUAL.get() + usize::from(*step == Step::Equal));
    }
    false
}

fn viewer(number: usize) -> Key {
    TitleId::parse(&format!("viewer {number}"), "metropolis").unwrap().key(slot(1))
}

/// Changes a store behind the back of its replica.
fn tamper(net: &Net, index: usize, batch: &Batch) {
    net.replicas[index].store().memory_mut().commit(batch, CommitMode::Synced).unwrap();
}

fn register(net: &Net, index: usize, key: &Key) -> Option<Register> {
    net.replicas[index].store().register(key).unwrap()
}

fn mismatches(net: &Net) -> u64 {
    net.replicas.iter().map(|replica| replica.anti_entropy_stats().mismatches).sum()
}

/// Three replicas with the same registers of this many viewers, which have been compared.
fn three_converged(viewers: usize) -> Net {
    let mut net = Net::new(3);
    for number in 0..viewers {
        net.stage(number % 3, &viewer(number), 10, b"a place in a film");
    }
    (0..3).for_each(|index| net.commit(index));
    net.advance_time(FULL_CYCLE);
    for replica in &net.replicas {
        let AntiEntropyStats { rounds, equal_rounds, mismatches, scrub_errors } =
            replica.anti_entropy_stats();
        assert_eq!((mismatches, scrub_errors), (0, 0), "there is no false alarm");
        assert!(rounds > 0 && equal_rounds > 0, "both sides count");
    }
    net
}

#[test]
fn lost_row_is_detected_and_restored() {
    let mut net = three_converged(50);
    let key = viewer(7);
    let before = register(&three_converged(50), 1, &viewer(7));
    tamper(&net, 1, &Batch { registers: [(key.clone(), None)].into(), ..Batch::default() });
    net.advance_time(FULL_CYCLE);
    assert_eq!(register(&net, 1, &key).map(|register| register.value), before.map(|register| register.value));
    assert!(net.replicas[1].anti_entropy_stats().scrub_errors > 0, "it was done behind its back");
    assert!(mismatches(&net) > 0);
    let before_repair = mismatches(&net);
    net.advance_time(FULL_CYCLE);
    assert_eq!(mismatches(&net), before_repair, "it is repaired");
}

#[test]
fn corrupt_value_is_detected_and_replaced() {
    let mut net = three_converged(50);
    let key = viewer(8);
    let valid = register(&net, 2, &key).unwrap();
    let corrupt = Register { value: b"an other place".as_slice().into(), ..valid.clone() };
    tamper(&net, 2, &Batch { registers: [(key.clone(), Some(corrupt))].into(), ..Batch::default() });
    assert_eq!(register(&net, 2, &key), None, "corrupt registers are not served");
    net.advance_time(FULL_CYCLE);
    assert_eq!(register(&net, 2, &key).map(|register| register.value), Some(valid.value));
    assert!(mismatches(&net) > 0);
}

#[test]
fn write_without_index_entry_is_detected_and_replicated() {
    let mut net = three_converged(50);
    net.is_lost = |_, _, _| true;
    let dot = net.write(0, &viewer(9), 20, b"later");
    tamper(&net, 0, &Batch { changes: vec![(dot, None)], ..Batch::default() });
    net.is_lost = |_, _, _| false;
    net.advance_time(FULL_CYCLE);
    assert_eq!(net.value(2, &viewer(9)).as_deref(), Some(&b"later"[..]));
    assert_eq!(net.value(1, &viewer(9)).as_deref(), Some(&b"later"[..]));
    assert!(mismatches(&net) > 0);
}

#[test]
fn reverted_value_is_detected_under_constant_writes() {
    let mut net = three_converged(50);
    let key = viewer(11);
    let older = Register::new(&key, stamp(5), Dot::default(), b"older".as_slice().into());
    tamper(&net, 0, &Batch { registers: [(key.clone(), Some(older))].into(), ..Batch::default() });
    for second in 0..60 {
        for number in (0..50).filter(|&number| viewer(number) != key) {
            net.stage(number % 3, &viewer(number), 1_000 + second, b"on");
        }
        (0..3).for_each(|index| net.commit(index));
        net.advance_time(Duration::from_secs(1));
    }
    assert_eq!(net.value(0, &key).as_deref(), Some(&b"a place in a film"[..]));
    assert!(mismatches(&net) > 0);
}

#[test]
#[ignore = "slow"]
fn comparison_is_cheap_if_few_or_no_registers_differ() {
    let mut net = three_converged(20_000);
    net.is_lost = measure_comparisons;
    BYTES.set(0);
    EQUAL.set(0);
    net.advance_time(FULL_CYCLE);
    let bytes = BYTES.get();
    let equal_rounds = EQUAL.get();
    assert!(
        equal_rounds > 0 && bytes / equal_rounds <= 100,
        "{bytes} bytes for {equal_rounds} comparisons of equals"
    );
    BYTES.set(0);
    EQUAL.set(0);
    tamper(&net, 1, &Batch { registers: [(viewer(7), None)].into(), ..Batch::default() });
    net.advance_time(FULL_CYCLE);
    assert!(net.value(1, &viewer(7)).is_some() && mismatches(&net) > 0);
    // Both peers find it, each in a separate comparison.
    assert!(BYTES.get() <= 2 * 8_192, "{} bytes", BYTES.get());
}

/// In virtual time, so this counts comparisons and their pauses. `tests/bench/run repair` measures it.
#[test]
#[ignore = "slow"]
fn many_lost_registers_are_restored_by_few_comparisons() {
    const VIEWERS: usize = 4_000;
    // The lesser id of a pair starts the comparison, and the other one finds the differences.
    for index in [0, 2] {
        let mut net = three_converged(VIEWERS);
        let mut batch = Batch::default();
        for number in 0..VIEWERS {
            batch.registers.insert(viewer(number), None);
        }
        tamper(&net, index, &batch);
        net.restart(index, |_| ());
        net.advance_time(Duration::from_secs(15));
        assert_eq!(net.replicas[index].store().memory().registers().count(), VIEWERS, "at {index}");
    }
}

#[test]
#[ignore = "slow"]
fn comparisons_begin_before_the_first_scrub_is_complete() {
    const VIEWERS: usize = 10_000;
    let mut net = three_converged(VIEWERS);
    let key = (0..VIEWERS).map(viewer).min_by_key(|key| key.title.profile.shard()).unwrap();
    tamper(&net, 0, &Batch { registers: [(key.clone(), None)].into(), ..Batch::default() });
    net.restart(0, |_| ());
    // Ten steps, in which the scrub reads at most three quarters of the registers.
    net.advance_time(Duration::from_millis(2_500));
    assert!(net.value(0, &key).is_some());
}

#[test]
fn invalid_comparison_steps_change_nothing() {
    let mut net = three_converged(10);
    let now = net.now;
    let digests = vec![playmark_core::replica::SetDigest::default(); 3];
    let leaf = Leaf { shard: u16::MAX, leaf: 255, after: None, up_to: None, items: vec![] };
    for step in [
        Step::Groups(digests.clone()),
        Step::Shards(vec![(u16::MAX, digests.clone()), (1, digests.clone())]),
        Step::Leaves(vec![(u16::MAX, digests), (7, vec![])]),
        Step::Items(vec![leaf]),
        Step::RequestVector,
        Step::Equal,
        Step::Skipped,
    ] {
        for (is_initiator, from) in [(true, 0), (false, 2)] {
            let begin = Step::Begin { hash: 0, total: None, vector: Some(net.replicas[1].vector().clone()) };
            for step in [begin, step.clone()] {
                let comparison = Comparison { round: 5, is_initiator, step };
                net.replicas[1].handle_message(id(from), Message::Comparison(comparison), now).unwrap();
                net.replicas[1].commit(CommitMode::Buffered, now).unwrap();
            }
        }
        net.deliver_all();
    }
    net.assert_converged();
    assert_eq!(mismatches(&net), 0);
}

/// Otherwise a message of a megabyte would have an answer of gigabytes.
#[test]
fn leaf_that_a_peer_repeats_is_compared_once() {
    let mut net = three_converged(10);
    let now = net.now;
    let unknown = viewer(10);
    let items = vec![(unknown.clone(), stamp(10), 1)];
    let leaf = Leaf { shard: unknown.title.profile.shard(), leaf: 0, after: None, up_to: None, items };
    let begin = Step::Begin { hash: 0, total: None, vector: Some(net.replicas[1].vector().clone()) };
    assert!(matches!(answer(&mut net, now, begin), Step::InFlight { .. }));
    assert_eq!(answer(&mut net, now, Step::Items(vec![leaf; 300])), Step::Request(vec![unknown]));
}

/// Returns how the second replica answers a step of a comparison.
fn answer(net: &mut Net, now: Now, step: Step) -> Step {
    let comparison = Comparison { round: 5, is_initiator: true, step };
    let replica = &mut net.replicas[1];
    replica.handle_message(id(0), Message::Comparison(comparison), now).unwrap();
    replica.commit(CommitMode::Buffered, now).unwrap();
    while let Some(transmit) = replica.poll_transmit(now).unwrap() {
        if let Message::Comparison(Comparison { step, .. }) = transmit.message {
            return step;
        }
    }
    panic!("no answer")
}

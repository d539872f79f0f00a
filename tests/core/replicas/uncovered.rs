//! Spans that are interrupted, reissued and fed again.

use super::*;
use playmark_core::{
    crdt::{IndexEntry, Span, Version, VersionVector},
    replica::{REISSUE_AFTER, mark_all_uncovered},
    store::{Batch, Store},
};

/// The index entries of an origin, from which a replica feeds others.
fn index_entries(net: &Net, index: usize, origin: Origin) -> Vec<(Version, IndexEntry)> {
    let span = Span { origin, after: Version::ZERO, up_to: Version::from_u64(u64::MAX) };
    net.replicas[index].store().changes(span, usize::MAX).unwrap()
}

#[test]
fn span_with_reissued_writes_is_sent_from_its_start() {
    // Replica 2 receives the writes of replica 0 only through replica 1, and long does not know of
    // later ones.
    let mut net = Net::new(3);
    let now = net.now;
    net.replicas[2].handle_peer_down(id(0), now);
    net.replicas[0].handle_peer_down(id(2), now);
    let origin = net.replicas[0].origin();
    net.write(0, &key(1), 10, b"first");
    net.advance_time(2 * STATUS_INTERVAL);
    assert_eq!(index_entries(&net, 2, origin).len(), 1, "replica 1 feeds replica 2");
    net.is_lost = |from, to, message| {
        let is_first = matches!(message, Message::Part(part) if part.number < 2);
        (from, to) == (1, 2) && !is_first && !matches!(message, Message::Ack(_))
    };
    for title in 0..100u16 {
        let title = TitleId::parse("ada", &format!("film {title}")).unwrap();
        net.stage(0, &title.key(slot(1)), 10, &[1; 400]);
    }
    net.commit(0);
    net.deliver_all();
    let received = index_entries(&net, 2, origin).len();
    assert!((2..101).contains(&received), "a part of it has arrived: {received}");
    net.advance_time(REISSUE_AFTER + 2 * STATUS_INTERVAL);
    net.is_lost = |_, _, _| false;
    net.advance_time(STALL_TIMEOUT + 3 * STATUS_INTERVAL);
    net.assert_converged();
    let two = index_entries(&net, 2, origin);
    let one = index_entries(&net, 1, origin);
    assert!(two == one, "it covers {} writes, and can feed {}", one.len(), two.len());
}

#[test]
fn unfinished_span_leaves_no_entries_even_if_it_changed_no_register() {
    let mut net = Net::new(3);
    let lost_origin = net.replicas[0].origin();
    net.deliver_all();
    // Replica 1 gets only the start of the span, and nothing else gets through to or from replica 0.
    net.is_lost = |from, to, message| match (from, to, message) {
        (0, 1, Message::Part(part)) => part.delta.up_to.is_some(),
        _ => from == 0 || to == 0,
    };
    for number in 0..100 {
        net.write(1, &film(number), 20, b"later");
        net.stage(0, &film(number), 10, &[1; 400]);
    }
    net.commit(0);
    net.deliver_all();
    assert!(!index_entries(&net, 1, lost_origin).is_empty(), "the start of the span has arrived");

    net.is_lost = |from, to, _| from == 0 || to == 0;
    for index in [1, 2] {
        net.replicas[index].handle_peer_down(id(0), net.now);
    }
    net.advance_time(REISSUE_AFTER + 2 * STATUS_INTERVAL);
    assert_eq!(index_entries(&net, 1, lost_origin), [], "no purge reaches entries above the vector");
}

#[test]
fn replica_on_a_salvaged_store_recovers_and_loses_no_other_write() {
    let mut net = Net::new(2);
    for number in 0..100 {
        net.write(usize::from(number % 2), &film(number), 10, b"everywhere");
    }
    net.deliver_all();
    net.is_lost = |_, _, _| true;
    net.write(0, &film(100), 20, b"only here");
    net.write(0, &film(101), 20, b"only here");

    let mut salvaged = Batch::default();
    let mut vector = VersionVector::default();
    let snapshot = net.replicas[0].store().snapshot();
    let memory = snapshot.memory();
    let readable = memory.registers().filter(|(key, _)| **key != film(7) && **key != film(8));
    for (key, register) in readable {
        vector.advance(register.dot.origin, register.dot.version);
        salvaged.changes.push((register.dot, Some(key.title.entry(EntryKind::FilteredTitle).into())));
        salvaged.registers.insert(key.clone(), Some(register.clone()));
    }
    let value = net.replicas[0].store().metadata("caught-up").unwrap();
    salvaged.metadata.insert("caught-up".into(), value.unwrap());
    mark_all_uncovered(&mut salvaged, &vector);
    let mut store = SharedStore::default();
    store.commit(&salvaged, CommitMode::Synced).unwrap();

    let options = ReplicaOptions { start_mode: StartMode::Join, ..options(0, 999) };
    net.open(0, options, store);
    net.is_lost = |_, _, _| false;
    assert!(!net.replicas[0].readiness().is_caught_up(), "its peers have more data");
    net.advance_time(REISSUE_AFTER + 5 * STATUS_INTERVAL);
    net.assert_converged();
    assert!(net.replicas[0].readiness().is_caught_up());
    for index in [0, 1] {
        for number in 0..102 {
            let value = if number < 100 { &b"everywhere"[..] } else { b"only here" };
            assert_eq!(net.value(index, &film(number)).as_deref(), Some(value), "film {number} at {index}");
        }
    }
}

#[test]
fn writes_to_a_title_are_logged_under_the_greatest_dot_of_each_origin() {
    let dot = |bits, version| Dot { origin: origin(bits), version: Version::from_u64(version) };
    let writes = [(slot(1), dot(1, 5)), (slot(2), dot(2, 7)), (slot(3), dot(1, 10)), (TOMBSTONE, dot(1, 3))];
    // Each write's day is its version.
    let written_at = |dot: Dot| stamp(dot.version.as_u64() * 86_400_000);
    let writes =
        writes.map(|(slot, dot)| (slot, Register::new(&title().key(slot), written_at(dot), dot, [].into())));
    let entries: BTreeMap<_, _> = options(0, 1).retain_rule.entries(&title(), &writes).into_iter().collect();
    let filtered_entry =
        |day| IndexEntry { key: title().entry(EntryKind::FilteredTitle), day: Some(Day(day)) };
    let expected = [
        (dot(1, 3), title().key(TOMBSTONE).into()),
        (dot(1, 10), filtered_entry(10)),
        (dot(2, 7), filtered_entry(7)),
    ];
    assert_eq!(entries, expected.into());
}

fn film(number: u16) -> Key {
    TitleId::parse("ada", &format!("film {number}")).unwrap().key(slot(1))
}

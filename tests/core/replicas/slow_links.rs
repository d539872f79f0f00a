//! Links that are slower than the writers.

use std::collections::VecDeque;

use super::*;
use playmark_core::replica::LISTED_MAX;

/// Parts that wait in a link. All other messages overtake them.
type DelayedParts = VecDeque<Message>;

impl Net {
    /// Writes every key again.
    fn rewrite(&mut self, keys: &[Key], time: u64) {
        self.now.wall = self.now.wall.plus_ms(1);
        for key in keys {
            self.stage(0, key, time, &[7; 32]);
        }
        self.commit(0);
    }

    fn register(&self, index: usize, key: &Key) -> Option<Register> {
        self.replicas[index].store().register(key).unwrap()
    }

    fn deliver(&mut self, to: usize, message: Message) {
        let from = id(1 - to);
        self.replicas[to].handle_message(from, message, self.now).unwrap();
        self.commit(to);
    }

    /// Delivers all messages except parts.
    fn deliver_except_parts(&mut self, delayed: &mut DelayedParts) {
        loop {
            self.enqueue_transmits();
            let Some((_, to, frame)) = self.queue.pop_front() else { return };
            let message = wire::decode(&frame).unwrap();
            if matches!(message, Message::Part(_)) {
                delayed.push_back(message);
            } else {
                self.deliver(to, message);
            }
        }
    }
}

pub(super) fn keys(count: usize) -> Vec<Key> {
    (0..count).map(film).collect()
}

#[test]
fn feed_slower_than_the_writers_completes_its_spans() {
    let mut net = Net::new(2);
    net.deliver_all();
    let keys = keys(1_000);
    let mut delayed = DelayedParts::new();
    let writer = net.replicas[0].origin();
    net.rewrite(&keys, 1);
    let first = net.replicas[0].vector().get(writer);
    // A part contains about a hundred of 1,000 keys, and all are written again before the next one
    // passes.
    let mut parts = 0;
    while net.replicas[1].vector().get(writer) < first {
        parts += 1;
        assert!(parts <= 30, "the span never ends");
        net.rewrite(&keys, 1 + parts);
        net.deliver_except_parts(&mut delayed);
        let part = delayed.pop_front().expect("a feed that is behind sends parts");
        net.deliver(1, part);
        net.deliver_except_parts(&mut delayed);
    }
    assert!(parts > 3, "the span needs many parts");
    // The remaining parts contain the later writes.
    for part in delayed {
        net.deliver(1, part);
    }
    net.deliver_all();
    assert_eq!(net.replicas[1].vector(), net.replicas[0].vector());
    for key in &keys {
        assert_eq!(net.register(1, key), net.register(0, key));
    }
}

#[test]
#[ignore = "slow"]
fn backlog_longer_than_the_list_is_replicated() {
    let mut net = Net::new(2);
    net.deliver_all();
    let keys = keys(LISTED_MAX + 5_000);
    net.rewrite(&keys, 1);
    net.deliver_all();
    assert_eq!(net.replicas[1].vector(), net.replicas[0].vector());
    let last = keys.last().unwrap();
    assert_eq!(net.register(1, last), net.register(0, last));
}

fn film(number: usize) -> Key {
    TitleId::parse("ada", &format!("film {number}")).unwrap().key(slot(1))
}

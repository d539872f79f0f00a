//! Bootstrap of empty replicas.

use std::ops::ControlFlow;

use super::catch_up::{joining_options, joins};
use super::*;
use playmark_core::{
    crdt::{SHARDS, Version},
    replica::{CHUNK_TIMEOUT, HandleError, Readiness},
    store::TitleRegisters,
};

/// Number of titles, each of another profile: enough for a dozen chunks.
const TITLES: usize = 1_200;

fn viewer_key(number: usize) -> Key {
    let title = TitleId::parse(&format!("viewer {number}"), "metropolis");
    title.unwrap().key(slot(1))
}

impl Net {
    /// Replicas that hold the writes of the first one.
    fn with_titles(size: usize) -> Self {
        let mut net = Self::new(size);
        for number in 0..TITLES {
            net.stage(0, &viewer_key(number), 10, &[1; 200]);
        }
        net.commit(0);
        net.deliver_all();
        net
    }

    /// Delivers one message and returns it.
    fn deliver_next(&mut self) -> Option<Message> {
        self.enqueue_transmits();
        let (from, to, frame) = self.queue.pop_front()?;
        let message = wire::decode(&frame).unwrap();
        self.replicas[to].handle_message(id(from), message.clone(), self.now).unwrap();
        self.commit(to);
        Some(message)
    }

    fn total_copied_items(&self) -> usize {
        self.copied_items.values().sum()
    }

    fn assert_all_converged(&self) {
        for index in 1..self.replicas.len() {
            assert_eq!(self.replicas[index].vector(), self.replicas[0].vector(), "vector of {index}");
            assert!(all_titles(self, index) == all_titles(self, 0), "registers of {index}");
        }
    }
}

#[test]
fn empty_replica_bootstraps_from_all_donors() {
    let mut net = Net::with_titles(3);
    net.join(3);
    net.deliver_all();
    net.assert_all_converged();
    assert_eq!(net.replicas[3].readiness(), Readiness::CaughtUp);
    assert_eq!(net.total_copied_items(), 2 * TITLES, "an entry and a title for each, and none twice");
    assert_eq!(net.copied_items.len(), 3, "{:?}", net.copied_items);
}

#[test]
fn bootstrap_continues_after_a_restart_with_another_donor() {
    let mut net = Net::with_titles(2);
    net.join(2);
    net.is_lost = |_, _, message| matches!(message, Message::Chunk(chunk) if chunk.number > 9);
    net.deliver_all();
    let before = net.total_copied_items();
    assert!((TITLES / 2..2 * TITLES).contains(&before), "{before} items were copied");
    net.is_lost = |from, to, _| from + to == 2;
    net.restart(2, joins);
    net.advance_time(CHUNK_TIMEOUT + 2 * STATUS_INTERVAL);
    net.assert_all_converged();
    assert_eq!(net.total_copied_items(), 2 * TITLES);
}

#[test]
fn replica_with_a_partial_copy_never_initialises_a_cluster() {
    let mut net = Net::with_titles(1);
    net.join(1);
    net.is_lost = |_, _, message| matches!(message, Message::Chunk(chunk) if chunk.number > 3);
    net.deliver_all();
    net.is_lost = |_, _, _| true;
    for moment in ["after the link was lost", "after a restart"] {
        net.replicas[1].handle_peer_down(id(0), net.now);
        net.replicas[1].init_cluster();
        net.commit(1);
        assert_eq!(net.replicas[1].readiness(), Readiness::CatchingUp, "{moment}");
        net.restart(1, joins);
    }
}

#[test]
fn bootstrap_includes_concurrent_writes_and_deletions() {
    let mut net = Net::with_titles(2);
    net.join(2);
    // Writes after each message, to keys that are being copied and to others.
    for turn in 0..60 {
        if net.deliver_next().is_none() {
            break;
        }
        net.now.wall = net.now.wall.plus_ms(1);
        net.write(turn % 2, &viewer_key(turn * 17), 20, b"later");
        net.write(turn % 2, &viewer_key(turn * 19).title.key(TOMBSTONE), 15, b"");
    }
    net.deliver_all();
    net.advance_time(STALL_TIMEOUT);
    net.assert_all_converged();
}

#[test]
fn tombstone_written_during_a_bootstrap_comes_with_the_next_chunk() {
    let mut net = Net::new(1);
    for number in 0..400 {
        net.stage(0, &film(number).key(slot(1)), 10, &[1; 200]);
    }
    net.commit(0);
    net.join(1);
    let tombstone = film(0).profile.profile_entry().key(TOMBSTONE);
    for _ in 0..2 {
        assert_eq!(net.value(1, &tombstone), None);
        while !is_title_chunk(net.deliver_next().unwrap()) {}
        if net.value(0, &tombstone).is_none() {
            net.write(0, &tombstone, 20, b"");
        }
    }
    assert!(net.value(1, &tombstone).is_some(), "the second chunk lacks what it deleted");
    net.deliver_all();
    net.advance_time(STALL_TIMEOUT);
    net.assert_all_converged();
}

#[test]
fn bootstrapped_replica_becomes_a_donor() {
    let mut net = Net::with_titles(1);
    net.join(1);
    net.deliver_all();
    net.join(2);
    net.is_lost = |from, to, _| from + to == 2;
    net.advance_time(STALL_TIMEOUT + 2 * STATUS_INTERVAL);
    net.assert_all_converged();
}

#[test]
fn replica_bootstraps_from_partitioned_donors_and_connects_them() {
    let mut net = Net::with_titles(2);
    net.is_lost = |from, to, _| from + to == 1;
    net.write(0, &viewer_key(7), 20, b"known to zero");
    net.write(1, &viewer_key(8), 20, b"known to one");
    net.write(1, &viewer_key(9), 20, b"and told by one alone");
    net.join(2);
    // No peer holds everything that both donors do, which is accepted only after five seconds.
    net.advance_time(3 * CHUNK_TIMEOUT);
    net.assert_all_converged();
}

#[test]
fn replica_recovers_after_a_restore_to_its_empty_state() {
    for has_written in [false, true] {
        let mut net = Net::with_titles(1);
        net.join(1);
        let snapshot = net.replicas[1].store().snapshot();
        let taken = net.now;
        net.deliver_all();
        net.advance_time(Duration::from_millis(10));
        net.write(1, &viewer_key(1), 20, b"forgotten here");
        net.advance_time(STATUS_INTERVAL);
        // Its memory is restored too, so it continues under the same origin.
        let present = std::mem::replace(&mut net.now, taken);
        net.open(1, joining_options(1), snapshot);
        if has_written {
            net.write(1, &viewer_key(2), 30, b"known here alone");
        }
        net.now = present;
        let status = Message::Status(net.status(0));
        let handled = net.replicas[1].handle_message(id(0), status, net.now);
        assert!(matches!(handled, Err(HandleError::Forked(_))), "{handled:?}");
        net.start_origin(1, 300);
        net.advance_time(STALL_TIMEOUT + 3 * STATUS_INTERVAL);
        net.assert_all_converged();
        assert_eq!(net.value(0, &viewer_key(1)).as_deref(), Some(&b"forgotten here"[..]));
        assert_eq!(net.value(0, &viewer_key(2)).as_deref() == Some(b"known here alone"), has_written);
    }
}

fn film(number: usize) -> TitleId {
    TitleId::parse("ann", &format!("film-{number}")).unwrap()
}

fn is_title_chunk(message: Message) -> bool {
    matches!(message, Message::Chunk(chunk) if chunk.donor_version == Version::ZERO)
}

fn all_titles(net: &Net, index: usize) -> Vec<TitleRegisters> {
    let mut titles = Vec::new();
    let visited = net.replicas[index].store().visit_titles(0..SHARDS, None, &mut |title| {
        titles.push(title);
        ControlFlow::Continue(())
    });
    visited.unwrap();
    titles
}

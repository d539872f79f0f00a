//! Replicas that have less data than their peers.

use super::*;
use playmark_core::{
    replica::{CHUNK_TIMEOUT, Readiness},
    store::{Batch, Store},
};

#[test]
fn fresh_replica_is_caught_up_once_it_has_the_data_of_a_peer() {
    let mut net = Net::new(1);
    for title in 0..600u16 {
        let title = TitleId::parse("ada", &format!("film {title}")).unwrap();
        net.write(0, &title.key(slot(1)), 10, &[1; 200]);
    }
    net.join(1);
    net.is_lost = |_, _, message| matches!(message, Message::Chunk(chunk) if chunk.number > 3);
    net.deliver_all();
    assert_eq!(net.replicas[1].readiness(), Readiness::CatchingUp);
    assert!(net.replicas[1].store().memory().registers().count() > 0, "it has some of it");
    net.is_lost = |_, _, _| false;
    net.advance_time(CHUNK_TIMEOUT + 2 * STATUS_INTERVAL);
    net.assert_converged();
    assert_eq!(net.replicas[1].readiness(), Readiness::CaughtUp);
    net.join(2);
    net.is_lost = |from, to, _| from + to == 2;
    net.advance_time(STALL_TIMEOUT + 2 * STATUS_INTERVAL);
    assert_eq!(net.replicas[2].readiness(), Readiness::CaughtUp, "from a peer that has caught up");
}

#[test]
fn fresh_replicas_wait_until_one_of_them_inits_the_cluster() {
    let mut net = Net::new(0);
    net.join(0);
    net.join(1);
    net.advance_time(2 * SOLO_TIMEOUT);
    for replica in &net.replicas {
        assert_eq!(replica.readiness(), Readiness::Uninitialized);
    }
    net.restart(0, |options| options.start_mode = StartMode::InitCluster);
    net.deliver_all();
    assert_eq!(net.replicas[1].readiness(), Readiness::CaughtUp);
}

#[test]
fn waiting_replica_can_init_the_cluster() {
    let mut net = Net::new(0);
    net.join(0);
    net.join(1);
    net.deliver_all();
    net.replicas[0].init_cluster();
    net.commit(0);
    net.restart(0, joins);
    net.advance_time(2 * SOLO_TIMEOUT);
    for replica in &net.replicas {
        assert_eq!(replica.readiness(), Readiness::CaughtUp);
    }
}

#[test]
fn restarted_replica_waits_for_caught_up_peers_until_a_timeout() {
    let mut net = Net::new(1);
    net.join(1);
    net.deliver_all();
    net.is_lost = |_, _, _| true;
    net.write(0, &key(1), 10, b"missed");
    net.restart(1, joins);
    assert_eq!(net.replicas[1].readiness(), Readiness::NoReadyPeer);
    net.advance_time(SOLO_TIMEOUT / 2);
    net.is_lost = |_, _, message| is_data(message);
    net.advance_time(2 * SOLO_TIMEOUT);
    assert_eq!(net.replicas[1].readiness(), Readiness::CatchingUp, "it knows that it lacks something");
    let now = net.now;
    net.replicas[1].handle_peer_down(id(0), now);
    net.commit(1);
    assert_eq!(net.replicas[1].readiness(), Readiness::NoReadyPeer, "the timeout starts again");
    net.is_lost = |_, _, _| true;
    net.restart(1, joins);
    net.advance_time(SOLO_TIMEOUT);
    assert_eq!(net.replicas[1].readiness(), Readiness::CaughtUp, "it has met no peer");
    assert_eq!(net.value(1, &key(1)), None);
}

#[test]
fn replicas_that_restart_together_serve_once_they_have_compared_their_data() {
    let mut net = Net::new(1);
    net.join(1);
    net.join(2);
    net.deliver_all();
    net.is_lost = |_, _, _| true;
    net.write(0, &key(1), 10, b"missed by the others");
    for index in 0..3 {
        net.restart(index, joins);
    }
    for (index, replica) in net.replicas.iter_mut().enumerate() {
        replica.handle_members((0..3).filter(|&other| other != index).map(id).collect());
    }
    net.is_lost = |from, to, message| from == 1 || to == 1 || is_data(message);
    net.advance_time(SOLO_TIMEOUT / 4);
    for replica in &net.replicas {
        assert_eq!(replica.readiness(), Readiness::NoReadyPeer, "there may be more data");
    }
    net.is_lost = |_, _, message| is_data(message);
    net.advance_time(SOLO_TIMEOUT / 4);
    let readiness = net.replicas.iter().map(Replica::readiness);
    assert_eq!(
        readiness.collect::<Vec<_>>(),
        [Readiness::CaughtUp, Readiness::CatchingUp, Readiness::CatchingUp],
        "only the first has the write"
    );
    net.is_lost = |_, _, _| false;
    net.advance_time(SOLO_TIMEOUT);
    for replica in &net.replicas {
        assert_eq!(replica.readiness(), Readiness::CaughtUp);
    }
    assert_eq!(net.value(1, &key(1)).as_deref(), Some(&b"missed by the others"[..]));
}

#[test]
fn start_mode_and_earlier_state_decide_the_initial_readiness() {
    let new = None;
    let restored = Some(vec![]);
    let known = Some(vec![1]);
    for (start_mode, state, readiness, can_init) in [
        (StartMode::Standalone, &new, Readiness::CaughtUp, true),
        (StartMode::Standalone, &known, Readiness::CaughtUp, true),
        (StartMode::InitCluster, &new, Readiness::CaughtUp, true),
        (StartMode::InitCluster, &known, Readiness::NoReadyPeer, false),
        (StartMode::InitCluster, &restored, Readiness::Uninitialized, false),
        (StartMode::Join, &new, Readiness::Uninitialized, true),
        (StartMode::Join, &known, Readiness::NoReadyPeer, false),
        (StartMode::Join, &restored, Readiness::Uninitialized, false),
    ] {
        let mut store = SharedStore::default();
        let now = Now::at_ms(1_000);
        let metadata = state.iter().map(|value| ("caught-up".to_owned(), value.clone())).collect();
        store.commit(&Batch { metadata, ..Batch::default() }, CommitMode::Synced).unwrap();
        let options = ReplicaOptions { start_mode, ..options(0, 100) };
        let mut replica = Replica::open(options, store, now).unwrap();
        assert_eq!(replica.readiness(), readiness, "{start_mode:?} {state:?}");
        replica.init_cluster();
        assert_eq!(replica.readiness().is_caught_up(), can_init, "{start_mode:?} {state:?}");
    }
}

fn is_data(message: &Message) -> bool {
    matches!(message, Message::Part(_) | Message::Chunk(_))
}

pub(super) fn joins(options: &mut ReplicaOptions) {
    options.start_mode = StartMode::Join;
}

/// The options of a replica that was added later.
pub(super) fn joining_options(index: usize) -> ReplicaOptions {
    ReplicaOptions { start_mode: StartMode::Join, ..options(index, 300 + index as u128) }
}

impl Net {
    /// Adds a fresh replica.
    pub(super) fn join(&mut self, index: usize) {
        let replica = Replica::open(joining_options(index), SharedStore::default(), self.now);
        self.replicas.push(replica.unwrap());
        self.link_all(index);
    }
}

//! Old clusters: every origin that ever wrote stays in every version vector.

use super::*;
use playmark_core::{
    crdt::{Version, encode},
    store::{Batch, MemoryStore, Store},
};

/// More than fit into a frame.
const ORIGINS: u64 = 4_000;

/// A store with writes from all these origins.
fn store_with_origins() -> SharedStore {
    let batch = Batch { vector: (0..ORIGINS).map(vector_entry).collect(), ..Batch::default() };
    assert!(encode(1, &batch.vector).len() > wire::FRAME_BYTES_MAX);
    let mut store = SharedStore::default();
    store.commit(&batch, CommitMode::Synced).unwrap();
    store
}

#[test]
#[ignore = "slow"]
fn thousands_of_restarts_add_no_origin_unless_the_machine_was_down() {
    let mut net = Net::new(2);
    for restart in 1..=2_000 {
        net.restart(0, |options| options.boot_id = Some(1));
        net.write(0, &key(1), restart, b"position");
        net.deliver_all();
    }
    assert_eq!(net.replicas[1].vector().len(), 1);
    net.assert_converged();

    net.restart(0, |options| options.boot_id = Some(2));
    net.write(0, &key(1), 3_000, b"after a power cut");
    net.deliver_all();
    assert_eq!(net.replicas[1].vector().len(), 2);

    let closed = net.replicas.remove(0);
    let store = closed.store().clone();
    closed.close(net.now).unwrap();
    let reopened = ReplicaOptions { boot_id: Some(3), ..options(0, 900) };
    net.replicas.insert(0, Replica::open(reopened, store, net.now).unwrap());
    net.link_all(0);
    net.write(0, &key(1), 4_000, b"after a clean shutdown");
    net.deliver_all();
    assert_eq!(net.replicas[1].vector().len(), 2);
    net.assert_converged();
}

/// A replica tells its peers that all it found at its start is synced, and its clients the same at its end.
#[test]
fn opening_and_closing_sync_the_store() {
    let now = Net::new(0).now;
    let replica = Replica::open(options(0, 1), MemoryStore::default(), now).unwrap();
    let mut store = replica.close(now).unwrap();
    assert_eq!(store.unsynced(), 0);

    let batch = Batch { vector: (0..1).map(vector_entry).collect(), ..Batch::default() };
    store.commit(&batch, CommitMode::Buffered).unwrap();
    assert_eq!(Replica::open(options(0, 1), store, now).unwrap().store().unsynced(), 0);
}

#[test]
fn writes_are_replicated_after_thousands_of_origins() {
    let mut net = Net::new(0);
    for index in 0..2 {
        let replica = Replica::open(options(index, 100 + index as u128), store_with_origins(), net.now);
        net.replicas.push(replica.unwrap());
    }
    net.link_all(0);
    net.write(0, &key(1), 10, b"here");
    net.advance_time(2 * STATUS_INTERVAL);
    net.assert_converged();
    net.replicas[1].commit(CommitMode::Synced, net.now).unwrap();
    net.advance_time(2 * STATUS_INTERVAL);
    let [vector, synced] = [net.replicas[1].vector(), &net.replicas[0].peers()[&id(1)].synced];
    assert!(
        vector.len() as u64 > ORIGINS && synced == vector,
        "{} of {} origins are sent",
        synced.len(),
        vector.len()
    );
}

#[test]
#[ignore = "slow"]
fn origins_that_have_ended_cost_no_traffic() {
    let mut net = Net::new(0);
    // The second replica subscribes to all these origins, and stays subscribed.
    for (index, store) in [(0, store_with_origins()), (1, SharedStore::default())] {
        let replica = Replica::open(options(index, 100 + index as u128), store, net.now);
        net.replicas.push(replica.unwrap());
    }
    net.link_all(0);
    net.advance_time(2 * STATUS_INTERVAL);
    net.replicas[1].commit(CommitMode::Synced, net.now).unwrap();
    net.advance_time(5 * STATUS_INTERVAL);
    net.is_lost = |_, _, message| {
        let is_periodic = matches!(message, Message::Status(_) | Message::Ack(_));
        assert!(!is_periodic || wire::encode(message).len() < 200, "{message:?}");
        false
    };
    for second in 0..5 {
        net.write(0, &key(1), 10 + second, b"here");
        net.replicas[1].commit(CommitMode::Synced, net.now).unwrap();
        net.advance_time(STATUS_INTERVAL);
    }
    net.assert_converged();
    assert!(net.replicas[0].peers()[&id(1)].synced.len() as u64 > ORIGINS);
}

#[test]
fn entry_of_a_lost_status_is_repeated() {
    let mut net = Net::new(2);
    net.advance_time(3 * STATUS_INTERVAL);
    net.is_lost = |from, _, _| from == 0;
    let dot = net.write(0, &key(1), 10, b"here");
    net.advance_time(3 * STATUS_INTERVAL);
    net.is_lost = |_, _, _| false;
    net.advance_time(STATUS_INTERVAL);
    assert!(net.replicas[1].peers()[&id(0)].vector.covers(dot));
}

fn vector_entry(number: u64) -> (Origin, Version) {
    (origin(u128::from(number) << 64 | 1), Version::from_u64(1_000 + number))
}

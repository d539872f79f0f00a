//! Links in a partition, and with an owner that reads nothing. `simulations/network` has all other partitions.

use std::time::Duration;

use harness::with_timeout;
use playmark_transport::{Priority, TransportOptions};

use super::{
    fixtures::{Authority, Node},
    wan_emulator::WanEmulator,
};

/// Short timeouts, for tests that wait for them.
fn with_short_timeouts(mut options: TransportOptions) -> TransportOptions {
    options.keep_alive = Duration::from_millis(300);
    options.idle_timeout = Duration::from_millis(1_500);
    options
}

#[tokio::test]
async fn link_stays_up_while_its_owner_reads_nothing() {
    let demo = Authority::new("demo");
    let mut b = Node::start_with(with_short_timeouts(demo.options("b", 2)), 1);
    let mut a = Node::dial(with_short_timeouts(demo.options("a", 1)), demo.peer("b", b.address()));
    let (_, to_b) = a.wait_up().await;
    let (_, to_a) = b.wait_up().await;
    for number in 0..40_u8 {
        to_b.send(vec![number; 50_000], Priority::Control).unwrap();
    }
    // The owner of `b` receives nothing for longer than the idle timeouts.
    let result = tokio::time::timeout(Duration::from_secs(4), a.events.recv()).await;
    assert!(result.is_err(), "{result:?}");
    for number in 0..40_u8 {
        assert_eq!(b.next_frame().await, (to_a.id(), vec![number; 50_000]));
    }
}

#[tokio::test]
async fn peer_can_replace_a_link_that_only_the_other_side_considers_up() {
    let demo = Authority::new("demo");
    let mut a = Node::start(with_short_timeouts(demo.options("a", 1)));
    let emulator = WanEmulator::in_front_of(&a).await;
    let mut b = Node::dial(with_short_timeouts(demo.options("b", 2)), demo.peer("a", emulator.address));
    let (_, before) = a.wait_up().await;
    let (_, to_a) = b.wait_up().await;
    // `b` closes its link while its packets do not reach `a`.
    emulator.set_blocked(true);
    to_a.close("gone mad");
    b.wait_down().await;
    emulator.set_blocked(false);
    let (id, _) = a.wait_down().await;
    assert_eq!(id, before.id());
    let (_, to_b) = a.wait_up().await;
    let (_, to_a) = b.wait_up().await;
    to_b.send("well again", Priority::Delta).unwrap();
    assert_eq!(with_timeout(b.next_frame()).await, (to_a.id(), b"well again".to_vec()));
}

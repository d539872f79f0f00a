//! A certified peer that sends garbage at full speed.

use std::time::Duration;

use harness::{Authority, wait_for, wait_until, with_timeout};
use playmark_core::crdt::{Origin, ReplicaId};
use playmark_transport::{LinkEvent, Priority, SendError, Transport, TransportOptions};
use tokio::{sync::mpsc, task::yield_now};

/// Number of protocol violations to wait for.
const VIOLATIONS: u64 = 5;

#[tokio::test]
async fn invalid_frames_close_the_link_and_do_not_affect_clients() {
    let authority = Authority::create().await;
    let serve = authority.prepare_node("eu", &[]).await;
    let node = serve.start().await;
    // Creates the certificate. This node itself never runs.
    drop(authority.prepare_node("us", &[]).await);
    let (events, mut link_events) = mpsc::channel(64);
    let mut options = transport_options(&authority, "us", 7);
    options.join = vec![serve.replication_address().to_string()];
    options.backoff_max = options.backoff_min;
    let transport = Transport::start(options, events).unwrap();
    let sending = tokio::spawn(async move {
        let mut number = 0_u8;
        while let Some(event) = link_events.recv().await {
            let LinkEvent::Up { link, .. } = event else { continue };
            // Complete frames with invalid versions, types and lengths.
            loop {
                number = number.wrapping_add(1);
                let frame = vec![number; 1 + usize::from(number) * 200];
                match link.send(frame, Priority::ALL[usize::from(number) % 3]) {
                    Ok(()) => {}
                    Err(SendError::Full) => yield_now().await,
                    Err(SendError::Closed | SendError::TooLarge { .. }) => break,
                }
            }
        }
    });

    let mut heartbeats = 0_u64;
    wait_until(async || {
        node.store_position(&format!("film {heartbeats}"), 61_000 + heartbeats).await;
        heartbeats += 1;
        node.status_view().await.protocol_violations_total >= VIOLATIONS
    })
    .await;
    node.assert_has_films(heartbeats).await;
    wait_for(async || transport.status().iter().find_map(|peer| peer.last_error.clone())).await;
    with_timeout(transport.close("enough")).await;
    sending.abort();
}

/// The options of a transport that stands in for the node of a region.
pub(super) fn transport_options(authority: &Authority, region: &str, id: u128) -> TransportOptions {
    let name = Authority::name(region);
    let identity = authority.identity(region);
    let replica = ReplicaId::from_random(id);
    let origin = Origin::from_random(id);
    let listen = ([127, 0, 0, 1], 0).into();
    TransportOptions {
        keep_alive: Duration::from_secs(1),
        ..TransportOptions::new(listen, name, replica, origin, identity)
    }
}

//! Virtual machines that are restored together with their memory.

use super::*;
use playmark_core::{
    crdt::Monotonic,
    replica::{ANTI_ENTROPY_INTERVAL_MAX, ForkDetected, HandleError},
};

/// How a restored replica learns of the fork.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sign {
    ClaimOfPeer,
    ClockCorrected,
}

/// Restores replica 0 to a snapshot.
///
/// Before that it had written `late` after the snapshot, and a peer received it. The restored
/// replica writes `early` after the snapshot by its clock, which still shows that time.
fn restore(sign: Sign, late: Duration, early: Duration) -> (Net, ForkDetected) {
    let mut net = Net::new(3);
    net.write(0, &key(1), 10, b"before");
    net.deliver_all();
    net.advance_time(STATUS_INTERVAL);
    let (snapshot, taken) = (net.replicas[0].store().snapshot(), net.now);
    net.advance_time(late);
    net.write(0, &key(2), 20, b"forgotten here");
    net.deliver_all();
    net.advance_time(Duration::from_secs(5));

    let present = std::mem::replace(&mut net.now, taken);
    net.open(0, options(0, 100), snapshot);
    net.now = later(taken, early);
    net.write(0, &key(3), 30, b"known here alone");
    net.now = present;
    let fork = match sign {
        Sign::ClaimOfPeer => {
            let status = Message::Status(net.status(1));
            let handled = net.replicas[0].handle_message(id(1), status, net.now);
            let Err(HandleError::Forked(fork)) = handled else { panic!("{handled:?}") };
            fork
        }
        Sign::ClockCorrected => {
            let corrected = Now { mono: later(taken, early).mono, ..present };
            assert_eq!(net.replicas[0].check_clock(later(taken, early)), None);
            net.replicas[0].check_clock(corrected).expect("the clock jumped ahead")
        }
    };
    (net, fork)
}

fn later(now: Now, by: Duration) -> Now {
    let by_ms = u64::try_from(by.as_millis()).expect("it is short");
    Now { wall: now.wall.plus_ms(by_ms), mono: now.mono.plus(by) }
}

#[test]
fn a_restored_replica_detects_the_fork_and_loses_no_write_of_either_run() {
    let [soon, later] = [1, 100].map(Duration::from_millis);
    for (sign, late, early) in [
        (Sign::ClaimOfPeer, later, soon),
        (Sign::ClockCorrected, later, soon),
        (Sign::ClockCorrected, soon, later),
    ] {
        let (mut net, fork) = restore(sign, late, early);
        assert_eq!(matches!(fork, ForkDetected::ByPeer { .. }), sign == Sign::ClaimOfPeer, "{fork:?}");
        net.start_origin(0, 300);
        net.advance_time(STALL_TIMEOUT + 3 * STATUS_INTERVAL);
        let needs_repair = early > late;
        if needs_repair {
            net.advance_time(2 * ANTI_ENTROPY_INTERVAL_MAX);
        }
        for (session, value) in [(1, "before"), (2, "forgotten here"), (3, "known here alone")] {
            for replica in 0..3 {
                let stored = net.value(replica, &key(session));
                assert_eq!(stored.as_deref(), Some(value.as_bytes()), "{sign:?}, {replica}");
            }
        }
        let is_repaired = net.replicas.iter().any(|replica| replica.anti_entropy_stats().mismatches > 0);
        assert!(needs_repair || !is_repaired, "version vectors tell the writes apart");
    }
}

#[test]
fn versions_start_above_the_reissued_writes_if_the_clock_is_set_back() {
    let (mut net, _) = restore(Sign::ClockCorrected, Duration::from_millis(1), Duration::from_millis(100));
    let (present, ahead) = (net.now, later(net.now, Duration::from_hours(1)));
    net.now = ahead;
    net.start_origin(0, 300);
    let reissued = net.replicas[0].vector().get(origin(300));
    assert!(reissued.wall() >= ahead.wall, "{reissued} is in the vector");
    let store = net.replicas[0].store().snapshot();
    let second = Replica::open(options(0, 300), store, present).expect("memory can be read");
    assert!(second.clock() >= reissued, "{} is below {reissued}", second.clock());
}

#[test]
fn a_clock_that_is_set_back_or_advances_with_the_monotonic_clock_is_no_fork() {
    let mut net = Net::new(1);
    let checks =
        [after(&net, 60_000, 60_000), after(&net, -3_600_000, 60_001), after(&net, -3_598_000, 60_001)];
    for now in checks {
        assert_eq!(net.replicas[0].check_clock(now), None, "{now:?}");
    }
}

#[test]
fn an_interrupted_recovery_continues_after_a_restart() {
    let (mut net, _) = restore(Sign::ClaimOfPeer, Duration::from_millis(2), Duration::from_millis(1));
    net.replicas[0].start_origin(origin(300), net.now);
    net.replicas[0].commit(CommitMode::Buffered, net.now).expect("memory can be written");
    net.restart(0, |_| ());
    net.advance_time(STALL_TIMEOUT + 3 * STATUS_INTERVAL);
    for replica in 0..3 {
        assert_eq!(net.value(replica, &key(3)).as_deref(), Some(&b"known here alone"[..]), "{replica}");
    }
}

fn after(net: &Net, wall_ms: i64, mono_ms: u64) -> Now {
    Now {
        wall: WallTime::from_ms(net.now.wall.as_ms().saturating_add_signed(wall_ms)),
        mono: Monotonic::since_start(
            net.now.mono.since(Monotonic::default()) + Duration::from_millis(mono_ms),
        ),
    }
}

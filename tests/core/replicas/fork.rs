//! Virtual machines that are restored together with their memory.

use super::*;
use playmark_core::{
    crdt::Monotonic,
    replica::{ANTI_ENTROPY_INTERVAL_MAX, ForkDetected, HandleError, MEMBERS_TIMEOUT, Readiness},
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
    let snapshot = net.replicas[0].store().snapshot();
    let taken = net.now;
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
            net.replicas[0].check_clock(corrected).unwrap()
        }
    };
    (net, fork)
}

fn later(now: Now, by: Duration) -> Now {
    let by_ms = u64::try_from(by.as_millis()).unwrap();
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

/// Feeds trust the receiver's vector, which covers a write that only the fork's other run has made.
#[test]
fn peer_repairs_a_tombstone_that_a_fork_has_hidden_from_feeds() {
    let mut net = Net::new(2);
    net.write(0, &key(1), 10, b"erased");
    net.advance_time(STATUS_INTERVAL);
    let snapshot = net.replicas[0].store().snapshot();
    net.is_lost = |from, _, _| from == 1;
    let hidden = net.write(1, &key(2), 20, b"erased too");
    net.write(0, &title().key(TOMBSTONE), 30, b"");
    net.advance_time(STATUS_INTERVAL);

    net.is_lost = |_, _, message| matches!(message, Message::Comparison(_));
    net.open(0, options(0, 100), snapshot);
    net.write(0, &TitleId::parse("bob", "faust").unwrap().key(slot(1)), 40, b"after the restore");
    net.advance_time(STALL_TIMEOUT + 3 * STATUS_INTERVAL);
    assert!(net.replicas[0].vector().covers(hidden));
    assert!(net.value(0, &key(1)).is_some() && net.value(0, &key(2)).is_none(), "this is the exception");

    net.is_lost = |_, _, _| false;
    net.advance_time(2 * ANTI_ENTROPY_INTERVAL_MAX);
    net.assert_converged();
    assert!(matches!(net.title_registers(0)[..], [(TOMBSTONE, _)]));
}

#[test]
fn versions_start_above_the_reissued_writes_if_the_clock_is_set_back() {
    let (mut net, _) = restore(Sign::ClockCorrected, Duration::from_millis(1), Duration::from_millis(100));
    let present = net.now;
    let ahead = later(net.now, Duration::from_hours(1));
    net.now = ahead;
    net.start_origin(0, 300);
    let reissued = net.replicas[0].vector().get(origin(300));
    assert!(reissued.wall() >= ahead.wall, "{reissued} is in the vector");
    let store = net.replicas[0].store().snapshot();
    let second = Replica::open(options(0, 300), store, present).unwrap();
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
    net.replicas[0].commit(CommitMode::Buffered, net.now).unwrap();
    net.restart(0, |_| ());
    net.advance_time(STALL_TIMEOUT + 3 * STATUS_INTERVAL);
    for replica in 0..3 {
        assert_eq!(net.value(replica, &key(3)).as_deref(), Some(&b"known here alone"[..]), "{replica}");
    }
}

#[test]
fn copy_that_ran_beside_another_reissues_what_it_wrote_before_its_restart() {
    let mut net = Net::new(3);
    net.restart(0, |options| options.boot_id = Some(1));
    net.write(0, &key(1), 10, b"before the copy");
    net.advance_time(STATUS_INTERVAL);
    let second = net.replicas[0].store().snapshot();
    net.is_lost = |_, _, _| true;
    net.write(0, &key(2), 20, b"at the first copy alone");
    net.advance_time(Duration::from_millis(10));
    let first = net.replicas[0].store().snapshot();
    let continued = |seed| ReplicaOptions { boot_id: Some(1), ..options(0, seed) };
    // Only feeds may bring the write, because anti-entropy can take long in a large store.
    net.is_lost = |_, _, message| matches!(message, Message::Comparison(_));
    net.open(0, continued(250), second);
    net.write(0, &key(3), 30, b"at the second copy");
    net.advance_time(STALL_TIMEOUT + 2 * STATUS_INTERVAL);

    net.open(0, continued(260), first);
    let status = Message::Status(net.status(1));
    let handled = net.replicas[0].handle_message(id(1), status, net.now);
    assert!(matches!(handled, Err(HandleError::Forked(_))), "{handled:?}");
    net.start_origin(0, 300);
    net.advance_time(STALL_TIMEOUT + 3 * STATUS_INTERVAL);
    assert_eq!(net.value(1, &key(2)).as_deref(), Some(&b"at the first copy alone"[..]));
    net.assert_converged();
}

fn after(net: &Net, wall_ms: i64, mono_ms: u64) -> Now {
    Now {
        wall: WallTime::from_ms(net.now.wall.as_ms().saturating_add_signed(wall_ms)),
        mono: Monotonic::since_start(
            net.now.mono.since(Monotonic::default()) + Duration::from_millis(mono_ms),
        ),
    }
}

#[test]
fn origin_is_in_doubt_until_every_member_has_reported() {
    let mut net = restarted_on_a_snapshot(0);
    net.advance_time(MEMBERS_TIMEOUT / 2);
    assert_eq!(net.replicas[0].check_origin(), Some(ForkDetected::Unverified { silent: 1 }));
    assert_eq!(net.replicas[0].readiness(), Readiness::CatchingUp, "a write would cost an origin");
    net.is_lost = |_, _, _| false;
    net.advance_time(STATUS_INTERVAL);
    assert_eq!(net.replicas[0].check_origin(), None);
    assert_eq!(net.replicas[0].readiness(), Readiness::CaughtUp);
}

#[test]
fn replica_on_an_old_snapshot_gets_its_later_writes_from_the_member_that_was_silent() {
    let mut net = restarted_on_a_snapshot(1);
    net.advance_time(MEMBERS_TIMEOUT);
    assert_eq!(net.replicas[0].readiness(), Readiness::CaughtUp, "serving never needs all members");
    assert!(net.replicas[0].check_origin().is_some());
    net.start_origin(0, 300);
    net.write(0, &key(2), 30, b"after the rollback");
    // Only feeds may bring the write, because anti-entropy can take long in a large store.
    net.is_lost = |_, _, message| matches!(message, Message::Comparison(_));
    net.advance_time(STALL_TIMEOUT + 2 * STATUS_INTERVAL);
    assert_eq!(net.value(0, &key(1)).as_deref(), Some(&b"after the snapshot"[..]));
    net.assert_converged();
}

/// The first of three replicas has restarted on a snapshot, and reaches only the second. Only the third has
/// the writes after the snapshot.
fn restarted_on_a_snapshot(later_writes: u64) -> Net {
    let mut net = Net::new(3);
    net.restart(0, |options| options.boot_id = Some(1));
    net.write(0, &key(1), 10, b"before the snapshot");
    net.deliver_all();
    let snapshot = net.replicas[0].store().snapshot();
    net.is_lost = |from, to, _| from == 1 || to == 1;
    for number in 0..later_writes {
        net.write(0, &key(1), 20 + number, b"after the snapshot");
    }
    net.deliver_all();
    net.is_lost = |from, to, _| from == 2 || to == 2;
    let options = ReplicaOptions { boot_id: Some(1), start_mode: StartMode::Join, ..options(0, 250) };
    net.open(0, options, snapshot);
    net.replicas[0].handle_members([id(1), id(2)].into());
    net
}

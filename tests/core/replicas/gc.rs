//! Deleted positions never come back, and expired ones leave nothing behind.

use playmark_core::replica::STAGED_REGISTERS_MAX;

use super::*;

const DAY: Duration = Duration::from_hours(24);

/// The tombstone of the title's profile.
fn tombstone() -> Key {
    title().profile.profile_entry().key(TOMBSTONE)
}

fn other_title() -> TitleId {
    TitleId::parse("ada", "nosferatu").expect("both are ids")
}

impl Net {
    /// Advances time by days, six hours at a time.
    fn advance_days(&mut self, days: u64) {
        for _ in 0..days * 4 {
            self.now = later(self.now, Duration::from_hours(6));
            for index in 0..self.replicas.len() {
                self.replicas[index].handle_timeout(self.now);
                self.commit(index);
            }
            self.deliver_all();
        }
    }

    /// Sends a replica the status of a peer with this horizon.
    fn raise_horizon(&mut self, index: usize, ms: u64) {
        let horizon = WallTime::from_ms(ms);
        let peer = id(99);
        let status = Status { horizon, ..self.status(index) };
        let replica = &mut self.replicas[index];
        replica.handle_peer_up(peer, origin(99), region(), self.now);
        replica.handle_message(peer, Message::Status(status), self.now).expect("a correct peer");
        replica.handle_peer_down(peer, self.now);
    }

    /// Writes with the current time as stamp.
    fn write_now(&mut self, index: usize, key: &Key) {
        self.write(index, key, self.now.wall.as_ms(), b"here");
    }
}

fn later(now: Now, by: Duration) -> Now {
    let ms = u64::try_from(by.as_millis()).expect("it is short");
    Now { wall: now.wall.plus_ms(ms), mono: now.mono.plus(by) }
}

#[test]
fn a_write_is_stored_superseded_or_rejected() {
    let mut net = Net::new(1);
    assert_eq!(write(&mut net, &key(1), 20, b"a"), WriteResult::Stored);
    assert_eq!(write(&mut net, &key(1), 20, b"a"), superseded(20), "it is stored already");
    assert_eq!(write(&mut net, &key(1), 19, b"b"), superseded(20));
    assert_eq!(write(&mut net, &key(2), 30, b"c"), WriteResult::Stored);
    assert_eq!(write(&mut net, &key(3), 40, b"d"), WriteResult::Stored);
    assert_eq!(write(&mut net, &key(4), 10, b"e"), superseded(20), "the title keeps three greater ones");
    let title_tombstone = title().key(TOMBSTONE);
    assert_eq!(write(&mut net, &title_tombstone, 50, b""), WriteResult::Stored);
    assert_eq!(write(&mut net, &key(1), 45, b"f"), superseded(50));
    assert_eq!(write(&mut net, &tombstone(), 60, b""), WriteResult::Stored);
    assert_eq!(write(&mut net, &other_title().key(slot(1)), 60, b"g"), superseded(60));

    net.raise_horizon(0, 100);
    let rejected = net.replicas[0].write(&key(1), stamp(99), b"h"[..].into(), net.now);
    assert_eq!(
        rejected.expect("the incarnation is running"),
        WriteResult::Rejected { horizon: WallTime::from_ms(100) }
    );
    let stored = net.replicas[0].write(&key(1), stamp(100), b"h"[..].into(), net.now);
    assert_eq!(stored.expect("the incarnation is running"), WriteResult::Stored);
}

#[test]
fn scrub_removes_expired_registers_as_soon_as_the_horizon_rises() {
    let mut net = Net::new(1);
    net.write(0, &key(1), 10, b"expires");
    // The first scrub ends here. Time stands still, so no periodic scrub follows.
    net.deliver_all();
    net.raise_horizon(0, 100);
    net.commit(0);
    net.deliver_all();
    net.commit(0);
    assert_eq!(net.value(0, &key(1)), None);
}

#[test]
fn positions_and_tombstones_expire_together_and_leave_nothing_behind() {
    let mut net = Net::new(2);
    net.restart(0, |options| {
        options.gc.retention = Some(30 * DAY);
        options.gc.released = WallTime::default();
    });
    net.write_now(0, &key(1));
    net.deliver_all();
    net.write_now(1, &tombstone());
    net.advance_days(20);
    net.write_now(0, &key(2));
    net.deliver_all();
    net.advance_days(9);
    for replica in &net.replicas {
        assert!(replica.store().register(&tombstone()).expect("memory can be read").is_some());
    }
    net.advance_days(3);
    net.advance_time(Duration::from_mins(2));
    net.assert_converged();
    for index in 0..2 {
        assert_eq!(net.replicas[index].store().register(&tombstone()).expect("memory can be read"), None);
        assert!(
            net.value(index, &key(2)).is_some(),
            "the shortest retention applies to all, and no shorter one"
        );
    }
    net.advance_days(21);
    net.advance_time(Duration::from_mins(2));
    for index in 0..2 {
        assert_eq!(net.replicas[index].store().memory().registers().count(), 0);
        net.purge(index);
        assert_eq!(net.index_keys(index), []);
    }
    let old = net.now.wall.minus_ms(32 * 86_400_000);
    let written = net.replicas[1].write(&key(1), Stamp { time: old, ..stamp(0) }, b"old"[..].into(), net.now);
    assert!(matches!(written, Ok(WriteResult::Rejected { .. })), "{written:?}");
}

#[test]
fn purge_removes_expired_titles_that_were_written_late_also_with_little_memory() {
    let mut net = Net::new(1);
    net.restart(0, |options| options.gc.memory_bytes = 64);
    let mut kept = Vec::new();
    // As an import does: the versions are far above the horizon.
    for viewer in 0..100 {
        let [old, new] = ["old", "new"].map(|content| TitleId::parse(&format!("viewer {viewer}"), content));
        net.write(0, &old.expect("both are ids").key(slot(1)), 10, b"expires");
        let key = new.expect("both are ids").key(slot(1));
        net.write(0, &key, 30, b"stays");
        kept.push(key.title.entry(EntryKind::Title));
    }
    net.raise_horizon(0, 20);
    net.advance_time(Duration::from_secs(2));
    net.purge(0);
    assert_eq!(net.index_keys(0), kept);
}

#[test]
fn purge_keeps_one_index_entry_of_each_origin_for_a_tombstone() {
    let mut net = Net::new(2);
    for content in 0..5 {
        let title = TitleId::parse("ada", &format!("film {content}")).expect("both are ids");
        net.write_now(0, &title.key(slot(1)));
    }
    net.deliver_all();
    net.write_now(1, &tombstone());
    net.deliver_all();
    for index in 0..2 {
        net.purge(index);
        assert_eq!(
            net.index_keys(index),
            [tombstone().into(), tombstone().into()],
            "one of the titles' writer, one of its own"
        );
    }
    // A replica that joins now receives the tombstone for both origins.
    net.join(2);
    net.advance_time(STALL_TIMEOUT + 2 * STATUS_INTERVAL);
    net.assert_converged();
}

#[test]
#[ignore = "slow"]
fn tombstone_of_a_large_profile_deletes_in_bounded_batches_also_after_a_restart() {
    let mut net = Net::new(1);
    for content in 0..STAGED_REGISTERS_MAX {
        let title = TitleId::parse("ada", &format!("film {content}")).expect("both are ids");
        for session in 0..3 {
            net.stage(0, &title.key(slot(session)), 10, b"here");
        }
        net.commit(0);
    }
    net.write(0, &key(1), 30, b"later");
    let count = |net: &Net| net.replicas[0].store().memory().registers().count();
    let before = count(&net);
    net.write(0, &tombstone(), 20, b"");
    assert!(before - count(&net) <= STAGED_REGISTERS_MAX + 3, "{} in one batch", before - count(&net));
    net.restart(0, |_| ());
    while net.replicas[0].is_pruning() {
        assert!(net.replicas[0].poll_timeout() <= net.now.mono, "the next turn is due");
        net.commit(0);
    }
    assert_eq!(count(&net), 2, "the tombstone, and the later write");
    net.restart(0, |_| ());
    assert!(!net.replicas[0].is_pruning());
}

/// The quota writes such tombstones, as often as a viewer adds a few hundred titles.
#[test]
fn tombstone_that_deletes_little_reads_a_large_profile_in_several_commits() {
    let mut net = Net::new(1);
    let film = |content: &str| TitleId::parse("ada", content).expect("both are ids").key(slot(0));
    for number in 0..5_000 {
        net.stage(0, &film(&format!("film {number}")), 30, b"kept");
    }
    net.write(0, &film("oldest film"), 10, b"deleted");
    net.write(0, &tombstone(), 20, b"");
    for _ in 0..4 {
        assert!(net.replicas[0].is_pruning());
        net.commit(0);
    }
    assert!(!net.replicas[0].is_pruning());
    assert_eq!(net.replicas[0].store().memory().registers().count(), 5_001, "with the tombstone");
}

#[test]
fn gc_state_keeps_its_metadata_key_and_format() {
    let mut net = Net::new(1);
    net.raise_horizon(0, 6);
    net.commit(0);
    let value = net.replicas[0].store().metadata("gc").expect("memory can be read").expect("it was stored");
    assert_eq!(golden::encode_hex(&value), "0182a13106a13200");
    net.restart(0, |_| ());
    assert_eq!(net.replicas[0].gc().horizon, WallTime::from_ms(6));
}

fn write(net: &mut Net, key: &Key, time: u64, value: &[u8]) -> WriteResult {
    let replica = &mut net.replicas[0];
    replica.write(key, stamp(time), value.into(), net.now).expect("the incarnation is running")
}

fn superseded(time: u64) -> WriteResult {
    WriteResult::Superseded { by: stamp(time) }
}

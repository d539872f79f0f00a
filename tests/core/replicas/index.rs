//! The change index grows with titles and origins, and not with writes.

use playmark_core::{
    crdt::{Dot, Version},
    playback::retain,
    store::{Batch, CommitMode, Store},
};

use super::*;

/// The written heartbeats of an episode: one every 10 s for 45 minutes.
const HEARTBEATS: usize = 270;

impl Net {
    /// Writes the keys in turn, each time at the next of the first `writers` replicas.
    fn play(&mut self, keys: &[Key], writers: usize, heartbeats: usize) {
        for number in 0..heartbeats {
            self.write(number % writers, &keys[number % keys.len()], self.now.wall.as_ms(), b"here");
            self.advance_time(Duration::from_millis(250));
        }
        self.advance_time(Duration::from_millis(500));
    }

    fn index_lengths(&self) -> Vec<usize> {
        (0..self.replicas.len()).map(|index| self.index_keys(index).len()).collect()
    }
}

#[test]
fn session_that_alternates_between_replicas_leaves_one_entry_of_each() {
    for writers in [2, 3] {
        let mut net = Net::new(4);
        net.play(&[key(1)], writers, HEARTBEATS);
        net.assert_converged();
        assert_eq!(net.index_lengths(), [writers; 4]);
    }
}

#[test]
fn partition_in_the_middle_of_a_session_leaves_no_further_entries() {
    let partitions: [fn(usize, usize, &Message) -> bool; 2] =
        [|from, to, _| from == 2 || to == 2, |from, to, _| from == 0 || to == 0];
    for is_lost in partitions {
        let mut net = Net::new(3);
        net.play(&[key(1)], 2, HEARTBEATS / 3);
        net.is_lost = is_lost;
        net.play(&[key(1)], 2, HEARTBEATS / 3);
        net.is_lost = |_, _, _| false;
        net.play(&[key(1)], 2, HEARTBEATS / 3);
        net.assert_converged();
        assert_eq!(net.index_lengths(), [2; 3]);
    }
}

#[test]
fn sessions_that_prune_each_other_leave_one_entry() {
    let mut net = Net::new(2);
    // The title keeps three.
    net.play(&[key(1), key(2), key(3), key(4)], 1, HEARTBEATS);
    assert_eq!(net.index_lengths(), [1; 2]);
}

#[test]
#[ignore = "slow"]
fn long_span_removes_all_entries_that_it_replaces() {
    let mut net = Net::new(2);
    for time in [10, 20] {
        for viewer in 0..10_000 {
            let title = TitleId::parse(&format!("viewer {viewer}"), "film").unwrap();
            net.stage(0, &title.key(slot(1)), time, b"here");
        }
        net.commit(0);
        net.advance_time(STATUS_INTERVAL);
    }
    assert_eq!(net.index_lengths(), [10_000; 2]);
}

#[test]
fn purge_removes_the_entry_that_a_restart_has_left() {
    let mut net = Net::new(3);
    net.play(&[key(1)], 2, 10);
    net.restart(2, |_| ());
    net.play(&[key(1)], 2, HEARTBEATS);
    assert_eq!(net.index_lengths(), [2, 2, 3]);
    net.purge(2);
    assert_eq!(net.index_lengths(), [2; 3]);
}

#[test]
fn one_purge_merges_the_entry_of_a_pruned_register_with_that_of_its_whole_title() {
    let mut net = Net::new(1);
    net.play(&[key(1)], 1, 1);
    let mut repairs = Batch::default();
    for (version, kind) in [(1, EntryKind::WholeTitle), (2, EntryKind::Register(slot(2)))] {
        let dot = Dot { origin: net.replicas[0].origin(), version: Version::from_u64(version) };
        repairs.changes.push((dot, Some(title().entry(kind).into())));
    }
    net.replicas[0].store().clone().commit(&repairs, CommitMode::Synced).unwrap();
    net.purge(0);
    assert_eq!(
        net.index_keys(0),
        [EntryKind::WholeTitle, EntryKind::FilteredTitle].map(|kind| title().entry(kind))
    );
}

#[test]
fn one_entry_stands_for_all_sessions_and_a_lagging_replica_converges() {
    let mut net = Net::new(2);
    for index in 0..2 {
        net.restart(index, |options| options.retain_rule.select_removed = retain);
    }
    net.is_lost = |_, _, _| true;
    let sessions: Vec<_> = (1..=200).map(key).collect();
    net.play(&sessions, 1, sessions.len());
    assert_eq!(net.index_keys(0), [title().entry(EntryKind::FilteredTitle)]);

    net.is_lost = |_, _, _| false;
    net.advance_time(STALL_TIMEOUT + 2 * STATUS_INTERVAL);
    net.assert_converged();
    assert_eq!(net.index_keys(1), net.index_keys(0));
}

#[test]
fn entry_that_stands_for_a_tombstone_outlives_a_new_write_of_its_old_key() {
    let mut net = Net::new(2);
    net.play(&[key(1)], 2, 2);
    let tombstone = title().profile.profile_entry().key(TOMBSTONE);
    net.write(1, &tombstone, net.now.wall.as_ms(), b"");
    net.advance_time(STATUS_INTERVAL);
    net.purge(0);
    // The replica still remembers its first entry as displaced.
    net.play(&[key(1)], 1, 1);
    assert_eq!(
        net.index_keys(0),
        [tombstone.clone().into(), title().entry(EntryKind::FilteredTitle), tombstone.into()]
    );
}

#[test]
fn restart_recovers_the_entries_of_a_title_from_its_dots() {
    let mut net = Net::new(3);
    net.play(&[key(1), key(2)], 2, 2);
    net.restart(2, |_| ());
    // Each replica overwrites the other's register.
    net.play(&[key(2), key(1)], 2, 2);
    assert_eq!(net.index_lengths(), [2; 3]);
}

#[test]
fn filtered_entry_is_sent_only_with_the_registers_that_the_receiver_lacks() {
    let mut net = Net::new(3);
    net.play(&[key(1), key(2)], 2, 2);
    net.advance_time(2 * STATUS_INTERVAL);
    net.is_lost = |_, _, message| {
        if let Message::Part(part) = message {
            let registers = part.delta.items.iter().flat_map(|item| &item.registers);
            assert_eq!(registers.map(|(slot, _)| *slot).collect::<Vec<_>>(), [slot(3)]);
        }
        false
    };
    net.play(&[key(3)], 1, 3);
    net.assert_converged();
}

#[test]
fn few_small_writes_to_large_titles_fill_a_batch() {
    let mut net = Net::new(1);
    net.restart(0, |options| options.retain_rule.select_removed = retain);
    let titles: Vec<_> = (0..500).map(|number| TitleId::parse("ada", &number.to_string()).unwrap()).collect();
    for title in &titles {
        (1..=8).for_each(|session| net.stage(0, &title.key(slot(session)), 10, &[7; 1_024]));
    }
    net.commit(0);
    for title in &titles {
        net.stage(0, &title.key(slot(1)), 20, b"here");
    }
    assert!(net.replicas[0].is_stage_full());
}

//! A purge finds every erased title in the change index, and looks up little else.

use std::collections::BTreeSet;

use super::*;

const DAY_MS: u64 = 86_400_000;
const VIEWERS: u64 = 20;

/// Each viewer has watched one film a day, on the days from 1 to this one.
const DAYS: u64 = 12;

#[test]
fn purge_looks_up_only_what_was_erased() {
    let mut net = Net::new(1);
    import_histories(&mut net);
    assert_eq!(net.purge(0), PurgeStats { entries: VIEWERS * DAYS, lookups: 0 });

    erase_up_to_day(&mut net, 0, 2);
    assert_eq!(net.purge(0).lookups, VIEWERS * 2);
    assert_eq!(named_titles(&net, 0), films_after_day(2));
    assert_eq!(net.purge(0), PurgeStats { entries: VIEWERS * (DAYS - 2 + 1), lookups: 0 });

    erase_up_to_day(&mut net, 0, 5);
    assert_eq!(net.purge(0).lookups, VIEWERS * 3);
    assert_eq!(named_titles(&net, 0), films_after_day(5));
}

#[test]
fn purge_reads_titles_and_index_once_and_misses_nothing_with_any_memory() {
    for bytes in [0, 10_000, INDEX_MEMORY_BYTES] {
        let mut net = Net::new(1);
        net.restart(0, |options| options.index_memory_bytes = bytes);
        import_histories(&mut net);
        erase_up_to_day(&mut net, 0, 2);
        for viewer in 0..VIEWERS {
            net.write(0, &film(viewer, DAYS).key(TOMBSTONE), 20 * DAY_MS, b"");
        }

        let store = net.replicas[0].store().clone();
        let stored = store.memory().registers().count() + store.memory().entries().count();
        store.reads.set(0);
        let mut search = net.replicas[0].begin_index_purge();
        while !search.is_done() {
            search.step(&store, 7).unwrap();
        }
        assert_eq!(store.reads.get(), stored, "{bytes} bytes");

        net.purge(0);
        let mut kept = films_after_day(2);
        kept.retain(|title| title.content != film(0, DAYS).content);
        assert_eq!(named_titles(&net, 0), kept, "{bytes} bytes");
    }
}

#[test]
fn days_reach_peers_by_feed_and_by_bootstrap_and_survive_a_restart() {
    let mut net = Net::new(2);
    import_histories(&mut net);
    erase_up_to_day(&mut net, 0, 2);
    net.deliver_all();
    // This replica never has the erased titles, only their entries.
    net.join(2);
    net.advance_time(STALL_TIMEOUT + 2 * STATUS_INTERVAL);
    net.assert_converged();
    for index in [1, 2] {
        net.restart(index, |_| ());
        assert_eq!(net.purge(index).lookups, VIEWERS * 2);
        assert_eq!(named_titles(&net, index), films_after_day(2));
    }
}

#[test]
fn title_that_was_played_again_is_looked_up_once_and_goes_with_a_later_erasure() {
    let mut net = Net::new(2);
    net.write(0, &film(0, 1).key(slot(1)), DAY_MS, b"first");
    net.write(1, &film(0, 1).key(slot(2)), 9 * DAY_MS, b"again");
    erase_up_to_day(&mut net, 0, 2);
    net.deliver_all();
    assert_eq!([net.purge(0).lookups, net.purge(0).lookups], [1, 0]);
    assert_eq!(named_titles(&net, 0), [film(0, 1)].into());
    erase_up_to_day(&mut net, 0, 9);
    net.purge(0);
    assert_eq!(named_titles(&net, 0), [].into());
}

#[test]
fn erased_title_that_arrives_between_two_purges_is_found() {
    let mut net = Net::new(2);
    erase_up_to_day(&mut net, 0, 2);
    net.purge(0);
    net.write(1, &film(0, 1).key(slot(1)), DAY_MS, b"from a replica without the tombstone");
    net.deliver_all();
    assert_eq!(named_titles(&net, 0), [film(0, 1)].into());
    net.purge(0);
    assert_eq!(named_titles(&net, 0), [].into());
}

fn film(viewer: u64, day: u64) -> TitleId {
    TitleId::parse(&format!("viewer {viewer}"), &format!("film {day}")).unwrap()
}

/// Writes at replica 0 as an import does, so that the versions do not tell the days.
fn import_histories(net: &mut Net) {
    net.now.wall = net.now.wall.plus_ms(400 * DAY_MS);
    for viewer in 0..VIEWERS {
        for day in 1..=DAYS {
            net.stage(0, &film(viewer, day).key(slot(1)), day * DAY_MS, b"here");
        }
    }
    net.commit(0);
}

/// Erases the history of all viewers up to the first millisecond of a day, which covers that day's film.
fn erase_up_to_day(net: &mut Net, index: usize, day: u64) {
    for viewer in 0..VIEWERS {
        net.write(index, &film(viewer, day).profile.profile_entry().key(TOMBSTONE), day * DAY_MS + 1, b"");
    }
}

fn films_after_day(day: u64) -> BTreeSet<TitleId> {
    (0..VIEWERS).flat_map(|viewer| (day + 1..=DAYS).map(move |day| film(viewer, day))).collect()
}

/// The titles that the index names, except by their own tombstones.
fn named_titles(net: &Net, index: usize) -> BTreeSet<TitleId> {
    let keys = net.index_keys(index).into_iter();
    keys.filter(|key| key.kind != EntryKind::Register(TOMBSTONE)).map(|key| key.title).collect()
}

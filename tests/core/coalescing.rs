//! Writing only the greatest write of each key has the same result as writing all of them.

use playmark_core::{
    crdt::{Key, Now, RegisterValue, Slot, Stamp, Version, WallTime, WriteResult},
    playback::{
        SessionId, Write, coalesce,
        slot::{self, TOMBSTONE},
    },
    replica::Replica,
    store::{CommitMode, MemoryStore, Read},
};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::{
    fixtures::{id, replica_options, stamp_ms},
    generators::{slot_of_many_sessions, title},
};

const NOW: Now = Now::at_ms(1_000);

fn replica() -> Replica<MemoryStore> {
    Replica::open(replica_options(1), MemoryStore::default(), NOW).unwrap()
}

/// A write from a small domain, so that keys and values often repeat.
fn any_write(slot: impl Strategy<Value = Slot>) -> impl Strategy<Value = Write> {
    (slot, 0..20_u64, 0..2_u32, vec(0..2_u8, 0..2)).prop_map(|(slot, ms, counter, value)| {
        // Tombstones have low stamps, because they would delete everything otherwise.
        let ms = if slot == TOMBSTONE { ms / 4 } else { ms };
        let stamp = Stamp { time: WallTime::from_ms(ms), counter, writer: slot.id };
        Write { key: title().key(slot), stamp, value: RegisterValue::from(value) }
    })
}

/// A slot of a title without pruning and tombstones.
fn few_slots() -> impl Strategy<Value = Slot> {
    let id = (0..2_u8).prop_map(|n| SessionId::from_bytes([n; 16]));
    (id, select(vec![slot::clip as fn(_) -> _, slot::session, slot::completed])).prop_map(|(id, of)| of(id))
}

fn apply(replica: &mut Replica<MemoryStore>, write: &Write) -> WriteResult {
    replica.write(&write.key, write.stamp, write.value.clone(), NOW).unwrap()
}

/// Runs a turn with every write, and a turn with the greatest write of each key.
fn run_turn_both_ways(before: &[Write], turn: &[Write]) -> [(Replica<MemoryStore>, Vec<WriteResult>); 2] {
    [false, true].map(|coalesces| {
        let mut replica = replica();
        for write in before {
            apply(&mut replica, write);
        }
        replica.commit(CommitMode::Buffered, NOW).unwrap();
        let results = if coalesces {
            let all: Vec<_> = turn.iter().collect();
            coalesce(&all, |write| Ok::<_, ()>(apply(&mut replica, write))).unwrap()
        } else {
            turn.iter().map(|write| apply(&mut replica, write)).collect()
        };
        replica.commit(CommitMode::Buffered, NOW).unwrap();
        (replica, results)
    })
}

fn registers_without_dots(replica: &Replica<MemoryStore>) -> Vec<(Slot, Stamp, RegisterValue)> {
    let registers = replica.store().title(&title()).unwrap();
    registers.into_iter().map(|(slot, register)| (slot, register.stamp, register.value)).collect()
}

fn stored_value(replica: &Replica<MemoryStore>, key: &Key) -> Option<(Stamp, RegisterValue)> {
    let register = replica.store().register(key).unwrap();
    register.map(|register| (register.stamp, register.value))
}

proptest! {
    #![proptest_config(crate::generators::keep_failed_seeds())]

    #[test]
    fn coalescing_leaves_the_same_registers(
        before in vec(any_write(slot_of_many_sessions()), 0..30),
        turn in vec(any_write(slot_of_many_sessions()), 0..60),
    ) {
        let [(one_by_one, _), (coalesced, _)] = run_turn_both_ways(&before, &turn);
        prop_assert_eq!(registers_without_dots(&coalesced), registers_without_dots(&one_by_one));
        prop_assert!(own_version(&coalesced) <= own_version(&one_by_one), "it uses at most as many dots");
    }

    #[test]
    fn coalescing_returns_the_same_result_to_every_writer(
        before in vec(any_write(few_slots()), 0..6),
        turn in vec(any_write(few_slots()), 0..20),
    ) {
        let [(one_by_one, separate_results), (coalesced, coalesced_results)] = run_turn_both_ways(&before, &turn);
        for (write, (separate_results, coalesced_results)) in turn.iter().zip(separate_results.into_iter().zip(coalesced_results)) {
            let current = coalesced.current_dot(&write.key).unwrap();
            prop_assert!(current.is_some(), "the key has a current dot");
            prop_assert_eq!(stored_value(&coalesced, &write.key), stored_value(&one_by_one, &write.key));
            let greater = turn.iter().any(|other| {
                other.key == write.key && (other.stamp, &other.value) > (write.stamp, &write.value)
            });
            // When coalesced, a lesser write has the result of the greatest one.
            let is_equal = separate_results == coalesced_results || is_superseded(separate_results) && is_superseded(coalesced_results);
            prop_assert!(is_equal || coalesced_results == WriteResult::Stored && greater, "{write:?}");
        }
    }
}

#[test]
fn only_the_greatest_write_of_each_slot_is_made() {
    let writes = [
        write(slot::session, 10, b"a"),
        write(slot::completed, 1, b""),
        write(slot::session, 30, b"b"),
        write(slot::start, 10, b"a"),
        write(slot::session, 30, b"c"),
        write(slot::session, 20, b"d"),
        write(slot::completed, 1, b""),
    ];
    let mut made = Vec::new();
    let results = coalesce(&writes.iter().collect::<Vec<_>>(), |write| {
        made.push(write.clone());
        Ok::<_, ()>(WriteResult::Stored)
    });
    assert_eq!(made, [1, 3, 4].map(|index| writes[index].clone()));
    let [by_4, by_1] = [4, 1].map(|by| WriteResult::Superseded { by: writes[by].stamp });
    let stored = WriteResult::Stored;
    let expected = vec![stored, stored, stored, stored, stored, by_4, by_1];
    assert_eq!(results, Ok(expected));
}

fn own_version(replica: &Replica<MemoryStore>) -> Version {
    replica.vector().get(replica.origin())
}

fn is_superseded(result: WriteResult) -> bool {
    matches!(result, WriteResult::Superseded { .. })
}

fn write(slot: fn(SessionId) -> Slot, ms: u64, value: &[u8]) -> Write {
    Write { key: title().key(slot(id(1))), stamp: stamp_ms(ms, 1), value: value.into() }
}

//! The generations of a profile: a service can close a profile, and later open it again under the same id.
//!
//! A closed profile must stay empty, whatever arrives late. So opening it starts a new *generation*, which
//! has its own keys. Players and the API see only the id that all generations share.
//!
//! The tombstone of the first generation has the latest [`Closing`] as its value: its date, and the number of the
//! generation. All these tombstones have the same stamp, so the greatest value wins at every node. The number is only
//! a shortcut: the search for the latest generation continues from there, and also works without it.

use crate::{
    crdt::ProfileId,
    playback::{
        Closing, GENERATION_CLOSED, ReadRegister, is_overtaken,
        slot::{SETTINGS, TOMBSTONE},
    },
};

/// The latest generation of a profile id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Generation {
    /// Viewers use it. Every id begins with an open generation.
    Open(ProfileId),
    /// The service has closed it, and not opened another.
    Closed(ProfileId),
}

impl Generation {
    /// Finds the latest generation. Reads one register, or up to five if a generation was closed.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn latest<R: ReadRegister>(store: &R, mut generation: ProfileId) -> Result<Self, R::Error> {
        let mut closed = None;
        while let Some(tombstone) = store.read_register(&generation.profile_entry().key(TOMBSTONE))?
            && tombstone.stamp == GENERATION_CLOSED
        {
            let shortcut = Closing::decode(&tombstone).unwrap_or_default().generation;
            let last_closed = generation.generation(shortcut.max(generation.generation_number()));
            generation = last_closed.next_generation();
            closed = Some(last_closed);
        }
        let Some(closed) = closed else { return Ok(Self::Open(generation)) };
        // To open a generation is to write its settings.
        if store.read_register(&generation.profile_entry().key(SETTINGS))?.is_none() {
            return Ok(Self::Closed(closed));
        }
        Ok(if is_overtaken(store, &generation)? { Self::Closed(generation) } else { Self::Open(generation) })
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, collections::BTreeMap, convert::Infallible};

    use super::*;
    use crate::{
        crdt::{Dot, Key, Origin, Register, WallTime},
        playback::{CloseRequest, CommandContext, Opening, TitleState, Write, close_generation},
    };

    const CLOSED: u32 = 500;

    #[derive(Default)]
    struct Registers {
        merged: BTreeMap<Key, Register>,
        reads: Cell<usize>,
    }

    impl Registers {
        fn new<'a>(writes: impl Iterator<Item = &'a Write>) -> Self {
            let mut merged = BTreeMap::<Key, Register>::new();
            for Write { key, stamp, value } in writes {
                let register = Register::new(key, *stamp, Dot::default(), value.clone());
                merged.entry(key.clone()).or_insert_with(|| register.clone()).merge(&register);
            }
            Self { merged, ..Self::default() }
        }
    }

    impl ReadRegister for Registers {
        type Error = Infallible;

        fn read_register(&self, key: &Key) -> Result<Option<Register>, Infallible> {
            self.reads.set(self.reads.get() + 1);
            Ok(self.merged.get(key).cloned())
        }
    }

    #[test]
    fn number_of_reads_does_not_grow_with_the_closed_generations() {
        let close =
            |number| Closing::default().write_next(&ada(number), Some(WallTime::from_ms(number.into())));
        let writes: Vec<_> = (1..=CLOSED).flat_map(close).collect();
        assert_eq!(find_closed(writes.iter()), (CLOSED, 3));
        assert_eq!(find_closed(writes.iter().rev()), (CLOSED, 3), "writes arrive in any order");
    }

    #[test]
    fn search_continues_after_an_old_shortcut() {
        let mut writes: Vec<_> = (1..=CLOSED).map(|number| close_generation(&ada(number))).collect();
        writes.extend(Closing::default().write_next(&ada(CLOSED - 2), None));
        assert_eq!(find_closed(writes.iter()), (CLOSED, 5));
    }

    #[test]
    fn closing_ends_a_generation_that_it_does_not_know_only_if_that_is_certainly_older() {
        let first = Closing { time: WallTime::from_ms(58_000), generation: 1 };
        let closed = Generation::Closed(ada(2));
        let open = Generation::Open(ada(2));
        for (opened_ms, closed_ms, expected, is_certainly_first) in [
            (Some(60_000), Some(55_999), &open, true),
            // Also if it loses the merge against the first closing.
            (Some(60_000), Some(56_000), &open, false),
            (Some(60_000), Some(64_000), &open, false),
            (Some(60_000), Some(64_001), &closed, false),
            (Some(60_000), None, &open, false),
            (None, Some(1_000), &open, false),
            (None, Some(3_600_000), &open, false),
        ] {
            let mut writes = Closing::default().write_next(&ada(1), Some(first.time));
            writes.extend(open_second(opened_ms, first, &TitleState::default()));
            let date = closed_ms.map(WallTime::from_ms);
            writes.extend(Closing::default().write_next(&ada(1), date));
            let store = Registers::new(writes.iter());
            let case = format!("opened at {opened_ms:?}, closed at {closed_ms:?}");
            assert_eq!(Generation::latest(&store, ada(1)).as_ref(), Ok(expected), "{case}");
            let request = CloseRequest::decode(&record_request(date).registers[0].1);
            assert_eq!(request.precedes(&store, &ada(2)), Ok(is_certainly_first), "{case}");
        }
    }

    #[test]
    fn opening_follows_the_closing_that_it_knows_whatever_the_clocks_say() {
        let closing = Closing { time: WallTime::from_ms(90_000), generation: 1 };
        let requests = record_request(Some(closing.time));
        let mut writes = Closing::default().write_next(&ada(1), Some(closing.time));
        writes.extend(open_second(Some(1_000), closing, &requests));
        let store = Registers::new(writes.iter());
        assert_eq!(Generation::latest(&store, ada(1)), Ok(Generation::Open(ada(2))));
        assert_eq!(CloseRequest::decode(&requests.registers[0].1).precedes(&store, &ada(2)), Ok(true));
    }

    #[test]
    fn closing_must_overtake_each_opening_of_a_generation() {
        for (other_ms, is_open) in [(Some(70_000), false), (Some(100_000), true), (None, true)] {
            let mut writes = Closing::default().write_next(&ada(1), Some(WallTime::from_ms(90_000)));
            for opened_ms in [Some(60_000), other_ms] {
                writes.extend(open_second(opened_ms, Closing::default(), &TitleState::default()));
            }
            let latest = Generation::latest(&Registers::new(writes.iter()), ada(1));
            assert_eq!(latest == Ok(Generation::Open(ada(2))), is_open, "{other_ms:?}");
        }
    }

    /// Returns the writes that open the second generation.
    fn open_second(date_ms: Option<u64>, known: Closing, requests: &TitleState) -> [Write; 2] {
        let opening = Opening::new(date_ms.map(WallTime::from_ms), known, requests);
        let opening = opening.to_write(&ada(2));
        [Write { key: ada(2).profile_entry().key(SETTINGS), ..opening.clone() }, opening]
    }

    /// Returns the state of an entry with one request.
    fn record_request(date: Option<WallTime>) -> TitleState {
        let title = &CloseRequest::entry(&ada(1));
        let state = &TitleState::default();
        let now = WallTime::from_ms(3_600_000);
        let context = CommandContext { title, state, origin: Origin::from_random(1), now, lead_ms: 0 };
        let Write { key, stamp, value } = CloseRequest::write(&context, date);
        let registers = vec![(key.slot, Register::new(&key, stamp, Dot::default(), value))];
        TitleState { registers: registers.into(), ..TitleState::default() }
    }

    /// Returns the number of the last closed generation, and the number of reads that found it.
    fn find_closed<'a>(writes: impl Iterator<Item = &'a Write>) -> (u32, usize) {
        let store = Registers::new(writes);
        let found = Generation::latest(&store, ada(1));
        let Ok(Generation::Closed(generation)) = found else { panic!("no generation was opened") };
        (generation.generation_number(), store.reads.get())
    }

    fn ada(generation: u32) -> ProfileId {
        ProfileId::parse("ada").expect("an id").generation(generation)
    }
}
